// Topics, and the partitions of one: lists that the broker sorts and cuts into
// pages, asked for again every other second.
import { h, say, keyed, link, bytes, count, counted, amount, ago, moment } from "./dom.js";
import { heading, subheading, sections, finder, pager, pagedTable, noMatch, reasonList, refreshing } from "./live.js";
import { rateWindow } from "./rates.js";
import { groupColumns } from "./groups.js";
import { actionButton } from "./dialog.js";
import { alterTopic, createTopic, produce } from "./actions.js";
import { timelineForm } from "./timeline.js";

const size = 100; // rows a page

// list is a table of what an address answers. Its columns are {name, title,
// show(row, rate, now), number, descending}; name is what the broker sorts by,
// none if it cannot. answered gets each response.
function list({ address, parameters, query, columns, key, grown, empty, sort, answered }) {
  const state = { sort: query.get("sort") || sort, order: query.get("order") || "asc" };
  const body = h("tbody"), pages = Object.assign(pager(size, () => refresh()), { skip: Number(query.get("skip")) || 0 });
  const heads = columns.map((c) => {
    const mark = h("span", { class: "mark", "aria-hidden": "true" });
    const head = h("th", { class: c.number ? "n" : null, scope: "col", title: c.help }, c.name ? h("button", { type: "button", onclick: () => order(c) }, c.title, mark) : c.title);
    return { head, mark };
  });
  const element = h("div", {}, h("div", { class: "panel scroll" }, h("table", {}, h("thead", {}, h("tr", {}, heads.map((x) => x.head))), body)), pages.element);
  const { notice, refresh, tick } = refreshing(address, () => ({ ...parameters(), ...state, skip: pages.skip, limit: size }), draw, 1500);
  let recent = [], skew = 0; // recent: the responses that rates are taken over; skew: how far the broker's clock is ahead

  function order(c) {
    state.order = state.sort === c.name && state.order === "asc" ? "desc" : "asc";
    if (state.sort !== c.name && (c.number || c.descending)) state.order = "desc"; // the greatest are looked for
    state.sort = c.name;
    pages.restart();
  }

  function draw(answer) {
    recent = recent.filter((a) => a.now < answer.now && answer.now - a.now <= rateWindow);
    const [before] = recent, measured = (r) => !r.offline && grown(r) >= 0;
    const old = new Map((before?.rows ?? []).filter(measured).map((r) => [key(r), grown(r)]));
    const dt = before ? (answer.now - before.now) / 1000 : 0;
    const rate = (r) => (dt > 0 && measured(r) && old.has(key(r)) ? Math.max(grown(r) - old.get(key(r)), 0) / dt : null);
    recent.push(answer);
    columns.forEach((c, i) => {
      const mine = c.name && c.name === state.sort;
      heads[i].head.setAttribute("aria-sort", mine ? (state.order === "asc" ? "ascending" : "descending") : "none");
      say(heads[i].mark, mine ? (state.order === "asc" ? " ▲" : " ▼") : "");
    });
    keyed(body, answer.rows, key, (r) => h("tr", {}, columns.map((c) => h("td", { class: c.number ? "n" : c.wrap ? "wrap" : null }, c.make?.(r) ?? null))),
      (row, r) => columns.forEach((c, i) => c.show && show(row.children[i], c.show(r, rate(r), Date.now() + skew))));
    if (!answer.rows.length) body.replaceChildren(h("tr", {}, h("td", { class: "none", colspan: columns.length }, empty(answer))));
    pages.draw(answer.total);
    answered(answer);
  }

  return { element, notice, refresh, restart: pages.restart, tick: (o) => ((skew = o.wall - Date.now()), tick()) };
}

// show puts a text into a cell, or a text with a class and a title.
function show(cell, what) {
  const { text, title = "", mood = "" } = typeof what === "string" ? { text: what } : what;
  say(cell, text);
  if (cell.title !== title) cell.title = title;
  cell.classList.toggle("bad", mood === "bad");
  cell.classList.toggle("none", mood === "none");
}

const rateText = (rate) => (rate === null ? { text: "–", mood: "none" } : { text: `${amount(rate)}/s`, mood: rate ? "" : "none" });
const appended = (row, _, now) => ({ text: ago(row.last_append, now), title: row.last_append ? moment(row.last_append) : "", mood: row.last_append ? "" : "none" });
const known = (n, format = count) => (n < 0 ? { text: "unknown", mood: "none" } : format(n));
const zero = (n, text = count(n)) => ({ text, mood: n ? "" : "none" });

function holdText({ open, until }) {
  const dated = `until ${moment(until)}`;
  if (!open) return dated;
  return until ? `until its release, and at least ${dated}` : "until its release";
}

function holdCell({ hold }) {
  if (!hold) return { text: "–", mood: "none" };
  return { text: hold.open ? "until released" : `until ${moment(hold.until).split(" ")[0]}`, title: holdText(hold) };
}

