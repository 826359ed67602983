// The cluster's open transactions, oldest first.
import { h, say, count, duration } from "./dom.js";
import { heading, table, refreshing } from "./live.js";

const partitions = (t) => t.partitions.join(", ") + (t.partition_count > t.partitions.length ? ` … (${count(t.partition_count)} in all)` : "");

function summarize({ transactions: [oldest], total, incomplete }) {
  const found = oldest ? `${count(total)} open. The oldest has held read_committed consumers back for ${duration(oldest.age_ms / 1000)}.` : "";
  return incomplete ? `${found} A coordinator did not respond, so some may be missing.` : found;
}

export default function () {
  const summary = h("p", { class: "summary" });
  const rows = table([
    { title: "Transactional id", wrap: true, text: (t) => t.id },
    { title: "State", text: (t) => t.state },
    { title: "Age", number: true, text: (t) => duration(t.age_ms / 1000) },
    { title: "Timeout", number: true, text: (t) => duration(t.timeout_ms / 1000) },
    { title: "Partitions", wrap: true, text: partitions },
  ], (t) => t.id, "No open transactions found.");
  const { notice, tick } = refreshing("/api/transactions", () => ({}), (page) => {
    say(summary, summarize(page));
    rows.draw(page.transactions);
  });
  return { element: h("div", {}, heading("Transactions"), notice, summary, rows.element), tick };
}
