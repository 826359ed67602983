// Delayed records that are not due yet.
import { h, say, link, bytes, count, when } from "./dom.js";
import { shown } from "./bytes.js";
import { heading, subheading, sections, table, pagedTable, pageLinks, refreshing } from "./live.js";
import { actionButton } from "./dialog.js";
import { cancelButton, cancelDelays } from "./actions.js";
import { filterForm, undecided } from "./filter.js";

const due = (ms) => (ms ? when(ms) : "–");

const address = (topic) => `#/delays/${encodeURIComponent(topic)}`;

// matching lists the pending records of a topic that match a filter, a part of the search at a time.
function matching(topic, query) {
  const filter = query.get("filter"), gaps = h("p", { class: "notice bad", hidden: true }), pages = pageLinks(query.has("resume") && link(address(topic), { filter }));
  const records = table([
    { title: "Due", wrap: true, text: (r) => due(r.due) },
    { title: "Partition", number: true, text: (r) => r.partition },
    { title: "Key", wrap: true, text: (r) => shown(r.key, 300) },
    { title: "Value", wrap: true, text: (r) => shown(r.value) },
    { buttons: (r) => cancelButton(r, refresh) },
  ], (r) => r.id, "None on this page matches.");
  const { notice, refresh } = refreshing("/api/lookup/delays", () => ({ topic, filter, resume: query.get("resume") }), (page) => {
    records.draw(page.records.toSorted((a, b) => a.due - b.due));
    const missing = [...page.damaged, ...page.offline].map((gap) => `Some were not searched: ${gap.why}.`).concat(page.undecoded ? undecided(page.undecoded) : []);
    gaps.hidden = !missing.length;
    say(gaps, missing.join(" "));
    pages.draw(page.resume && link(address(topic), { filter, resume: page.resume }));
  });
  const all = actionButton("Cancel all that match", () => cancelDelays(topic, filter), refresh);
  return { element: h("div", {}, subheading("Delays", topic, all), notice, filterForm(address(topic), query), gaps, records.element, pages.element) };
}

export default function (topic, query) {
  if (topic && query.get("filter")) return matching(topic, query);
  const summary = h("p", { class: "summary" }), first = topic ? address(topic) : "#/delays", after = query.get("after"), pages = pageLinks(after && first);
  const gaps = h("p", { class: "notice bad", hidden: true }, "Records may be missing: a coordinator did not respond, or cannot list those after the first page.");
  const topics = pagedTable([
    { title: "Topic", wrap: true, text: (t) => t.topic, link: (t) => address(t.topic) },
    { title: "Pending", number: true, text: (t) => count(t.pending) },
    { title: "In open transactions", number: true, text: (t) => count(t.staged) },
    { title: "Next due", text: (t) => due(t.next_due) },
    { title: "Blocked by", wrap: true, text: (t) => t.blocked || "–", bad: (t) => t.blocked },
  ], (t) => t.topic, "No delayed records.");
  const records = table([
    { title: "Due", wrap: true, text: (r) => due(r.due) },
    { title: "Partition", wrap: true, text: (r) => `${r.topic}/${r.partition}` },
    { title: "Key", wrap: true, text: (r) => (r.key ? shown(r.key, 300) : "–") },
    { title: "Value", number: true, text: (r) => bytes(r.value_bytes) },
    { buttons: (r) => cancelButton(r, refresh) },
  ], (r) => r.id, "None in the topics that you may read.");
  const { notice, refresh, tick } = refreshing("/api/delays", () => ({ topic, after }), (page) => {
    topics.draw(page.topics);
    records.draw(page.records);
    const pending = page.topics.reduce((sum, t) => sum + t.pending, 0);
    say(summary, `${count(page.records.length)} of ${count(pending)} shown.${topic ? "" : " Choose a topic to search its records."}`);
    gaps.hidden = !page.incomplete;
    pages.draw(page.next && link(first, { after: page.next }));
  });
  return { element: h("div", {}, topic ? subheading("Delays", topic) : heading("Delays"), notice, topic ? filterForm(first, query) : null, gaps, topics.element,
    sections({ "By due time": records }), summary, pages.element), tick };
}