export function topics(query) {
  let fold = true; // retry and dead-letter topics are left out, except from a search
  const toggle = h("button", { type: "button", hidden: true, onclick: () => ((fold = !fold), table.restart()) });
  const find = finder("part of a name", () => table.restart(), query.get("find"));
  const table = list({
    address: "/api/topics", query, sort: "name", key: (t) => t.name, grown: (t) => t.appended,
    parameters: () => ({ find: find.value, fold: fold && !find.value }),
    empty: (a) => (find.value ? noMatch : a.folded ? "Only retry and dead-letter topics." : "No topics. Create one with teralog topic create NAME."),
    columns: [
      { name: "name", title: "Topic", wrap: true, make: (t) => h("a", { href: `#/topics/${encodeURIComponent(t.name)}` }, t.name) },
      { name: "partitions", title: "Partitions", number: true, show: (t) => count(t.partitions) },
      { name: "offline", title: "Offline", number: true, show: (t) => ({ text: count(t.offline), mood: t.offline ? "bad" : "none" }) },
      { name: "records", title: "Records", number: true, show: (t) => zero(t.records), help: "from the start to the high watermark" },
      { name: "bytes", title: "Size", number: true, show: (t) => zero(t.bytes, bytes(t.bytes)), help: "on disk" },
      { title: "In", number: true, show: (t, rate) => rateText(rate), help: "records a second" },
      { name: "queued", title: "Waiting", number: true, show: (t) => zero(t.queued), help: "batches that wait to be appended" },
      { name: "last_append", title: "Last append", show: appended },
      { name: "flush", title: "Flush", show: (t) => t.flush, help: "what an acknowledgement waits for" },
      { name: "hold", title: "Hold", descending: true, show: holdCell, help: "a legal hold keeps every record" },
    ],
    answered({ folded = 0 }) {
      toggle.hidden = Boolean(find.value) || (fold && !folded);
      say(toggle, fold ? `Show ${counted(folded, "retry or dead-letter topic")}` : "Hide retry and dead-letter topics");
    },
  });
  const element = h("div", {}, heading("Topics", toggle, find, actionButton("Create topic", createTopic, table.refresh)), table.notice, table.element);
  return { element, tick: table.tick };
}

export function partitions(name, query) {
  const settings = h("dl", { class: "facts" }), warnings = reasonList();
  const hold = h("p", { class: "notice", hidden: true });
  const find = finder("partition or state", () => table.restart()), search = h("div", { class: "controls find", hidden: true }, find);
  const table = list({
    address: "/api/partitions", query, sort: "partition", key: (p) => p.partition, grown: (p) => p.end,
    parameters: () => ({ topic: name, find: find.value }), empty: () => noMatch,
    columns: [
      { name: "partition", title: "Partition", make: (p) => h("a", { href: recordsOf(name, p.partition), title: "its newest records" }, String(p.partition)) },
      { name: "state", title: "State", show: (p) => (p.state === "OK" ? { text: "ok" } : { text: p.state, mood: "bad" }) },
      { name: "start", title: "Start", number: true, show: (p) => known(p.start), help: "the first offset kept" },
      { name: "committed", title: "High watermark", number: true, show: (p) => known(p.committed), help: "consumers read up to here" },
      { name: "end", title: "End", number: true, show: (p) => known(p.end), help: "the offset of the next record" },
      { name: "bytes", title: "Size", number: true, show: (p) => known(p.bytes, bytes), help: "on disk" },
      { title: "In", number: true, show: (p, rate) => rateText(rate), help: "records a second" },
      { name: "queued", title: "Waiting", number: true, show: (p) => ({ ...zero(p.queued), title: bytes(p.queued_bytes) }), help: "batches that wait to be appended" },
      { name: "last_append", title: "Last append", show: (p, rate, now) => (p.end < 0 ? known(p.end) : appended(p, rate, now)) },
      { title: "Leader", show: (p) => (p.leader < 0 ? { text: "none", mood: "bad" } : String(p.leader)) },
      { title: "In sync", show: (p) => ({ text: `${p.isr?.length ?? 0} of ${p.replicas.length}`, title: `replicas ${p.replicas}; in sync ${p.isr ?? "none"}` }) },
      { title: "Epoch", number: true, show: (p) => known(p.epoch), help: "of the leader" },
      { name: "directory", title: "Directory", show: (p) => p.directory || { text: `on node ${p.replicas.join(", ")}`, mood: "none" } },
    ],
    answered(a) {
      search.hidden = a.total <= size && !find.value;
      hold.hidden = !a.hold;
      if (a.hold) say(hold, `This topic is on hold ${holdText(a.hold)}. None of its records can be removed.`);
      warnings.draw(a.warnings);
      keyed(settings, a.settings ?? [], (s) => s.name, (s) => h("div", {}, h("dt", {}, s.name), h("dd", {})), (e, s) => say(e.lastChild, s.value));
    },
  });
  const groups = pagedTable(groupColumns, (g) => g.name, "No group reads this topic."), incomplete = h("p", { class: "summary" });
  const readers = refreshing("/api/topic-groups", () => ({ topic: name }), (found) => {
    groups.draw(found.groups);
    say(incomplete, found.incomplete ? "Not every group could be checked; see the Groups page." : "");
  }, 10_000);
  const element = h("div", {},
    subheading("Topics", name, h("a", { class: "button", href: recordsOf(name, "") }, "Records"),
      actionButton("Produce", () => produce(name), table.refresh), actionButton("Alter", () => alterTopic(name), table.refresh)),
    table.notice,
    hold,
    warnings.element,
    timelineForm(new URLSearchParams({ topic: name }), true),
    search, table.element,
    sections({ "Groups, with their lag in this topic": { element: h("div", {}, readers.notice, groups.element, incomplete) } }),
    h("details", { class: "panel" }, h("summary", {}, "Settings"), settings));
  return { element, tick: (o) => (readers.tick(), table.tick(o)) };
}

const recordsOf = (topic, partition) => link("#/records", { topic, partition });
