// Records of one partition or of all: by offset, by time or from an end, those that match,
// a page at a time and back and forth.
import { h, say, keyed, ask, link, bytes, count, counted, moment, ungrouped } from "./dom.js";
import { schemaName, textOf, toHex } from "./bytes.js";
import { pretty } from "./json.js";
import { heading } from "./live.js";
import { filterField, undecided } from "./filter.js";
import { actionButton } from "./dialog.js";
import { produce } from "./actions.js";
import { lettersOf } from "./dead-letters.js";

const every = 1900; // ms between two looks for new records
const most = 200; // records shown

export function records(query) {
  const field = (name, label, properties, width) =>
    h("label", { class: width }, h("span", {}, label), h("input", { name, value: query.get(name), autocomplete: "off", spellcheck: "false", ...properties }));
  const starts = { // each is needed by the place of its name
    offset: field("offset", "Offset", { inputmode: "numeric", placeholder: "0" }),
    time: field("time", "Time in UTC", { placeholder: "-15m or 2026-01-31 10:00" }),
    ...(query.has("letter") && { letter: field("letter", "First offset of the dead letter", { inputmode: "numeric" }) }),
  };
  const chosen = query.get("at") ?? Object.keys(starts).find((name) => query.has(name));
  const place = h("select", { name: "at", onchange: () => showStart() },
    ["newest", "oldest", ...Object.keys(starts)].map((value) => h("option", { value, selected: value === chosen }, starts[value] ? `at ${value}` : `the ${value}`)));
  const form = h("form", { class: "panel search", onsubmit: (e) => (e.preventDefault(), submit()) },
    field("topic", "Topic", { list: "topics", required: true, placeholder: "name" }, "w5"), field("partition", "Partition", { type: "number", min: "0", step: "1", placeholder: "all" }, "w2"),
    h("label", { class: "w2" }, h("span", {}, "Show"), place), Object.values(starts),
    field("key", "The whole key, or a pattern such as order-*", { placeholder: "any" }, "left"), field("header", "Header: NAME, NAME=VALUE or NAME=PATTERN", { placeholder: "any" }, "w5"),
    filterField(query.get("filter") ?? (query.get("value") && `value~${query.get("value").replace(/^\*|\*$/g, "")}`)), h("button", { type: "submit", class: "first w2" }, "Show"));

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
  const element = h("div", {}, heading("Records", actionButton("Produce", () => produce(form.elements.topic.value.trim()), () => page && start())), form, error, result);
  let page = null, asked = 0, at = 0, tail = false; // tail: what is shown are the newest
  let search = null; // the form as it was at Show

  function showStart() { // a disabled field is neither checked nor submitted
    for (const [name, label] of Object.entries(starts)) label.hidden = label.control.disabled = place.value !== name;
  }

  function show() {
    search = Object.fromEntries(new FormData(form));
    page = null;
    start();
  }

  // submit also puts the search into the address, so that it can be passed on.
  function submit() {
    show();
    history.replaceState(null, "", link("#/records", search));
  }

  const first = () => ({
    newest: { before: Number.MAX_SAFE_INTEGER }, oldest: {}, time: { time: search.time || "now" },
    offset: { offset: ungrouped(search.offset || "0") }, letter: { letter: search.letter },
  })[search.at];
  const start = () => look(first(), search.at === "newest");

  // look shows the records from somewhere. newest says that they are the newest;
  // more, that they add to those shown.
  async function look(from, newest = false, more = false) {
    const mine = ++asked, { topic, partition, key, header, filter } = search;
    at = Date.now();
    result.classList.add("busy");
    result.inert = !page; // its buttons belong to an earlier search
    try {
      const answer = await ask("/api/records", { topic: topic.trim(), partition: partition || "all", key, header, filter, isolation: "read_uncommitted", ...from });
      if (mine !== asked) return;
      tail = newest;
      draw(more ? joined(page, answer, newest) : answer);
    } catch (e) {
      if (mine !== asked) return;
      error.hidden = false;
      say(error, e.message);
      if (!newest || !page || e.code === "UNKNOWN_TOPIC") result.hidden = true;
    } finally {
      if (mine === asked) result.classList.remove("busy");
    }
  }

  function draw(answer) {
    page = answer;
    error.hidden = true;
    result.hidden = result.inert = false;
    const all = answer.partition < 0;
    following.hidden = !tail || (all && Boolean(filtered()));
    older.hidden = newer.hidden = all;
    onward.hidden = !answer.resume;
    keyed(body, search.at === "newest" ? answer.records.toReversed() : answer.records, (r) => `${answer.topic}/${answer.partition}/${r.partition}/${r.offset}/${undecoded(r)}`, (r) => row(answer, r), markTransaction);
    if (!answer.records.length) keyed(body, [answer], () => "none", () => h("p", { class: "none" }), (e) => say(e, nothing(answer)));
    const problems = [
      ...answer.damaged.map((d) => `Offsets ${d.from} to ${d.to - 1} of partition ${d.partition} cannot be read: ${d.why}.`),
      ...(answer.offline ?? []).map((o) => `Partition ${o.partition} was not searched: ${o.why}.`),
      ...(answer.undecoded ? [undecided(answer.undecoded)] : []),
    ];
    damaged.hidden = !problems.length;
    keyed(damaged, problems, (p) => p, (p) => h("li", {}, p));
    say(where, [
      text(answer), answer.time && `from ${moment(answer.time)}`, answer.indexed && "with the index",
      answer.stopped && "paused at the limit of one search", answer.unsearched && `${counted(answer.unsearched, "partition")} not searched yet`,
    ].filter(Boolean).join("; "));
    older.disabled = answer.from <= answer.start;
    newer.disabled = answer.to >= answer.committed;
  }

  const filtered = () => search.key || search.header || search.filter;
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

  showStart();
  if (query.get("topic")) show();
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
    h("time", {}, moment(r.time)),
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
  const hex = /[\r\n]/.test(key.text ?? "") ? toHex(new TextEncoder().encode(key.text)) : key.hex;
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
    r.letter === undefined ? null : h("p", {}, h("a", { href: lettersOf(page.topic, { offset: r.letter }) }, "Redrive, edit or discard this letter")),
    h("h3", {}, "Key"), full(page, r, r.key, "key"),
    h("h3", {}, "Headers"), headers, r.headers_left ? h("p", { class: "none" }, `and ${count(r.headers_left)} more`) : null,
    h("h3", {}, "Value"), full(page, r, r.value, "value"),
  ].filter((e) => e);
}

