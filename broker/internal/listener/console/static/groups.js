// Consumer groups and share groups, and the lag of one over time.
import { h, ask, say, amount, bytes, count, counted, duration, moment } from "./dom.js";
import { chart } from "./chart.js";
import { heading, subheading, sections, finder, pager, table, pagedTable, reasonList, refreshing } from "./live.js";
import { actionButton } from "./dialog.js";
import { alterGroup, seek } from "./actions.js";
import { shown } from "./bytes.js";
import { lettersOf } from "./dead-letters.js";
import { filterForm } from "./filter.js";
import { origin } from "./letter-actions.js";

const lagColumns = [
  { title: "Lag", number: true, text: (r) => (r.status && r.status !== "OK" ? r.status : (r.lag_complete === false ? "≥ " : "") + count(r.lag)) },
  { title: "Bytes", number: true, text: (r) => bytes(r.lag_bytes) },
  { title: "Behind by", number: true, text: (r) => duration(r.lag_ms / 1000) },
];

export const groupColumns = [
  { title: "Group", wrap: true, text: (g) => g.name, link: (g) => `#/groups/${encodeURIComponent(g.name)}` },
  { title: "Kind", text: (g) => g.kind },
  { title: "State", text: (g) => g.state },
  { title: "Members", number: true, text: (g) => count(g.member_count) },
  ...lagColumns,
];

function allGroups() {
  const pages = pager(50, () => refresh()), find = finder("part of a name", pages.restart), rows = table(groupColumns, (g) => g.name, "No groups.");
  const gaps = h("p", { class: "summary", hidden: true }, "A coordinator did not respond, so some may be missing.");
  const { notice, refresh, tick } = refreshing("/api/groups", () => ({ find: find.value, skip: pages.skip }), (list) => {
    rows.draw(list.groups, find.value);
    pages.draw(list.total);
    gaps.hidden = !list.incomplete;
  });
  return { element: h("div", {}, heading("Groups", find), notice, rows.element, pages.element, gaps), tick };
}

// A share group's partitions have no owner, but unfinished records in several states.
function partitionTable(kind) {
  const records = (title, key) => ({ title, number: true, text: (p) => count(p.share?.[key] ?? 0) });
  const name = { title: "Partition", wrap: true, text: (p) => `${p.topic}/${p.partition}` };
  const offset = { title: "Offset", number: true, text: (p) => (p.offset < 0 ? "–" : count(p.offset)) };
  const columns = kind !== "share" ? [name, { title: "Member", wrap: true, text: (p) => p.member || "–" }, offset, ...lagColumns] : [
    name, offset, ...lagColumns,
    { title: "Window", text: ({ share: s }) => (s?.window_full ? "full" : s?.awaits_older_partitions ? "awaits older partitions" : "open"), bad: (p) => p.share?.window_full },
    records("Locked", "locked"), records("Backing off", "backing_off"), records("Parked", "parked"), records("Dead-lettering", "dead_lettering"),
    records("Waiting keys", "waiting_keys"), records("Waiting", "waiting"),
    { title: "Most deliveries", text: ({ share: s }) => (s?.most_deliveries > 1 ? `${count(s.most_deliveries)} at offset ${count(s.most_delivered_offset)}` : "–") },
  ];
  return { kind, ...table(columns, name.text, "No offsets.") };
}

const letterOf = (k) => `${k.topic}/${k.partition}@${k.offset}`;

// The keys come from their dead letters, which takes the right to read them. Each read may
// be audited, so it is repeated only for a letter that has not been looked for.
function keyNames() {
  const names = new Map();
  return async ({ waiting, dead_letter_topic: topic }) => {
    const fresh = waiting.filter((k) => k.offset >= 0 && !names.has(letterOf(k))), origins = fresh.map((k) => `${k.partition}@${k.offset}`).join();
    for (const k of fresh) names.set(letterOf(k), undefined);
    for (let pages = 0, from = {}; origins && pages < 4; pages++) {
      const page = await ask("/api/dead-letters", { topic, origins, ...from }).catch(() => ({ letters: [] }));
      for (const l of page.letters) if (names.has(origin(l))) names.set(origin(l), shown(l.key));
      if (!page.more || fresh.every((k) => names.get(letterOf(k)) !== undefined)) break;
      from = { offset: page.next, resume: page.resume };
    }
    return names;
  };
}

function waitingTable() {
  const place = (k) => `${k.topic}/${k.partition}`;
  return table([
    { title: "Key", wrap: true, text: (k) => k.key ?? "–" },
    { title: "Partition", wrap: true, text: place },
    { title: "Behind the dead letter of", text: (k) => (k.offset < 0 ? "a lost record" : `offset ${count(k.offset)}`),
      link: (k) => lettersOf(k.letters, { filter: k.offset < 0 ? "" : `offset=${k.offset}` }) },
    { title: "Waiting records", number: true, text: (k) => count(k.records) },
  ], (k) => `${place(k)}/${k.offset}/${k.rank}`, "No further keys.");
}

