// Records of one partition or of all: by offset, by time or from an end, those that match,
// a page at a time and back and forth.
import { h, say, keyed, ask, bytes, count, moment, utc } from "./dom.js";
import { schemaName, textOf } from "./bytes.js";
import { pretty } from "./json.js";
import { heading } from "./live.js";
import { filterExample, filterHelp, undecided } from "./filter.js";
import { actionButton } from "./dialog.js";
import { produce } from "./actions.js";

const every = 1900; // ms between two looks for new records
const most = 200; // records shown

export function records(query) {
  const names = h("datalist", { id: "topics" });
  const field = (name, properties, label, help, width) => {
    const input = h("input", { name, value: query.get(name) ?? "", autocomplete: "off", spellcheck: "false", ...properties });
    return { input, element: h("label", { title: help, class: width }, h("span", {}, label), input) };
  };
  const topic = field("topic", { list: "topics", required: true, placeholder: "name", oninput: () => suggest() }, "Topic", null, "w5");
  const partition = field("partition", { type: "number", min: "0", step: "1", placeholder: "all" }, "Partition", null, "w2");
  const place = h("select", { name: "at", onchange: () => follow() },
    ...[["newest", "the newest"], ["oldest", "the oldest"], ["offset", "at offset"], ["time", "at time"]].map(([v, t]) => h("option", { value: v, selected: (query.get("at") ?? (query.has("offset") ? "offset" : query.has("time") ? "time" : "newest")) === v }, t)));
  const offset = field("offset", { inputmode: "numeric", pattern: "[0-9]*", placeholder: "0" }, "Offset");
  const time = field("time", { placeholder: "-15m or 2026-01-31T10:00:00Z" }, "Time", "the first record at or after it: -15m, 2026-01-31, 2026-01-31T10:00:00Z, or seconds or ms since 1970");
  const key = field("key", { placeholder: "any" }, "Key", "the whole key; * at its beginning or end stands for anything", "left");
  const header = field("header", { placeholder: "any" }, "Header", "NAME or NAME=VALUE; * at the beginning or end of the value stands for anything");
  const value = field("value", { placeholder: "any" }, "Value", "the whole value; * at its beginning or end stands for anything", "w4");
  const filter = field("filter", { placeholder: filterExample }, "Filter", filterHelp, "wide");
  const form = h("form", { class: "panel search", onsubmit: (e) => (e.preventDefault(), go()) },
    topic.element, names, partition.element, h("label", { class: "w2" }, h("span", {}, "Show"), place), offset.element, time.element,
    key.element, header.element, value.element, filter.element, h("button", { type: "submit", class: "first w2" }, "Show"));

  const error = h("p", { class: "notice bad", role: "alert", hidden: true });
  const damaged = h("ul", { class: "notice bad reasons", hidden: true });
  const body = h("div", { class: "records" });
  const where = h("span", { role: "status" });
  const older = h("button", { type: "button", onclick: () => look({ before: page.from }, false, unfinished()) }, "← Older");
  const newer = h("button", { type: "button", onclick: () => look({ offset: page.to }, false, unfinished()) }, "Newer →");
  const onward = h("button", { type: "button", onclick: () => look({ ...first(), resume: page.resume }, false, Boolean(filtered())) }, "Continue →");
  const live = h("input", { type: "checkbox", checked: !query.has("still") });
  const following = h("label", { class: "live" }, live, " follow the newest");
  const result = h("div", { hidden: true }, damaged,
    h("div", { class: "pager" }, older, where, newer, onward, following),
    h("div", { class: "panel" }, body));
  const element = h("div", {}, heading("Records", actionButton("Produce", () => produce(chosen().topic), () => page && start())), form, error, result);
  let page = null, asked = 0, at = 0, tail = false; // tail: what is shown are the newest
  let searched = ""; // the form that page is the result of

  const chosen = () => ({ topic: topic.input.value.trim(), partition: partition.input.value, key: key.input.value, header: header.input.value, value: value.input.value, filter: filter.input.value });

  function follow() { // the field that the choice of a place needs
    offset.element.hidden = place.value !== "offset";
    time.element.hidden = place.value !== "time";
  }

  async function suggest() {
    const { rows } = await ask("/api/topics", { find: topic.input.value.trim(), limit: 20 }).catch(() => ({ rows: [] }));
    keyed(names, rows, (t) => t.name, (t) => h("option", { value: t.name }));
  }

  // go puts what the form says into the address, so that it can be passed on.
  function go() {
    const p = new URLSearchParams(Object.entries({ ...chosen(), at: place.value, [place.value]: place.value === "offset" ? offset.input.value || "0" : place.value === "time" ? time.input.value : "" }).filter(([, v]) => v !== ""));
    const next = `#/records?${p}`;
    if (next === location.hash) start();
    else history.replaceState(null, "", next), start();
  }

  const first = () => (place.value === "oldest" ? {} : place.value === "offset" ? { offset: offset.input.value || 0 } : place.value === "time" ? { time: time.input.value || "-0s" } : { before: Number.MAX_SAFE_INTEGER });
  const start = () => look(first(), place.value === "newest");

  // look shows the records from somewhere. newest says that they are the newest;
  // more, that they add to those shown.
  async function look(from, newest = false, more = false) {
    const mine = ++asked, search = chosen();
    at = Date.now();
    result.classList.add("busy");
    try {
      const answer = await ask("/api/records", { ...search, partition: partition.input.value || "all", isolation: "read_uncommitted", ...from });
      if (mine !== asked) return;
      tail = newest;
      draw(more && searched === JSON.stringify(search) ? joined(page, answer, newest) : answer);
      searched = JSON.stringify(search);
    } catch (e) {
      if (mine !== asked) return;
      error.hidden = false;
      say(error, e.message);
      if (!newest || !page) result.hidden = true;
    } finally {
      if (mine === asked) result.classList.remove("busy");
    }
  }

  function draw(answer) {
    page = answer;
    error.hidden = true;
    result.hidden = false;
    const all = answer.partition < 0;
    following.hidden = !tail || (all && Boolean(filtered()));
    older.hidden = newer.hidden = all;
    onward.hidden = !answer.resume;
    keyed(body, tail ? answer.records.toReversed() : answer.records, (r) => `${answer.topic}/${answer.partition}/${r.partition}/${r.offset}/${undecoded(r)}`, (r) => row(answer, r), markTransaction);
    if (!answer.records.length) keyed(body, [answer], () => "none", () => h("p", { class: "none" }), (e) => say(e, nothing(answer)));
    const problems = [
      ...answer.damaged.map((d) => `Offsets ${d.from} to ${d.to - 1} of partition ${d.partition} cannot be read: ${d.why}.`),
      ...(answer.offline ?? []).map((o) => `Partition ${o.partition} was not searched: ${o.why}.`),
      ...(answer.undecoded ? [undecided(answer.undecoded)] : []),
    ];
    damaged.hidden = !problems.length;
    keyed(damaged, problems, (p) => p, (p) => h("li", {}, p));
    say(where, `${text(answer)}${answer.indexed ? ", with the index" : ""}${answer.stopped ? "; the search paused at its work limit" : ""}`);
    older.disabled = answer.from <= answer.start;
    newer.disabled = answer.to >= answer.committed;
  }

  const filtered = () => key.input.value || header.input.value || value.input.value || filter.input.value;
  const unfinished = () => Boolean(filtered() && page.stopped);
  const text = (a) => a.partition < 0 ? `${count(a.records.length)} shown, ${count(a.looked)} examined across all partitions` : `${filtered() ? `${count(a.records.length)} of ${count(a.looked)} examined, ` : ""}offsets ${a.from} to ${Math.max(a.to - 1, a.from)} of ${a.start} to ${Math.max(a.committed - 1, a.start)}`;
  function nothing(a) {
    if (a.partition < 0) return a.resume ? "None matched so far; continue the search." : a.offline ? "None matched in the partitions that could be read." : "None matched in any partition.";
    if (a.committed === a.start) return "The partition is empty.";
    if (a.from === a.to && a.to >= a.committed) return "Nothing here yet: this is the end of the partition.";
    return a.stopped ? "None matched so far; go on with the buttons above." : `None matched in partition ${a.partition}.`;
  }

  function tick() {
    if (following.hidden || !live.checked || !page || Date.now() - at < every || document.getSelection()?.toString()) return null;
    // What has been searched already is not searched again every other second.
    return filtered() ? look({ offset: page.to, limit: most }, true, true) : look(first(), true);
  }

  follow();
  if (topic.input.value) start();
  else suggest();
  return { element, tick };
}

