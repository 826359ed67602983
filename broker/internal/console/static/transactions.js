// The cluster's open transactions, oldest first.
import { h, say, keyed, ask, count, duration } from "./dom.js";

const columns = [
  ["Transactional id", (t) => t.id],
  ["State", (t) => t.state],
  ["Age", (t) => duration(t.age_ms / 1000)],
  ["Time-out", (t) => duration(t.timeout_ms / 1000)],
  ["Partitions", (t) => t.partitions.join(", ") + (t.partition_count > t.partitions.length ? ` … (${count(t.partition_count)} in all)` : "")],
];

function summarize({ transactions: [oldest], total, incomplete }) {
  const found = oldest ? `${count(total)} open. The oldest has held read_committed consumers back for ${duration(oldest.age_ms / 1000)}.` : "No transaction is open.";
  return incomplete ? `The list is incomplete. ${oldest ? found : ""}` : found;
}

export default function transactions() {
  const summary = h("p"), body = h("tbody");
  const head = h("thead", {}, h("tr", {}, columns.map(([title]) => h("th", { scope: "col" }, title))));
  let asking = false;

  async function tick() {
    if (asking) return;
    asking = true;
    try {
      const page = await ask("/api/transactions");
      say(summary, summarize(page));
      keyed(body, page.transactions, (t) => t.id, () => h("tr", {}, columns.map(() => h("td"))),
        (row, t) => columns.forEach(([, show], i) => say(row.children[i], show(t))));
    } catch (e) {
      say(summary, e.message);
    }
    asking = false;
  }

  tick();
  const element = h("div", {}, h("div", { class: "head" }, h("h1", {}, "Transactions")), summary, h("div", { class: "panel scroll" }, h("table", {}, head, body)));
  return { element, tick };
}