function oneGroup(name) {
  const plot = (title, write, least, value) => ({ value, ...chart({ title, lines: [{ name: "lag" }], write, least, span: 600000, apart: 30000 }) });
  const plots = [plot("Records", amount, 10, (s) => s.lag), plot("Bytes", bytes, 1000, (s) => s.lag_bytes), plot("Time behind", duration, 1, (s) => s.lag_ms / 1000)];
  const tables = {
    Members: pagedTable([
      { title: "Member", wrap: true, text: (m) => m.id },
      { title: "Instance", text: (m) => m.instance || "–" },
      { title: "Client", wrap: true, text: (m) => `${m.client} at ${m.host}` },
      { title: "Status", text: (m) => (m.overdue ? "heartbeat overdue" : m.blocking ? "blocks the rebalance" : "active") },
    ], (m) => m.id, "No members."),
    Rebalances: pagedTable([
      { title: "Ended", text: (r) => moment(r.time) },
      { title: "Took", number: true, text: (r) => duration(r.duration_ms / 1000) },
      { title: "Cause", wrap: true, text: (r) => r.cause },
    ], (r) => `${r.time}/${r.generation}`, "None under this coordinator."),
    Settings: table([
      { title: "Setting", text: (s) => s.name },
      { title: "Value", wrap: true, text: (s) => s.value },
    ], (s) => s.name, "No settings of its own that you may see."),
  };
  const summary = h("p", { class: "summary" }), reasons = reasonList();
  const keys = waitingTable(), namesOf = keyNames(), blocked = h("span"), letters = h("a", {}, "Open the dead letters");
  // The coordinator knows only hashes, so the search for a key is one for its letter.
  const keyPages = pager(100, () => refresh()), keySearch = h("div");
  const waiting = h("section", { hidden: true }, h("h2", {}, "Blocked keys"), h("p", { class: "summary" }, blocked, letters), keySearch, keys.element, keyPages.element);
  let latest = null; // response
  const pages = pager(200, () => refresh()), find = finder("partition or member", pages.restart), search = h("div", { class: "controls find" }, find);
  let partitions = partitionTable("consumer");
  const { notice, refresh, tick } = refreshing("/api/group", () => ({ group: name, find: find.value, skip: pages.skip, skip_keys: keyPages.skip }), (g) => {
    reasons.draw(g.reasons?.filter((r) => !r.kind.startsWith("waiting_key"))); // the table has those
    latest = g;
    waiting.hidden = !g.waiting && !keyPages.skip;
    keyPages.draw(g.waiting_keys ?? 0);
    if (g.waiting) {
      say(blocked, `Dead letters block ${counted(g.waiting_keys, "key")}. `);
      letters.href = lettersOf(g.dead_letter_topic);
      if (g.waiting_keys > 20 && !keySearch.firstChild) keySearch.append(filterForm(lettersOf(g.dead_letter_topic), new URLSearchParams()));
      namesOf(g).then((names) => keys.draw(latest.waiting?.map((k, rank) => ({ ...k, rank, key: names.get(letterOf(k)), letters: g.dead_letter_topic }))));
    } else keys.draw([]);
    if (g.kind !== partitions.kind) {
      const next = partitionTable(g.kind);
      partitions.element.replaceWith(next.element);
      partitions = next;
    }
    partitions.draw(g.partitions, find.value);
    pages.draw(g.partition_count);
    search.hidden = g.partition_count <= 50 && !find.value;
    say(summary, `${g.kind === "share" ? "Queue. " : ""}State: ${g.state}. Lag in records: ${lagColumns[0].text(g)}. Coordinator: broker ${g.coordinator}.`);
    // The coordinator samples rarely, so its last sample alone would contradict the tables.
    const samples = [...(g.history ?? [])];
    if (g.lag_complete) samples.push({ ...g, time: Math.max(g.now, samples.at(-1)?.time ?? 0) });
    for (const p of plots) p.draw(samples.map((s) => ({ t: s.time, values: [p.value(s)] })));
    for (const [title, t] of Object.entries(tables)) t.draw(g[title.toLowerCase()]);
  });
  const buttons = [actionButton("Alter", () => alterGroup(name), refresh), actionButton("Move offsets", () => seek(name), refresh)];
  const element = h("div", {}, subheading("Groups", name, ...buttons), notice, waiting, summary, reasons.element,
    h("div", { class: "charts" }, plots.map((p) => p.element)),
    sections({ Partitions: { element: h("div", {}, search, partitions.element, pages.element) }, ...tables }));
  return { element, tick, end: () => plots.forEach((p) => p.end()) };
}

export default (name) => (name ? oneGroup(name) : allGroups());