// joined adds the next part of a search to the hits so far. A page that follows the log keeps only the newest.
function joined(page, next, following) {
  const older = next.partition >= 0 && next.from < page.from;
  const records = older ? [...next.records, ...page.records] : [...page.records, ...next.records];
  if (next.partition < 0) records.sort((a, b) => a.time - b.time);
  const offline = [...(page.offline ?? []), ...(next.offline ?? [])];
  return {
    ...next, ...(older ? { to: page.to } : { from: page.from }), looked: page.looked + next.looked,
    records: following ? records.slice(-most) : records,
    damaged: [...page.damaged, ...next.damaged].slice(-most), offline: offline.length ? offline : undefined,
    undecoded: page.undecoded ? { ...page.undecoded, records: page.undecoded.records + (next.undecoded?.records ?? 0) } : next.undecoded,
  };
}

// undecoded is part of a row's key, so that the row is drawn again once the registry has responded.
const undecoded = (r) => Boolean(r.key?.undecoded || r.value?.undecoded);

const outcomes = {
  aborted: ["aborted", "bad", "Its transaction was aborted, so read_committed consumers skip it."],
  uncommitted: ["uncommitted", "fair", "Its transaction is still open."],
  unknown: ["may be open", "fair", "The end of its transaction was not found nearby."],
};

