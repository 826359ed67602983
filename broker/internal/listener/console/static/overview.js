// The overview: the cluster's health, traffic, brokers and events, and the details of one broker.
import { h, say, keyed, bytes, byteRate, amount, count, counted, duration, moment, ago } from "./dom.js";
import { chart } from "./chart.js";
import { pagedTable } from "./live.js";
import { cluster, history } from "./brokers.js";
import { fieldsOf } from "./events.js";
import { findings, problems, showFindings } from "./health.js";

const span = 5 * 60 * 1000; // ms that the charts show

// A part is a panel with a title and a body.
function panel(title, note, ...body) {
  return h("section", { class: "panel" }, h("header", {}, h("h2", {}, title), note ? h("small", {}, note) : null), ...body);
}

function tile(name, link) {
  const value = h("b", {}, "–"), note = h("span", { class: "note" }, " ");
  return { element: h(link ? "a" : "div", { class: "tile", href: link }, h("span", { class: "name" }, name), value, note), value, note };
}

// meter shows how much of something is used; beyond the two shares it is to be
// looked at, and to be acted on.
function meter(name) {
  const figure = h("span", { class: "figure" }), fill = h("i"), track = h("div", { class: "track", role: "meter", "aria-label": name, "aria-valuemin": "0", "aria-valuemax": "100" }, fill);
  const label = h("span", { class: "label" }, name), note = h("small", {});
  const element = h("li", { class: "meter" }, label, figure, track, note);
  element.set = (share, text, [fair, bad], below = "") => {
    const p = Math.min(Math.max(share, 0), 1);
    say(figure, text);
    say(note, below);
    note.hidden = !below;
    fill.style.width = `${p * 100}%`;
    track.className = `track ${p >= bad ? "bad" : p >= fair ? "fair" : "good"}`;
    track.setAttribute("aria-valuenow", (p * 100).toFixed(0));
    track.setAttribute("aria-valuetext", text);
  };
  return element;
}

const write = (v, unit) => (unit === "bytes" ? bytes(v) : count(v));