// valueAddress names a dead letter by its first offset, which outlasts the present one.
const valueAddress = (page, r, part, more) =>
  link("/api/value", { topic: page.topic, partition: r.partition, ...(r.letter === undefined || part === "header" ? { offset: r.offset } : { letter: r.letter }), part, ...more });

// full shows a key, a value or a header's value. Decoded JSON comes first, with the stored bytes below it.
function full(page, r, b, part, header) {
  if (b === null || b.size === 0) return brief(b);
  const plain = stored(page, r, b, part, header), d = b.decoded;
  if (b.undecoded) return h("div", {}, h("p", { class: "note undecoded" }, `Not decoded: ${b.undecoded}.`), plain);
  if (!d) return plain;
  const download = h("a", { download: "", href: valueAddress(page, r, part, { form: "json" }) }, d.cut ? "fetch all of the JSON" : "download the JSON");
  return h("div", { class: "decoded" }, h("pre", { tabindex: "0" }, d.cut ? `${d.json}…` : pretty(d.json)),
    h("p", { class: "note" }, `${schemaName(d)}; `, download), h("details", {}, h("summary", { class: "note" }, "Stored bytes"), plain));
}

// stored shows bytes as the broker sent them, with a link to the rest.
function stored(page, r, b, part, header) {
  if (part !== "value" && b.text !== undefined && b.text.length === b.size && b.size <= 120 && !b.text.includes("\n")) return h("span", { class: "inline" }, b.text);
  const shown = b.text === undefined ? dump(b.hex) : b.cut ? b.text : pretty(b.text);
  const download = h("a", { download: "", href: valueAddress(page, r, part, part === "header" ? { header } : {}) }, b.cut ? `fetch all ${bytes(b.size)}` : "download");
  const kind = b.text === undefined ? "not text, shown as hexadecimal" : shown === b.text ? "text" : "JSON, indented";
  return h("div", {}, h("pre", { tabindex: "0" }, shown), h("p", { class: "note" }, `${bytes(b.size)}, ${kind}${b.cut ? `; cut after ${bytes(b.text === undefined ? b.hex.length / 2 : new TextEncoder().encode(b.text).length)}` : ""}; `, download));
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
