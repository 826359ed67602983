// The events that the brokers still hold, newest first.
import { h, moment } from "./dom.js";
import { heading, finder, pager, table, refreshing } from "./live.js";

export const fieldsOf = (e) => Object.entries(e.fields).filter(([, value]) => value !== "").map(([name, value]) => `${name}: ${String(value) === "-1" ? "none" : value}`).join(" · ");

export default function () {
  const pages = pager(100, () => refresh()), find = finder("kind or detail", pages.restart);
  const gaps = h("p", { class: "summary", hidden: true }, "A broker did not respond, so some may be missing.");
  const rows = table([
    { title: "Time", text: (e) => moment(Date.parse(e.time)) },
    { title: "Node", text: (e) => e.node },
    { title: "Kind", text: (e) => e.kind },
    { title: "Details", wrap: true, text: fieldsOf },
  ], (e) => `${e.node} ${e.seq}`, "No event yet.");
  const { notice, refresh, tick } = refreshing("/api/events", () => ({ find: find.value, skip: pages.skip }), (page) => {
    rows.draw(page.events, find.value);
    pages.draw(page.total);
    gaps.hidden = !page.incomplete;
  }, 10_000);
  return { element: h("div", {}, heading("Events", find), notice, rows.element, pages.element, gaps), tick };
}