export function markTransaction(element, r) {
  const [text, mood, title] = outcomes[r.transaction] ?? ["", "", ""], mark = element.querySelector(".outcome");
  say(mark, text);
  Object.assign(mark, { className: `outcome ${mood}`, title });
  element.classList.toggle("aborted", r.transaction === "aborted");
}

// row is one record: a line, and all of it once it is opened.
export function row(page, r) {
  const opened = h("div", { class: "whole" });
  const details = h("details", { class: "record", ontoggle: () => {
    if (details.open && !opened.firstChild) opened.append(...whole(page, r));
  } },
  h("summary", {},
    h("span", { class: "offset" }, page.partition < 0 ? `${r.partition}/${r.offset}` : String(r.offset)),
    h("time", { title: utc(r.time) }, moment(r.time)),
    h("span", { class: "key" }, keyLink(page.topic, r.key)),
    h("span", { class: "value" }, brief(r.value)),
    h("span", { class: "outcome" }),
    h("span", { class: "headers" }, r.headers.length + r.headers_left ? `${count(r.headers.length + r.headers_left)} ${r.headers.length + r.headers_left === 1 ? "header" : "headers"}` : "")),
  opened);
  return details;
}

// keyLink leads to a key's timeline. A form's field cannot hold line breaks, so such keys go as hexadecimal.
function keyLink(topic, key) {
  if (key === null || key.cut) return brief(key);
  const hex = /[\r\n]/.test(key.text ?? "") ? Array.from(new TextEncoder().encode(key.text), (b) => b.toString(16).padStart(2, "0")).join("") : key.hex;
  const query = new URLSearchParams(hex ? { topic, key: hex, encoding: "hex" } : { topic, key: key.text });
  return h("a", { href: `#/timeline?${query}`, title: "the timeline of this key" }, brief(key));
}

