// The history of one key or header: its records, who has passed them, and what still waits.
import { h, say, keyed, ago, counted, moment } from "./dom.js";
import { heading, sections, table } from "./live.js";
import { Lookup } from "./lookup.js";
import { markTransaction, row } from "./records.js";

// timelineForm leads to a timeline. The short form has only the key and the header.
export function timelineForm(query, short) {
  const field = (name, label, width, properties, value = query.get(name)) =>
    h("label", { class: width }, h("span", {}, label), h("input", { name, value, autocomplete: "off", spellcheck: "false", ...properties }));
  const emptyKey = query.get("key") === "", headers = query.has("header") ? query.getAll("header") : [""];
  const conditions = [
    field("key", "Key", short ? "w5" : "w4", { placeholder: emptyKey ? "the empty key" : "the whole key" }),
    ...headers.map((value) => field("header", "Header", short ? "w5" : "w4", { placeholder: "NAME=VALUE" }, value)),
  ];
  const fields = short ? [h("input", { type: "hidden", name: "topic", value: query.get("topic") }), ...conditions] : [
    field("topic", "Topic", "w4", { required: true }), ...conditions,
    field("from", "Appended from", "w4", { placeholder: "-2h or 2026-01-31T10:00:00Z" }), field("to", "Appended before", "w4", { placeholder: "now" }),
    h("label", { class: "w2" }, h("span", {}, "Key and value are"),
      h("select", { name: "encoding" }, ["", "hex", "base64"].map((value) => h("option", { value, selected: query.get("encoding") === value }, value || "text")))),
  ];
  function go(event) {
    event.preventDefault();
    const typed = [...new FormData(event.target)].map(([name, value]) => [name, name === "key" || name === "header" ? value : value.trim()]);
    const next = `#/timeline?${new URLSearchParams(typed.filter(([name, value]) => value !== "" || (name === "key" && emptyKey)))}`;
    if (next === location.hash) dispatchEvent(new Event("hashchange"));
    else location.hash = next;
  }
  return h("form", { class: "panel search", onsubmit: go }, fields, h("button", { type: "submit", class: "first w2" }, "Show timeline"));
}

// inAppendOrder merges the partitions. Each keeps its order, also if a clock was set back.
function inAppendOrder(records) {
  const latest = new Map();
  const ranked = [...records].sort((a, b) => a.partition - b.partition || a.offset - b.offset).map((r) => {
    latest.set(r.partition, Math.max(latest.get(r.partition) ?? 0, r.append_time ?? 0));
    return [latest.get(r.partition), r];
  });
  return ranked.sort((a, b) => a[0] - b[0]).map(([, r]) => r);
}

const brief = (text) => (text.length > 200 ? `${text.slice(0, 200)}…` : text);
const shown = (b) => (b === null ? "(null)" : b.size === 0 ? "(empty)" : brief(b.text ?? `0x${b.hex}`));
const when = (ms) => `${moment(ms)} (${ago(ms, Date.now())})`;
const origin = (c) => `${c.history.partition}/${c.history.offset}`;
const open = (c) => c.staged || c.transaction === "uncommitted";
const owns = (group, c) => c.topic === group.retry_topic || c.topic === group.dead_letter_topic;
const retried = (group, c) => !c.id && group.retry_offsets[c.partition] > c.offset;

function retryState(group, c) {
  if (open(c)) return "in an open transaction";
  if (!group && !c.id) return "progress unknown";
  if (retried(group, c)) return "done";
  const due = c.due ?? Number(c.history.due);
  return due ? `waiting, due ${when(due)}` : "waiting";
}

function delayState(c) {
  if (c.kind === "invalid") return `undeliverable, in ${c.topic}`;
  return open(c) ? "in an open transaction" : c.id ? "pending" : `in the delay topic ${c.topic}`;
}

// standing says what a group has made of a record. Its offset passes a record that has failed, too.
function standing(group, r, failures) {
  const own = failures.filter((c) => owns(group, c) && !open(c));
  if (own.some((c) => c.kind === "dead-letter")) return ["dead letter", "bad"];
  if (own.some((c) => !retried(group, c))) return ["retrying", "fair"];
  return group.offsets[r.partition] > r.offset ? ["passed", "good"] : ["not yet", "none"];
}

function indexAdvice(query) {
  const header = query.getAll("header").find((x) => x.includes("="));
  if (query.has("key")) return "The topic's keys are not indexed, so the brokers scan it. The setting index.keys=on avoids that.";
  if (header) return `This header is not indexed, so the brokers scan the topic. Adding ${header.split("=")[0]} to the setting index.headers avoids that.`;
  return "A header's name alone is never indexed, so the brokers scan the topic.";
}

