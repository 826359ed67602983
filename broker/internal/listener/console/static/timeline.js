// The history of one key or header: its records, their state in each group, and what still waits.
import { h, say, keyed, counted, cut, moment, when } from "./dom.js";
import { shown as shownUpTo } from "./bytes.js";
import { heading, sections, pager, pagedTable } from "./live.js";
import { Lookup, open, origin, owns } from "./lookup.js";
import { cancelButton } from "./actions.js";
import { letterButtons } from "./letter-actions.js";
import { lettersOf } from "./dead-letters.js";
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
    field("topic", "Topic", "w4", { required: true, list: "topics" }), ...conditions,
    field("from", "Appended from, in UTC", "w4", { placeholder: "-2h or 2026-01-31 10:00" }), field("to", "Appended before, in UTC", "w4", { placeholder: "now" }),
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

const pageSize = 100; // records

const brief = (text) => cut(text, 200);
const shown = (b) => shownUpTo(b, 200);
const deliveries = (s) => (s.deliveries ? ` after delivery ${s.deliveries}` : "");
const moods = { not_yet: "none", passed_or_discarded: "none", unknown: "none", passed: "none", accepted: "none", filtered: "none", becoming_letter: "bad", dead_letter: "bad", discarded: "bad" };

function stateText(s) {
  switch (s.state) {
    case "locked": return `locked, delivery ${s.deliveries}`;
    case "backing_off": return `backing off${deliveries(s)}, due ${when(s.due)}`;
    case "retrying": return `retrying${deliveries(s)}`;
    case "behind_record": return "waiting for an earlier record of its key";
    case "behind_letter": return s.behind === undefined ? "waiting behind a dead letter" : `waiting behind the dead letter of offset ${s.behind}`;
    case "passed": return "passed, perhaps skipped"; // groups store only how far they have come
    case "accepted": return "accepted or skipped";
    case "filtered": return "does not match the current filter";
    case "becoming_letter": return "becoming a dead letter";
    case "redriven": return `redriven, ${s.retry && s.retry.state !== "not_yet" ? stateText(s.retry) : "waiting"}`;
    default: return s.state.replaceAll("_", " ");
  }
}

// queueRetries returns rows like those of copies for the records that a queue retries in their own topic.
function queueRetries(group, records) {
  return records.flatMap((r) => {
    const s = group.states.get(r.place), history = { partition: r.partition, offset: r.offset };
    const retried = s?.deliveries > (s?.state === "locked" ? 1 : 0) && s.state !== "becoming_letter";
    return retried ? [{ place: `${group.name} ${r.place}`, topic: group.retry_topic, value: r.value, history, state: s }] : [];
  });
}

const stateOfRetry = (group, c) => c.state ?? group?.states.get(c.place)?.retry;

function retryState(group, c) {
  const s = stateOfRetry(group, c);
  if (open(c)) return "in an open transaction";
  if (!s && !c.id) return "progress unknown";
  if (s && s.state !== "not_yet") return s.state === "passed" ? "done" : stateText(s);
  const due = c.due ?? Number(c.history.due);
  return due ? `waiting, due ${when(due)}` : "waiting";
}

function delayState(c) {
  if (c.kind === "invalid") return `undeliverable, in ${c.topic}`;
  return open(c) ? "in an open transaction" : c.id ? "pending" : `in the delay topic ${c.topic}`;
}

// splitAdvice is empty unless a key was found in several partitions.
function splitAdvice(records) {
  const partitions = (all) => [...new Set(all.map((r) => r.partition))].sort((a, b) => a - b);
  const split = [...Map.groupBy(records.filter((r) => r.key_hash), (r) => r.key_hash).values()].filter((all) => partitions(all).length > 1);
  if (!split.length) return "";
  const others = split.length > 1 ? ` The same goes for ${counted(split.length - 1, "other key")}.` : "";
  return `The key ${shown(split[0][0].key)} is in partitions ${brief(partitions(split[0]).join(", "))}, so its records may be processed out of order.${others} ` +
    "Producers may disagree: librdkafka's default partitioner differs from Java's and Teralog's, which partitioner=murmur2_random fixes. " +
    "Or partitions were added, across which native groups and strict queues keep the order.";
}

function indexAdvice(query) {
  const header = query.getAll("header").find((x) => x.includes("="));
  if (query.has("key")) return "The topic's keys are not indexed, so the brokers scan it. The setting index.keys=on avoids that.";
  if (header) return `This header is not indexed, so the brokers scan the topic. Adding ${header.split("=")[0]} to the setting index.headers avoids that.`;
  return "A header's name alone is never indexed, so the brokers scan the topic.";
}