export function overview() {
  const tiles = { well: tile("State"), in: tile("Produced"), out: tile("Fetched"), latency: tile("Produce P99"), hosted: tile("Topics", "#/topics") };
  const [reasons, problemList, warningList] = ["bad", "bad", "fair"].map((colour) => h("ul", { class: `notice reasons ${colour}`, hidden: true }));
  const service = h("p", { role: "status", hidden: true });
  const throughput = chart({ title: "Throughput", lines: [{ name: "produced" }, { name: "fetched" }], write: byteRate, span, least: 10 });
  const latency = chart({ title: "Produce latency", lines: [{ name: "P50", colour: 3 }, { name: "P99", colour: 2 }], write: duration, span, least: 0.0001, logarithmic: true });
  const rates = chart({ title: "Records produced, requests", lines: [{ name: "records" }, { name: "requests", colour: 3 }], write: (v) => `${amount(v)}/s`, span, least: 0.1 });
  const limits = h("ul", { class: "meters" }), directories = h("ul", { class: "meters" });
  const refused = h("tbody"), recovery = h("ol", { class: "lines" }), events = h("ol", { class: "lines events" });
  const start = h("p", { class: "lead" });
  const eventsPanel = panel("Events", ["the latest of each broker; ", h("a", { href: "#/events" }, "see all")], events);
  const brokers = pagedTable(brokerColumns, (b) => b.node, "No broker has responded yet.");
  const choice = h("select", { "aria-label": "Broker", onchange: () => tick(local) });
  let local = null; // the overview of the broker that serves the page
  eventsPanel.classList.add("feed");
  const element = h("div", { class: "overview" },
    h("h1", { class: "hidden" }, "Overview"),
    service, reasons, problemList, warningList,
    h("div", { class: "tiles" }, Object.values(tiles).map((t) => t.element)),
    h("div", { class: "charts" }, throughput.element, latency.element, rates.element),
    brokers.element, eventsPanel,
    h("div", { class: "head details" }, h("h2", {}, "Details of one broker"), choice),
    h("div", { class: "panels" },
      h("div", {}, panel("Limits in use", "requests over a limit are refused", limits), panel("Refused since the start", null, h("table", { class: "plain" }, refused))),
      h("div", {}, panel("Data directories", null, directories), panel("Last start", null, start, recovery))));

  const draw = () => {
    const sample = (pick) => history.map((p) => ({ t: p.t, values: pick(p) }));
    throughput.draw(sample((p) => [p.in, p.out]));
    latency.draw(sample((p) => [p.latency?.p50 ?? null, p.latency?.p99 ?? null]));
    rates.draw(sample((p) => [p.records, p.requests]));
  };

  function tick(o) {
    const now = history.at(-1) ?? { in: null, out: null, records: null, requests: null };
    const all = cluster?.brokers.length ? cluster.brokers : [o];
    local = o;
    state(tiles.well, o);
    showService(service);
    showFindings(problemList, "problem");
    showFindings(warningList, "warning");
    reasons.hidden = o.ready;
    keyed(reasons, o.reasons, (r) => r, (r) => h("li", {}, r));
    say(tiles.in.value, now.in === null ? "–" : byteRate(now.in));
    say(tiles.in.note, now.records === null ? " " : `${amount(now.records)} records/s`);
    say(tiles.out.value, now.out === null ? "–" : byteRate(now.out));
    say(tiles.out.note, now.requests === null ? " " : `${amount(now.requests)} requests/s`);
    say(tiles.latency.value, now.latency ? duration(now.latency.p99) : "–");
    say(tiles.latency.note, now.latency ? `P50 ${duration(now.latency.p50)}` : "no sample in the last minute");
    say(tiles.hosted.value, count(o.topics));
    say(tiles.hosted.note, cluster ? partitionsText(cluster.health) : " ");
    draw();
    const missing = (cluster?.missing_nodes ?? []).filter((node) => !all.some((b) => b.node === node));
    brokers.draw([...all.map((b) => ({ ...b, rates: now.nodes?.get(b.node) })), ...missing.map((node) => ({ node }))].sort((a, b) => a.node - b.node));
    keyed(choice, all, (b) => b.node, (b) => h("option", { value: b.node, selected: b.node === o.node }, `Node ${b.node}`));
    showDetails(all.find((b) => String(b.node) === choice.value));
    showEvents(all, o.wall);
  }

  function showDetails(o) {
    keyed(limits, o.limits, (l) => l.name, (l) => meter(l.name), (e, l) => e.set(l.max > 0 ? l.used / l.max : 0, `${write(l.used, l.unit)} of ${write(l.max, l.unit)}`, [0.7, 0.9]));
    keyed(directories, o.directories, (d) => d.path, (d) => meter(d.path), showDirectory);
    keyed(refused, o.refused, (r) => r.why, (r) => h("tr", {}, h("td", {}, r.why), h("td", { class: "n" })), (e, r) => {
      say(e.lastChild, count(r.count));
      e.className = r.count ? "some" : "none";
    });
    say(start, startText(o));
    keyed(recovery, o.recovery.map((text, i) => ({ text, i })), (l) => `${l.i} ${l.text}`, (l) => h("li", {}, l.text));
  }

  function showEvents(overviews, now) {
    const all = overviews.flatMap((o) => o.events.map((e) => ({ ...e, node: o.node }))).sort((a, b) => Date.parse(b.time) - Date.parse(a.time) || b.seq - a.seq);
    keyed(events, all, (e) => `${e.node} ${e.seq} ${e.time}`, (e) => h("li", {}, h("time", {}, moment(Date.parse(e.time))), h("small", { class: "none" }, `node ${e.node}`), h("b", {}, e.kind), h("span", {}, fieldsOf(e)), h("small", { class: "ago" })),
      (e, v) => say(e.lastChild, ago(Date.parse(v.time), now)));
    if (!all.length) keyed(events, ["none"], (x) => x, () => h("li", { class: "none" }, "No event yet."));
  }

  return { element, tick, end: () => [throughput, latency, rates].forEach((c) => c.end()) };
}

