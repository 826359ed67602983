// Dead-letter topics, and the letters that wait in one.
import { h, say, link, bytes, count, cut, duration, when } from "./dom.js";
import { shown } from "./bytes.js";
import { heading, subheading, table, pagedTable, pageLinks, refreshing } from "./live.js";
import { filterForm, undecided } from "./filter.js";
import { letterButtons, queueButtons, origin } from "./letter-actions.js";

export const lettersOf = (topic, parameters = {}) => link(`#/dead-letters/${encodeURIComponent(topic)}`, parameters);

function allTopics() {
  const rows = pagedTable([
    { title: "Topic", wrap: true, text: (t) => t.topic, link: (t) => lettersOf(t.topic) },
    { title: "Waiting", number: true, text: (t) => (t.status === "OK" ? count(t.lag) : t.status) },
    { title: "Bytes", number: true, text: (t) => bytes(t.lag_bytes) },
    { title: "Oldest", number: true, text: (t) => (t.lag ? (t.may_be_older ? "≥ " : "") + duration(t.lag_ms / 1000) : "–") },
  ], (t) => t.topic, "No group has run a handler.");
  const { notice, tick } = refreshing("/api/dead-letter-topics", () => ({}), rows.draw);
  return { element: h("div", {}, heading("Dead letters"), notice, rows.element), tick };
}

function oneTopic(topic, query) {
  let group = "";
  const filter = query.get("filter"), offset = query.get("offset"), resume = query.get("resume");
  const unread = h("p", { class: "notice bad", hidden: true }), forAll = h("div", { class: "controls" });
  const hint = h("p", { class: "summary", hidden: true }, "Their group is unknown. To hand them back, run ", h("code", {}, "teralog dlq redrive GROUP"), ".");
  const rows = table([
    { title: "Origin", wrap: true, text: origin, link: (l) => link("#/records", { topic, partition: 0, letter: l.offset }) },
    { title: "Key", wrap: true, text: (l) => shown(l.key) },
    { title: "Set aside", wrap: true, text: (l) => when(l.stored_at) },
    { title: "Attempts", number: true, text: (l) => l.history.attempts ?? "–" },
    { title: "Redrives", number: true, text: (l) => (l.history.redrives ?? "–") + (l.edited ? ", edited" : "") },
    { title: "Reason", wrap: true, text: (l) => cut(l.history.reason ?? "–") },
    { title: "Value", wrap: true, text: (l) => shown(l.value) },
    { buttons: (l) => (group ? letterButtons(group, { ...l, topic }, refresh) : null) },
  ], (l) => `${group}/${l.offset}/${l.stored_at}`, offset ? "No further dead letters." : "No dead letters.");
  const pages = pageLinks(offset && lettersOf(topic, { filter }));
  const { notice, refresh, tick } = refreshing("/api/dead-letters", () => ({ topic, filter, offset, resume }), (page) => {
    if (group !== page.group) forAll.replaceChildren(...(page.group ? queueButtons(page.group, filter, refresh) : []));
    group = page.group;
    hint.hidden = Boolean(group);
    rows.draw(page.letters, filter);
    const gaps = [page.incomplete && "The queue is too large to read at once, so older letters may be missing here. teralog dlq peek lists them all.", page.undecoded && undecided(page.undecoded)];
    say(unread, gaps.filter(Boolean).join(" "));
    unread.hidden = !unread.textContent;
    pages.draw(page.more && lettersOf(topic, { offset: page.next, resume: page.resume, filter }));
  });
  return { element: h("div", {}, subheading("Dead letters", topic, forAll), notice, filterForm(lettersOf(topic), query), unread, hint, rows.element, pages.element), tick };
}

export default (topic, query) => (topic ? oneTopic(topic, query) : allTopics());
