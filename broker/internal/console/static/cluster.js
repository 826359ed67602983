// The cluster page: brokers, partitions that lack replicas, and this broker's followers.
import { h, say, keyed, ask, count, byteRate, duration } from "./dom.js";

const known = (n, format = count) => (n < 0 ? "unknown" : format(n));
const name = (row) => `${row.topic}/${row.partition}`;

// table has columns of {title, text(row), number, bad(row)}.
function table(title, empty, key, columns) {
  const body = h("tbody"), align = (c) => (c.number ? "n" : null);
  const head = h("thead", {}, h("tr", {}, columns.map((c) => h("th", { scope: "col", class: align(c) }, c.title))));
  function draw(rows) {
    if (!rows.length) return keyed(body, ["empty"], (x) => x, () => h("tr", {}, h("td", { class: "none", colspan: columns.length }, empty)));
    keyed(body, rows, key, () => h("tr", {}, columns.map((c) => h("td", { class: align(c) }))), (tr, row) =>
      columns.forEach((c, i) => {
        say(tr.children[i], String(c.text(row)));
        tr.children[i].classList.toggle("bad", Boolean(c.bad?.(row)));
      }));
  }
  return { draw, element: h("section", {}, h("h2", {}, title), h("div", { class: "panel scroll" }, h("table", {}, head, body))) };
}

export default function () {
  let last = null, asking = false;
  const error = h("p", { class: "notice bad", hidden: true }), facts = h("dl", { class: "facts" });
  const brokers = table("Brokers", "Brokers register after teralog cluster upgrade.", (b) => b.node, [
    { title: "Node", text: (b) => (b.node === last.node ? `${b.node} (this one)` : b.node) },
    { title: "State", text: (b) => (b.reason ? `${b.state}: ${b.reason}` : b.state), bad: (b) => b.state === "down" },
    { title: "Role", text: (b) => (b.node === last.controller ? "controller" : b.voter ? "voter" : "broker") },
    { title: "Address", text: (b) => b.address || "unknown" },
    { title: "Rack", text: (b) => b.rack || "–" },
    { title: "Leads", number: true, text: (b) => count(b.leaders) },
    { title: "Replicas", number: true, text: (b) => count(b.replicas) },
    { title: "In sync", number: true, text: (b) => count(b.in_sync), bad: (b) => b.in_sync < b.replicas },
  ]);
  const degraded = table("Under-replicated partitions", "All replicas are in sync.", name, [
    { title: "Partition", text: name },
    { title: "Leader", text: (p) => (p.leader < 0 ? "none" : p.leader), bad: (p) => p.leader < 0 },
    { title: "Replicas", text: (p) => p.replicas.join(", ") },
    { title: "In sync", text: (p) => p.isr.join(", ") || "none" },
  ]);
  const followers = table("Followers of this broker, slowest first", "This broker leads no replicated partition.", (f) => `${name(f)}@${f.node}`, [
    { title: "Partition", text: name },
    { title: "Node", text: (f) => f.node },
    { title: "In sync", text: (f) => (f.in_sync ? "yes" : "no"), bad: (f) => !f.in_sync },
    { title: "Log end", number: true, text: (f) => known(f.end) },
    { title: "High watermark", number: true, text: (f) => known(f.high_watermark) },
    { title: "Records behind", number: true, text: (f) => known(f.lag_records) },
    { title: "Lag", number: true, text: (f) => known(f.lag_seconds, duration) },
  ]);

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
    degraded.draw(c.degraded);
    followers.draw(c.followers);
  }

  async function tick() {
    if (asking) return;
    asking = true;
    try {
      draw(await ask("/api/cluster"));
      error.hidden = true;
    } catch (e) {
      error.hidden = false;
      say(error, e.message);
    }
    asking = false;
  }
  tick();
  const element = h("div", {}, h("div", { class: "head" }, h("h1", {}, "Cluster")), error,
    h("div", { class: "panel" }, facts), brokers.element, degraded.element, followers.element);
  return { element, tick };
}
