// The audit trail, newest first.
import { h, bytes, count, moment } from "./dom.js";
import { heading, finder, table, refreshing } from "./live.js";

const details = (r) => [
  r.protocol, r.mechanism, r.detail, r.error, r.origins && `copy of ${r.origins}`,
  r.offsets && `offsets ${r.widened ? "within " : ""}${r.offsets}`, r.bytes && bytes(r.bytes),
];

export default function () {
  let before = null, page = null;
  const go = (to) => ((before = to), refresh());
  const find = finder("user, action or resource", () => go(null));
  const off = h("p", { class: "notice fair", hidden: true }, "This broker records no changes. Set auth or audit to turn the trail on.");
  const newest = h("button", { type: "button", disabled: true, onclick: () => go(null) }, "← Newest");
  const older = h("button", { type: "button", disabled: true, onclick: () => go(page.before) }, "Older →");
  const rows = table([
    { title: "No.", number: true, text: (r) => r.seq },
    { title: "Time", text: (r) => moment(Date.parse(r.time)) },
    { title: "User", text: (r) => r.principal },
    { title: "From", text: (r) => r.source ?? "–" },
    { title: "Action", text: (r) => r.action },
    { title: "Resource", wrap: true, text: (r) => [r.resource_type, r.resource].join(" ").trim() || "–" },
    { title: "Outcome", text: (r) => r.outcome + (r.count > 1 ? ` ×${count(r.count)}` : ""), bad: (r) => r.outcome === "denied" || r.outcome === "failed" },
    { title: "Detail", wrap: true, text: (r) => details(r).filter(Boolean).join("; ") || "–" },
  ], (r) => r.seq, "No records in this part of the trail.");
  const { notice, refresh, tick } = refreshing("/api/audit", () => ({ find: find.value, before }), (response) => {
    page = response;
    rows.draw(page.records);
    off.hidden = page.enabled;
    newest.disabled = before === null;
    older.disabled = !page.more;
  }, 10_000);
  return { element: h("div", {}, heading("Audit trail", find), notice, off, rows.element, h("div", { class: "pager" }, newest, older)), tick };
}
