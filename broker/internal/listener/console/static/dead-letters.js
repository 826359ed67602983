// Dead-letter topics, and the letters that wait in one.
import { h, say, bytes, count, duration, moment } from "./dom.js";
import { shown } from "./bytes.js";
import { heading, subheading, table, refreshing } from "./live.js";
import { actionButton } from "./dialog.js";
import { filterForm, undecided } from "./filter.js";
import { discard, redrive } from "./actions.js";

const address = (topic) => `#/dead-letters/${encodeURIComponent(topic)}`;
const brief = (text) => (text.length > 120 ? `${text.slice(0, 120)}…` : text);
export const origin = ({ history: o }) => (o.topic ? `${o.topic}/${o.partition}@${o.offset}` : "an unknown topic");

function allTopics() {
  const rows = table([
    { title: "Topic", wrap: true, text: (t) => t.topic, link: (t) => address(t.topic) },
    { title: "Waiting", number: true, text: (t) => (t.status === "OK" ? count(t.lag) : t.status) },
    { title: "Bytes", number: true, text: (t) => bytes(t.lag_bytes) },
    { title: "Oldest", number: true, text: (t) => (t.lag ? duration(t.lag_ms / 1000) : "–") },
  ], (t) => t.topic, "No group has run a handler.");
  const { notice, tick } = refreshing("/api/dead-letter-topics", () => ({}), rows.draw);
  return { element: h("div", {}, heading("Dead letters"), notice, rows.element), tick };
}

function oneTopic(topic, query) {
  let group = "";
  const filter = query.get("filter") ?? "", unread = h("p", { class: "notice bad", hidden: true });
  const buttons = (suffix, letter) => [
    actionButton(`Redrive${suffix}`, () => redrive(group, letter, filter), () => refresh()),
    actionButton(`Discard${suffix}`, () => discard(group, letter, filter), () => refresh()),
  ];
  const forAll = h("div", { class: "controls", hidden: true }, buttons(filter ? " all that match" : " all"));
  const hint = h("p", { class: "summary", hidden: true }, "Their group is unknown. To hand them back, run ", h("code", {}, "teralog dlq redrive GROUP"), ".");
  const rows = table([
    { title: "Origin", text: origin,
      link: (l) => `#/records?${new URLSearchParams({ topic, partition: 0, offset: l.offset })}` },
    { title: "Time", text: (l) => (l.history.time ? moment(Number(l.history.time)) : "–") },
    { title: "Attempts", number: true, text: (l) => l.history.attempts ?? "–" },
    { title: "Redrives", number: true, text: (l) => l.history.redrives ?? "–" },
    { title: "Reason", wrap: true, text: (l) => brief(l.history.reason ?? "–") },
    { title: "Key", wrap: true, text: (l) => shown(l.key) },
    { title: "Value", wrap: true, text: (l) => shown(l.value) },
    { buttons: (l) => (group ? buttons("", { offset: l.offset, origin: origin(l) }) : null) },
  ], (l) => l.offset, filter ? "No letter on this page matches." : "No dead letters.");
  const next = h("a", { hidden: true }, "Next →");
  const { notice, refresh, tick } = refreshing("/api/dead-letters", () => ({ topic, filter, offset: query.get("offset") }), (page) => {
    group = page.group;
    forAll.hidden = !group;
    hint.hidden = Boolean(group);
    rows.draw(page.letters);
    unread.hidden = !page.undecoded;
    if (page.undecoded) say(unread, undecided(page.undecoded));
    next.hidden = !page.more;
    next.href = `${address(topic)}?${new URLSearchParams({ offset: page.next, ...(filter && { filter }) })}`;
  });
  return { element: h("div", {}, subheading("Dead letters", topic, forAll), filterForm(address(topic), query), notice, unread, hint, rows.element, h("div", { class: "pager" }, next)), tick };
}

export default (topic, query) => (topic ? oneTopic(topic, query) : allTopics());
