// Topics, and the partitions of one: lists that the broker sorts and cuts into
// pages, asked for again every other second.
import { h, say, keyed, ask, bytes, count, counted, amount, ago, utc } from "./dom.js";
import { heading, subheading, sections, reasonList, refreshing } from "./live.js";
import { rateWindow } from "./rates.js";
import { groupTable } from "./groups.js";
import { actionButton } from "./dialog.js";
import { alterTopic, createTopic, produce } from "./actions.js";
import { timelineForm } from "./timeline.js";

const size = 100; // rows a page

// list is a table of what an address answers. Its columns are {name, title,
// show(row, rate, now), number, descending}; name is what the broker sorts by,
// none if it cannot.
export function list({ address, parameters, query, columns, key, grown, empty, sort }) {
  const state = { sort: query.get("sort") || sort, order: query.get("order") || "asc", skip: Number(query.get("skip")) || 0 };
  const body = h("tbody"), where = h("span"), error = h("p", { class: "notice bad", hidden: true });
  const back = h("button", { type: "button", onclick: () => turn(-size) }, "← Previous"), on = h("button", { type: "button", onclick: () => turn(size) }, "Next →");
  const heads = columns.map((c) => {
    const mark = h("span", { class: "mark", "aria-hidden": "true" });
    const head = h("th", { class: c.number ? "n" : null, scope: "col", title: c.help }, c.name ? h("button", { type: "button", onclick: () => order(c) }, c.title, mark) : c.title);
    return { head, mark };
  });
  const element = h("div", {}, error,
    h("div", { class: "panel scroll" }, h("table", {}, h("thead", {}, h("tr", {}, heads.map((x) => x.head))), body)),
    h("div", { class: "pager" }, back, where, on));
  let recent = [], asked = 0, at = 0; // recent: the responses that rates are taken over; at: the time of the last request

  function order(c) {
    state.order = state.sort === c.name && state.order === "asc" ? "desc" : "asc";
    if (state.sort !== c.name && (c.number || c.descending)) state.order = "desc"; // the greatest are looked for
    state.sort = c.name;
    state.skip = 0;
    renew();
  }
  function turn(by) {
    state.skip = Math.max(state.skip + by, 0);
    renew();
  }

  async function renew(o) {
    const mine = ++asked;
    at = Date.now();
    try {
      const answer = await ask(address, { ...parameters(), sort: state.sort, order: state.order, skip: state.skip, limit: size });
      if (mine === asked) draw(answer, o?.wall ?? Date.now());
    } catch (e) {
      error.hidden = false;
      say(error, e.message);
    }
  }

  function draw(answer, now) {
    error.hidden = true;
    if (answer.total && answer.skip >= answer.total) return turn(-size);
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
    keyed(body, answer.rows, key, (r) => h("tr", {}, columns.map((c) => h("td", { class: c.number ? "n" : null }, c.make?.(r) ?? null))),
      (row, r) => columns.forEach((c, i) => c.show && show(row.children[i], c.show(r, rate(r), now))));
    if (!answer.rows.length) keyed(body, ["empty"], (x) => x, () => h("tr", {}, h("td", { class: "none", colspan: columns.length }, empty)));
    say(where, answer.total ? `${count(answer.skip + 1)} to ${count(answer.skip + answer.rows.length)} of ${count(answer.total)}` : "");
    back.disabled = answer.skip === 0;
    on.disabled = answer.skip + answer.rows.length >= answer.total;
    answered?.(answer);
  }

  let answered = null;
  const tick = (o) => (Date.now() - at >= 1900 ? renew(o) : null);
  return { element, tick, renew, whenAnswered: (f) => (answered = f), restart: () => ((state.skip = 0), renew()) };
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
const appended = (row, _, now) => ({ text: ago(row.last_append, now), title: row.last_append ? utc(row.last_append) : "", mood: row.last_append ? "" : "none" });
const known = (n, format = count) => (n < 0 ? { text: "unknown", mood: "none" } : format(n));
const zero = (n, text = count(n)) => ({ text, mood: n ? "" : "none" });

function holdText({ open, until }) {
  const dated = `until ${new Date(until).toISOString().replace(".000", "")}`;
  if (!open) return dated;
  return until ? `until its release, and at least ${dated}` : "until its release";
}

function holdCell({ hold }) {
  if (!hold) return { text: "–", mood: "none" };
  return { text: hold.open ? "until released" : `until ${new Date(hold.until).toISOString().split("T")[0]}`, title: holdText(hold) };
}

export function topics(query) {
  let fold = true; // retry and dead-letter topics are left out, except from a search
  const toggle = h("button", { type: "button", hidden: true });
  const find = h("input", { type: "search", placeholder: "part of a name", "aria-label": "Find topics", value: query.get("find") ?? "" });
  const table = list({
    address: "/api/topics", query, sort: "name", key: (t) => t.name, grown: (t) => t.appended,
    parameters: () => ({ find: find.value, fold: fold && !find.value }), empty: "No topics. Create one with teralog topic create NAME.",
    columns: [
      { name: "name", title: "Topic", make: (t) => h("a", { href: `#/topics/${encodeURIComponent(t.name)}` }, t.name) },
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
  });
  table.whenAnswered(({ folded = 0 }) => {
    toggle.hidden = Boolean(find.value) || (fold && !folded);
    say(toggle, fold ? `Show ${counted(folded, "retry or dead-letter topic")}` : "Hide retry and dead-letter topics");
  });
  toggle.addEventListener("click", () => {
    fold = !fold;
    table.restart();
  });
  find.addEventListener("input", () => table.restart());
  table.renew();
  const element = h("div", {}, heading("Topics", toggle, find, actionButton("Create topic", createTopic, table.renew)), table.element);
  return { element, tick: table.tick };
}

export function partitions(name, query) {
  const settings = h("dl", { class: "facts" }), warnings = reasonList();
  const hold = h("p", { class: "notice", hidden: true });
  const table = list({
    address: "/api/partitions", query, sort: "partition", key: (p) => p.partition, grown: (p) => p.end,
    parameters: () => ({ topic: name }), empty: "No partition.",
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
  });
  table.whenAnswered((a) => {
    hold.hidden = !a.hold;
    if (a.hold) say(hold, `This topic is on hold ${holdText(a.hold)}. None of its records can be removed.`);
    warnings.draw(a.warnings);
    keyed(settings, a.settings ?? [], (s) => s.name, (s) => h("div", {}, h("dt", {}, s.name), h("dd", {})), (e, s) => say(e.lastChild, s.value));
  });
  table.renew();
  const groups = groupTable("No group reads this topic."), incomplete = h("p", { class: "summary" });
  const readers = refreshing("/api/topic-groups", () => ({ topic: name }), (found) => {
    groups.draw(found.groups);
    say(incomplete, found.incomplete ? "Not every group could be checked; see the Groups page." : "");
  }, 10_000);
  const element = h("div", {},
    subheading("Topics", name, h("a", { class: "button", href: recordsOf(name, "") }, "Records"),
      actionButton("Produce", () => produce(name), table.renew), actionButton("Alter", () => alterTopic(name), table.renew)),
    hold,
    warnings.element,
    timelineForm(new URLSearchParams({ topic: name }), true),
    table.element,
    sections({ "Groups, with their lag in this topic": { element: h("div", {}, readers.notice, groups.element, incomplete) } }),
    h("details", { class: "panel" }, h("summary", {}, "Settings"), settings));
  return { element, tick: (o) => (readers.tick(), table.tick(o)) };
}

const recordsOf = (topic, partition) => `#/records?${new URLSearchParams({ topic, partition })}`;