// showService says, while a broker is down, what that means for the clients.
function showService(element) {
  element.hidden = !cluster?.brokers.length || !(cluster.missing_nodes.length || cluster.unwritable);
  if (element.hidden) return;
  const { missing_nodes: missing, unreadable, unwritable, health } = cluster, of = (n) => `${count(n)} of ${counted(health.partitions, "partition")}`;
  const reads = unreadable ? `Reads fail in ${of(unreadable)}` : "Reads still work";
  const effect = unwritable ? `${reads}, and writes fail or wait in ${of(unwritable)}, counting the cluster's own.` : "Reads and writes still work in every partition.";
  element.className = `notice ${unwritable ? "bad" : "fair"}`;
  say(element, `${missing.length ? `No response from node ${missing.join(", ")}. ` : ""}${effect}`);
}

function partitionsText({ offline, under_replicated: degraded }) {
  if (offline) return `${counted(offline, "partition")} offline`;
  return degraded ? `${counted(degraded, "partition")} under-replicated` : "all replicas in sync";
}

// figure is a column that shows a dash for a broker that has not responded.
function figure(title, value, format) {
  return { title, number: true, text: (b) => (b.counters && Number.isFinite(value(b)) ? format(value(b)) : "–") };
}

const brokerColumns = [
  { title: "Broker", text: (b) => `Node ${b.node}` },
  { title: "State", wrap: true, text: (b) => (!b.counters ? "no response" : [b.ready ? "ready" : "not ready", ...b.reasons].join("; ")), bad: (b) => !b.ready },
  { title: "Address", text: (b) => b.address || "–" },
  figure("Replicas", (b) => b.partitions, count),
  figure("Produced", (b) => b.rates?.in, byteRate),
  figure("Fetched", (b) => b.rates?.out, byteRate),
  figure("Produce P99", (b) => b.rates?.latency?.p99, duration),
  figure("Fullest disk", (b) => Math.max(...b.directories.filter((d) => d.total).map((d) => 1 - d.free / d.total)), (used) => `${(used * 100).toFixed(0)} %`),
  figure("Up for", (b) => b.now / 1000, duration),
];

function verdict(o) {
  const above = (n, noun) => `${counted(n, noun)}, above`;
  if (!o.ready) return ["not ready", "bad", above(o.reasons.length, "reason")];
  if (!findings) return ["checking", "", "asking the brokers"];
  if (problems()) return ["unhealthy", "bad", above(problems(), "problem")];
  return findings.length ? ["healthy", "fair", above(findings.length, "warning")] : ["healthy", "good", "the whole cluster serves"];
}

function state(t, o) {
  const [word, colour, note] = verdict(o);
  say(t.value, word);
  t.element.className = `tile ${colour}`;
  say(t.note, note);
}

const mark = (percent) => (percent < 100 ? percent / 100 : 2); // 100: never

function showDirectory(element, d) {
  const placed = `${count(d.partitions)} partitions`;
  if (d.error) return element.set(1, "offline", [0, 0], `${placed}; ${d.error}`);
  if (!d.total) return element.set(0, "size unknown", [2, 2], placed);
  const used = 1 - d.free / d.total;
  element.set(used, `${bytes(d.free)} free of ${bytes(d.total)}`, [mark(d.warn), mark(d.refuse)], `${placed}, ${(used * 100).toFixed(0)} % used`);
}

function startText(o) {
  const started = o.started ? `${moment(o.started)} (${ago(o.started, o.wall)}), ` : "";
  if (o.start === 1) return `Start 1: ${started}with new data directories.`;
  const unclean = o.directories.filter((d) => !d.clean);
  return `Start ${count(o.start)}: ${started}${unclean.length ? `after an unclean shutdown of ${unclean.length === o.directories.length ? "all directories" : unclean.map((d) => d.path).join(", ")}` : "after a clean stop, so nothing had to be scanned"}.`;
}
