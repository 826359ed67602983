// The cluster page: brokers, partitions that lack replicas, and this broker's followers.
import { h, say, keyed, count, byteRate, duration } from "./dom.js";
import { heading, sections, finder, pager, table, pagedTable, drawTogether, refreshing } from "./live.js";

const known = (n, format = count) => (n < 0 ? "unknown" : format(n));
const name = (row) => `${row.topic}/${row.partition}`;

export default function () {
  let last = null;
  const pages = pager(100, () => refresh()), find = finder("topic or partition", pages.restart);
  const facts = h("dl", { class: "facts panel" });
  const brokers = pagedTable([
    { title: "Node", text: (b) => (b.node === last.node ? `${b.node} (this one)` : b.node) },
    { title: "State", wrap: true, text: (b) => (b.reason ? `${b.state}: ${b.reason}` : b.state), bad: (b) => b.state === "down" },
    { title: "Role", text: (b) => (b.node === last.controller ? "controller" : b.voter ? "voter" : "observer") },
    { title: "Address", text: (b) => b.address || "unknown" },
    { title: "Rack", text: (b) => b.rack || "–" },
    { title: "Leads", number: true, text: (b) => count(b.leaders) },
    { title: "Replicas", number: true, text: (b) => count(b.replicas) },
    { title: "In sync", number: true, text: (b) => count(b.in_sync), bad: (b) => b.in_sync < b.replicas },
  ], (b) => b.node, "Brokers register after teralog cluster upgrade.");
  const degraded = table([
    { title: "Partition", wrap: true, text: name },
    { title: "Leader", text: (p) => (p.leader < 0 ? "none" : p.leader), bad: (p) => p.leader < 0 },
    { title: "Replicas", text: (p) => p.replicas.join(", ") },
    { title: "In sync", text: (p) => p.isr.join(", ") || "none" },
  ], name, "All replicas are in sync.");
  const followers = table([
    { title: "Partition", wrap: true, text: name },
    { title: "Node", text: (f) => f.node },
    { title: "In sync", text: (f) => (f.in_sync ? "yes" : "no"), bad: (f) => !f.in_sync },
    { title: "Log end", number: true, text: (f) => known(f.end) },
    { title: "High watermark", number: true, text: (f) => known(f.high_watermark) },
    { title: "Records behind", number: true, text: (f) => known(f.lag_records) },
    { title: "Lag", number: true, text: (f) => known(f.lag_seconds, duration) },
  ], (f) => `${name(f)}@${f.node}`, "This broker leads no replicated partition.");

  function draw(c) {
    const seconds = last ? (c.now - last.now) / 1000 : 0;
    const rate = (field) => (seconds > 0 ? byteRate(Math.max(c[field] - last[field], 0) / seconds) : "–");
    keyed(facts, [
      ["Controller", known(c.controller, (n) => `node ${n}`)],
      ["Feature level", count(c.feature_level)],
      ["Partitions", count(c.health.partitions)],
      ["Offline", count(c.health.offline)],
      ["Below minimum ISR", count(c.health.under_min_isr)],
      ["Under-replicated", count(c.health.under_replicated)],
      ["Replication in", rate("replication_received_bytes")],
      ["Replication out", rate("replication_sent_bytes")],
    ], (f) => f[0], (f) => h("div", {}, h("dt", {}, f[0]), h("dd")), (e, f) => say(e.lastChild, f[1]));
    last = c;
    brokers.draw(c.brokers);
    drawTogether(pages, find.value, [degraded, c.degraded, c.degraded_count], [followers, c.followers, c.follower_count]);
  }

  const { notice, refresh, tick } = refreshing("/api/cluster", () => ({ find: find.value, skip: pages.skip }), draw);
  const tables = sections({ Brokers: brokers, "Under-replicated partitions": degraded, "Followers of this broker, slowest first": followers });
  return { element: h("div", {}, heading("Cluster", find), notice, facts, tables, pages.element), tick };
}