function copyTables(groupOf) {
  const value = { title: "Value", wrap: true, text: (c) => shown(c.value) };
  const failure = [
    { title: "Group", wrap: true, text: (c) => groupOf(c)?.name ?? c.topic },
    { title: "Record", text: origin },
    { title: "Attempts", number: true, text: (c) => c.history.attempts ?? "–" },
    { title: "Reason", wrap: true, text: (c) => brief(c.history.reason || "–") }, value,
  ];
  const of = (...columns) => table(columns, (c) => c.place, "None found.");
  return {
    retries: of(...failure, { title: "State", wrap: true, text: (c) => retryState(groupOf(c), c) }),
    letters: of(...failure, { title: "Set aside", text: (c) => (open(c) ? "in an open transaction" : when(c.append_time)),
      link: (c) => `#/dead-letters/${encodeURIComponent(c.topic)}?offset=${c.offset}` }),
    delays: of({ title: "Due", text: (c) => (c.id ? when(c.due) : "–") }, { title: "Key", wrap: true, text: (c) => shown(c.key) }, value,
      { title: "State", wrap: true, text: delayState, bad: (c) => c.kind === "invalid" }, { title: "Id", text: (c) => c.place }),
  };
}

export function timeline(query) {
  const topic = query.get("topic");
  const element = h("div", { class: "timeline" },
    heading(topic ? ["Timeline in ", h("a", { href: `#/topics/${encodeURIComponent(topic)}` }, topic)] : "Timeline"), timelineForm(query));
  if (!topic || !(query.has("key") || query.has("header"))) {
    element.append(h("p", { class: "summary" }, "Give a topic, and a key or a header."));
    return { element };
  }
  const found = new Lookup(query, draw);
  const status = h("span", { role: "status" }), bar = h("progress", { "aria-label": "Searched" });
  const stop = h("button", { type: "button", onclick: () => (found.stop(), draw()) }, "Stop");
  const gaps = h("ul", { class: "notice bad reasons", role: "alert" }), advice = h("p", { class: "notice fair" }, indexAdvice(query));
  const body = h("div", { class: "panel records" });
  const { retries, letters, delays } = copyTables((c) => found.groups.find((g) => owns(g, c)));
  const others = h("div", {}, sections({ Retries: retries, "Dead letters": letters, "Pending delays": delays }),
    h("p", { class: "summary" }, "Groups and topics that you may not see are left out. Handlers delete retries soon after they are done."));
  const padded = [...query.getAll("key"), ...query.getAll("header")].some((text) => /^\s|\s$|\s=|=\s|\*/.test(text));
  element.append(h("div", { class: "pager" }, bar, status, stop), gaps, advice, ...sections({ Records: { element: body } }), others);

  function drawRecords(failures) {
    const byOrigin = Map.groupBy(failures, origin), place = (r) => `${r.partition}/${r.offset}`;
    keyed(body, inAppendOrder(found.records.values()), place,
      (r) => h("div", { class: "entry" }, row({ topic, partition: -1 }, r), h("div", { class: "controls" })),
      (entry, r) => {
        markTransaction(entry.firstChild, r);
        keyed(entry.lastChild, found.groups, (g) => g.name, (g) => {
          const [text, mood] = standing(g, r, byOrigin.get(place(r)) ?? []);
          return h("a", { class: `pill ${mood}`, href: `#/groups/${encodeURIComponent(g.name)}` }, `${g.name}: ${text}`);
        });
      });
    const none = found.running ? "None so far." : `None found.${padded ? " Spaces and * are compared like any other character." : ""}`;
    if (!found.records.size) body.replaceChildren(h("p", { class: "none" }, none));
  }

  function draw() {
    const problems = [found.error, ...found.gaps].filter((p) => p);
    const outcome = problems.length ? "The timeline is incomplete" : "The search is complete";
    say(status, `${found.running ? `${found.status}, ${Math.floor(100 * found.progress)} %` : outcome}: ${counted(found.records.size, "record")}.`);
    bar.value = found.progress;
    bar.hidden = stop.hidden = !found.running;
    gaps.hidden = !problems.length;
    advice.hidden = found.indexed;
    others.hidden = found.running || Boolean(found.error);
    keyed(gaps, problems, (p) => p, (p) => h("li", {}, p));
    const copies = [...found.copies.values()].sort((a, b) => (a.due ?? a.append_time) - (b.due ?? b.append_time));
    const of = (...kinds) => copies.filter((c) => kinds.includes(c.kind));
    drawRecords(of("retry", "dead-letter"));
    retries.draw(of("retry"));
    letters.draw(of("dead-letter"));
    delays.draw(of("delay", "invalid"));
  }

  draw();
  return { element, end: () => found.stop() };
}
