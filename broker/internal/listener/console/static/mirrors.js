// The mirrors that copy other clusters' topics into this one.
import { h, count, duration } from "./dom.js";
import { heading, pagedTable, refreshing } from "./live.js";

export default function () {
  const rows = pagedTable([
    { title: "Mirror", wrap: true, text: (m) => m.name },
    { title: "State", text: (m) => m.state, bad: (m) => m.state === "failed" },
    { title: "Source", text: (m) => (m.source ?? ["this cluster"]).join(", ") },
    { title: "Topics", wrap: true, text: (m) => (m.topics ?? []).join(", ") },
    { title: "Partitions", number: true, text: (m) => count(m.partitions) },
    { title: "Lag", number: true, text: (m) => (m.lag_records < 0 ? "unknown" : `${count(m.lag_records)} records, ${duration(m.lag_ms / 1000)}`) },
    { title: "Error", wrap: true, text: (m) => m.error || "–", bad: (m) => m.error },
  ], (m) => m.name, "No mirrors. Create one with teralog mirror create.");
  const { notice, tick } = refreshing("/api/mirrors", () => ({}), rows.draw);
  return { element: h("div", {}, heading("Mirrors"), notice, rows.element), tick };
}