function copyTables(groupOf, done) {
  const value = { title: "Value", wrap: true, text: (c) => shown(c.value) };
  const failure = [
    { title: "Group", wrap: true, text: (c) => groupOf(c)?.name ?? c.topic },
    { title: "Record", text: origin },
    { title: "Attempts", number: true, text: (c) => stateOfRetry(groupOf(c), c)?.deliveries ?? c.history.attempts ?? "–" },
    { title: "Reason", wrap: true, text: (c) => brief(c.history.reason || "–") }, value,
  ];
  const of = (...columns) => pagedTable(columns, (c) => `${c.place} ${groupOf(c)?.name}`, "None found.");
  return {
    retries: of(...failure, { title: "State", wrap: true, text: (c) => retryState(groupOf(c), c) }),
    letters: of(...failure, { title: "Set aside", wrap: true, text: (c) => (open(c) ? "in an open transaction" : when(c.stored_at)), link: (c) => lettersOf(c.topic, { offset: c.letter }) },
      { buttons: (c) => (groupOf(c) && !open(c) ? letterButtons(groupOf(c).name, { ...c, offset: c.letter }, done) : null) }),
    delays: of({ title: "Due", text: (c) => (c.id ? when(c.due) : "–") }, { title: "Key", wrap: true, text: (c) => shown(c.key) }, value,
      { title: "State", wrap: true, text: delayState, bad: (c) => c.kind === "invalid" }, { title: "Id", wrap: true, text: (c) => c.place },
      { buttons: (c) => (c.id && !open(c) ? cancelButton(c, done) : null) }),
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
  let found = new Lookup(query, draw);
  const again = () => (found.stop(), (found = new Lookup(query, draw)), draw());
  const status = h("span", { role: "status" }), bar = h("progress", { "aria-label": "Searched" });
  const stop = h("button", { type: "button", onclick: () => (found.stop(), draw()) }, "Stop");
  const gaps = h("ul", { class: "notice bad reasons", role: "alert" }), advice = h("p", { class: "notice fair" }, indexAdvice(query));
  const body = h("div", { class: "panel records" }), split = h("p", { class: "notice fair" }), pages = pager(pageSize, draw);
  const { retries, letters, delays } = copyTables((c) => found.groups.find((g) => owns(g, c)), again);
  const others = h("div", {}, sections({ Retries: retries, "Dead letters": letters, "Pending delays": delays }),
    h("p", { class: "summary" }, "Groups and topics that you may not see are left out. Handlers delete retries soon after they are done."));
  const padded = [...query.getAll("key"), ...query.getAll("header")].some((text) => /^\s|\s$|\s=|=\s|\*/.test(text));
  element.append(h("div", { class: "pager" }, bar, status, stop), gaps, advice, split, ...sections({ Records: { element: h("div", {}, body, pages.element) } }), others);

  function drawRecords(records) {
    keyed(body, records, (r) => r.place,
      (r) => h("div", { class: "entry" }, row({ topic, partition: -1 }, r), h("div", { class: "controls" })),
      (entry, r) => {
        markTransaction(entry.firstChild, r);
        const known = found.groups.filter((g) => g.states.has(r.place) || !found.running);
        keyed(entry.lastChild, known, (g) => g.name, (g) => h("a", { href: `#/groups/${encodeURIComponent(g.name)}` }), (pill, g) => {
          const s = g.states.get(r.place) ?? { state: "unknown" };
          pill.className = `pill ${moods[s.state] ?? "fair"}`;
          say(pill, `${g.name}: ${stateText(s)}`);
        });
      });
    const none = found.running ? "None so far." : `None found.${padded ? " Spaces and * are compared like any other character." : ""}`;
    if (!found.records.size) body.replaceChildren(h("p", { class: "none" }, none));
  }

  function draw() {
    const problems = [found.error, ...found.gaps].filter((p) => p);
    const outcome = problems.length ? "The timeline is incomplete" : "The search is complete";
    const period = (found.from ? ` from ${moment(found.from)}` : "") + (found.to ? ` before ${moment(found.to)}` : "");
    say(status, `${found.running ? `${found.status}, ${Math.floor(100 * found.progress)} %` : outcome}: ${counted(found.records.size, "record")}${period}.`);
    bar.value = found.progress;
    bar.hidden = stop.hidden = !found.running;
    gaps.hidden = !problems.length;
    advice.hidden = found.indexed;
    others.hidden = found.running || Boolean(found.error);
    keyed(gaps, problems, (p) => p, (p) => h("li", {}, p));
    const copies = [...found.copies.values()].sort((a, b) => (a.due ?? a.stored_at ?? a.append_time) - (b.due ?? b.stored_at ?? b.append_time));
    const of = (...kinds) => copies.filter((c) => kinds.includes(c.kind));
    const records = inAppendOrder(found.records.values());
    say(split, splitAdvice(records));
    split.hidden = !split.textContent;
    drawRecords(records.slice(pages.skip, pages.skip + pageSize));
    if (!found.running || !pages.skip) pages.draw(records.length); // a repeated search keeps its page
    retries.draw([...of("retry"), ...found.groups.flatMap((g) => queueRetries(g, records))]);
    letters.draw(of("dead-letter"));
    delays.draw(of("delay", "invalid"));
  }

  draw();
  return { element, end: () => found.stop() };
}
