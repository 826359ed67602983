// Delayed records that are not due yet.
import { h, say, ago, bytes, count, moment } from "./dom.js";
import { shown } from "./bytes.js";
import { heading, subheading, sections, table, refreshing } from "./live.js";
import { actionButton } from "./dialog.js";
import { cancelDelay, cancelDelays } from "./actions.js";
import { filterForm, undecided } from "./filter.js";

const due = (ms) => (ms ? `${moment(ms)} (${ago(ms, Date.now())})` : "–");

const address = (topic) => `#/delays/${encodeURIComponent(topic)}`;

// matching lists the pending records of a topic that match a filter, a part of the search at a time.
function matching(topic, query) {
  const filter = query.get("filter"), gaps = h("p", { class: "notice bad", hidden: true }), next = h("a", { hidden: true }, "Next →");
  const records = table([
    { title: "Due", text: (r) => due(r.due) },
    { title: "Partition", number: true, text: (r) => r.partition },
    { title: "Key", wrap: true, text: (r) => shown(r.key, 300) },
    { title: "Value", wrap: true, text: (r) => shown(r.value) },
    { buttons: (r) => actionButton("Cancel", () => cancelDelay(r.id), refresh) },
  ], (r) => r.id, "None on this page matches.");
  const { notice, refresh } = refreshing("/api/lookup/delays", () => ({ topic, filter, resume: query.get("resume") }), (page) => {
    records.draw(page.records.toSorted((a, b) => a.due - b.due));
    const missing = [...page.damaged, ...page.offline].map((gap) => `Some were not searched: ${gap.why}.`).concat(page.undecoded ? undecided(page.undecoded) : []);
    gaps.hidden = !missing.length;
    say(gaps, missing.join(" "));
    next.hidden = !page.resume;
    next.href = `${address(topic)}?${new URLSearchParams({ filter, resume: page.resume })}`;
  });
  const all = actionButton("Cancel all that match", () => cancelDelays(topic, filter), refresh);
  return { element: h("div", {}, subheading("Delays", topic, all), filterForm(address(topic), query), notice, gaps, records.element, h("div", { class: "pager" }, next)) };
}

export default function (topic, query) {
  if (topic && query.get("filter")) return matching(topic, query);
  const summary = h("p", { class: "summary" });
  const topics = table([
    { title: "Topic", wrap: true, text: (t) => t.topic, link: (t) => address(t.topic) },
    { title: "Pending", number: true, text: (t) => count(t.pending) },
    { title: "In open transactions", number: true, text: (t) => count(t.staged) },
    { title: "Next due", text: (t) => due(t.next_due) },
    { title: "Blocked by", wrap: true, text: (t) => t.blocked || "–", bad: (t) => t.blocked },
  ], (t) => t.topic, "No delayed records.");
  const records = table([
    { title: "Due", text: (r) => due(r.due) },
    { title: "Partition", wrap: true, text: (r) => `${r.topic}/${r.partition}` },
    { title: "Key", wrap: true, text: (r) => (r.key ? shown(r.key, 300) : "–") },
    { title: "Value", number: true, text: (r) => bytes(r.value_bytes) },
    { buttons: (r) => actionButton("Cancel", () => cancelDelay(r.id), refresh) },
  ], (r) => r.id, "None in the topics that you may read.");
  const { notice, refresh, tick } = refreshing("/api/delays", () => ({ topic }), (page) => {
    topics.draw(page.topics);
    records.draw(page.records);
    const pending = page.topics.reduce((sum, t) => sum + t.pending, 0);
    say(summary, `${count(page.records.length)} of ${count(pending)} shown.${page.incomplete ? " A coordinator did not respond, so some may be missing." : ""}`);
  });
  return { element: h("div", {}, topic ? subheading("Delays", topic) : heading("Delays"), topic ? filterForm(address(topic), query) : null, notice, topics.element, sections({ "Due first": records }), summary), tick };
}