// brief shows bytes in a line; null and empty are told apart, and from text that
// says so.
function brief(b) {
  if (b === null) return h("em", { class: "badge" }, "null");
  if (b.size === 0) return h("em", { class: "badge" }, "empty");
  if (b.decoded) return h("span", { title: schemaName(b.decoded) }, textOf(b).slice(0, 300));
  if (b.text === undefined) return h("span", { class: "hex", title: b.undecoded }, b.hex.slice(0, 128).replace(/../g, "$& "));
  return h("span", {}, b.text.slice(0, 300));
}

function whole(page, r) {
  const headers = r.headers.length ? h("table", { class: "plain" }, h("tbody", {}, r.headers.map((x, i) => h("tr", {}, h("th", { scope: "row" }, brief(x.name)), h("td", {}, full(page, r, x.value, "header", i)))))) : h("p", { class: "none" }, "none");
  return [
    h("h3", {}, "Key"), full(page, r, r.key, "key"),
    h("h3", {}, "Headers"), headers, r.headers_left ? h("p", { class: "none" }, `and ${count(r.headers_left)} more`) : null,
    h("h3", {}, "Value"), full(page, r, r.value, "value"),
  ].filter((e) => e);
}

const valueAddress = (page, r, part, more) => `/api/value?${new URLSearchParams({ topic: page.topic, partition: r.partition, offset: r.offset, part, ...more })}`;

// full shows a key, a value or a header's value. Decoded JSON comes first, with the stored bytes below it.
function full(page, r, b, part, header) {
  if (b === null || b.size === 0) return brief(b);
  const plain = stored(page, r, b, part, header), d = b.decoded;
  if (b.undecoded) return h("div", {}, h("p", { class: "note undecoded" }, `Not decoded: ${b.undecoded}.`), plain);
  if (!d) return plain;
  const link = h("a", { download: "", href: valueAddress(page, r, part, { form: "json" }) }, d.cut ? "fetch all of the JSON" : "download the JSON");
  return h("div", { class: "decoded" }, h("pre", { tabindex: "0" }, d.cut ? `${d.json}…` : pretty(d.json)),
    h("p", { class: "note" }, `${schemaName(d)}; `, link), h("details", {}, h("summary", { class: "note" }, "Stored bytes"), plain));
}

// stored shows bytes as the broker sent them, with a link to the rest.
function stored(page, r, b, part, header) {
  if (part !== "value" && b.text !== undefined && b.text.length === b.size && b.size <= 120 && !b.text.includes("\n")) return h("span", { class: "inline" }, b.text);
  const shown = b.text === undefined ? dump(b.hex) : b.cut ? b.text : pretty(b.text);
  const link = h("a", { download: "", href: valueAddress(page, r, part, part === "header" ? { header } : {}) }, b.cut ? `fetch all ${bytes(b.size)}` : "download");
  const kind = b.text === undefined ? "not text, shown as hexadecimal" : shown === b.text ? "text" : "JSON, indented";
  return h("div", {}, h("pre", { tabindex: "0" }, shown), h("p", { class: "note" }, `${bytes(b.size)}, ${kind}${b.cut ? `; cut after ${bytes(b.text === undefined ? b.hex.length / 2 : new TextEncoder().encode(b.text).length)}` : ""}; `, link));
}

// dump writes hexadecimal digits 16 bytes a line, with what of them is text.
function dump(hex) {
  const lines = [];
  for (let at = 0; at < hex.length; at += 32) {
    const pairs = hex.slice(at, at + 32).match(/../g);
    const text = pairs.map((p) => { const c = parseInt(p, 16); return c >= 0x20 && c < 0x7f ? String.fromCharCode(c) : "."; }).join("");
    lines.push(`${(at / 2).toString(16).padStart(6, "0")}  ${pairs.join(" ").padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}
