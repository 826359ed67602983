// The cluster's open transactions, oldest first.
import { h, say, count, duration } from "./dom.js";
import { heading, finder, pager, table, refreshing } from "./live.js";

const partitions = (t) => t.partitions.join(", ") + (t.partition_count > t.partitions.length ? ` … (${count(t.partition_count)} in all)` : "");

function summarize({ transactions: [oldest], total, incomplete }) {
  const found = oldest ? `${count(total)} open. The oldest on this page has held read_committed consumers back for ${duration(oldest.age_ms / 1000)}.` : "";
  return incomplete ? `${found} A coordinator did not respond, so some may be missing.` : found;
}

export default function () {
  const summary = h("p", { class: "summary" }), pages = pager(200, () => refresh()), find = finder("part of an id", pages.restart);
  const rows = table([
    { title: "Transactional id", wrap: true, text: (t) => t.id },
    { title: "State", text: (t) => t.state },
    { title: "Age", number: true, text: (t) => duration(t.age_ms / 1000) },
    { title: "Timeout", number: true, text: (t) => duration(t.timeout_ms / 1000) },
    { title: "Partitions", wrap: true, text: partitions },
  ], (t) => t.id, "No open transactions found.");
  const { notice, refresh, tick } = refreshing("/api/transactions", () => ({ find: find.value, skip: pages.skip }), (page) => {
    say(summary, summarize(page));
    rows.draw(page.transactions, find.value);
    pages.draw(page.total);
  });
  return { element: h("div", {}, heading("Transactions", find), notice, summary, rows.element, pages.element), tick };
}
