// The mirrors that copy other clusters' topics into this one.
import { h, say, keyed, ask, count, duration } from "./dom.js";

const columns = [
  ["Mirror", (m) => m.name],
  ["State", (m) => m.state],
  ["Source", (m) => (m.source ?? ["this cluster"]).join(", ")],
  ["Topics", (m) => m.topics.join(", ")],
  ["Partitions", (m) => count(m.partitions)],
  ["Lag", (m) => (m.lag_records < 0 ? "unknown" : `${count(m.lag_records)} records, ${duration(m.lag_ms / 1000)}`)],
  ["Error", (m) => m.error],
];

export default function mirrors() {
  const summary = h("p"), body = h("tbody");
  const head = h("thead", {}, h("tr", {}, columns.map(([title]) => h("th", { scope: "col" }, title))));
  let asking = false;

  async function tick() {
    if (asking) return;
    asking = true;
    try {
      const all = await ask("/api/mirrors");
      say(summary, all.length ? "" : "There is no mirror. Create one with teralog mirror create.");
      keyed(body, all, (m) => m.name, () => h("tr", {}, columns.map(() => h("td"))),
        (row, m) => columns.forEach(([, show], i) => say(row.children[i], show(m))));
    } catch (e) {
      say(summary, e.message);
    }
    asking = false;
  }

  tick();
  const element = h("div", {}, h("div", { class: "head" }, h("h1", {}, "Mirrors")), summary, h("div", { class: "panel scroll" }, h("table", {}, head, body)));
  return { element, tick };
}
