// The actions, as dialog.js takes them.
import { count, counted, moment, ungrouped } from "./dom.js";
import { shown } from "./bytes.js";
import { actionButton } from "./dialog.js";
import { pagedTable } from "./live.js";

const whole = (name, label, min, placeholder) => ({ name, label, type: "number", min, step: 1, placeholder, narrow: true });
const number = (text) => (text === "" ? undefined : Number(text));

// pairs reads lines of name=value.
function pairs(text, what) {
  return text.split(/\r?\n/).filter((line) => line.trim()).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`${what}: expected name=value, found "${line}".`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}

function listed(rows, columns) {
  const t = pagedTable(columns, JSON.stringify);
  t.draw(rows);
  return rows.length ? t.element : null;
}

export const produce = (topic) => ({
  title: "Produce a record", verb: "Produce", path: "/api/records",
  fields: [
    { name: "topic", label: "Topic", value: topic, list: "topics", required: true },
    { name: "key", label: "Key", placeholder: "null", autofocus: Boolean(topic) },
    { name: "value", label: "Value", rows: 4 },
    { name: "tombstone", label: "Null value (a tombstone)", type: "checkbox" },
    { name: "headers", label: "Headers, one name=value on each line", rows: 2 },
    whole("partition", "Partition", 0, "by key"),
    { name: "delay", label: "Delay", placeholder: "such as 10m", narrow: true },
    { name: "expected_offset", label: "Expected offset", placeholder: "any", inputmode: "numeric", narrow: true },
  ],
  request({ topic, key, value, tombstone, headers, ...options }) {
    if (tombstone && value) throw new Error("A tombstone has no value.");
    return { parameters: { topic: topic.trim(), ...options, expected_offset: ungrouped(options.expected_offset) }, body: { key: key || null, value: tombstone ? null : value, headers: pairs(headers, "Headers") } };
  },
  outcome: ({ topic, records: [r] }) => (r.delay_id ? `Scheduled for ${topic}/${r.partition} at ${moment(r.due)}.` : `Appended to ${topic}/${r.partition} at offset ${r.offset}.`),
});

const settings = { name: "settings", label: "Settings, one name=value on each line", rows: 3, placeholder: "retention.age=3d" };
const unset = { name: "unset", label: "Settings that return to their defaults", placeholder: "names, separated by commas" };
const names = (text) => text.split(/[\s,]+/).filter((name) => name);
const topicBody = (topic, v) => ({ topic, partitions: number(v.partitions), replicas: number(v.replicas), settings: Object.fromEntries(pairs(v.settings, "Settings")) });
const changes = (r) => listed(r.changes, [
  { title: "Setting", text: (c) => c.name },
  { title: "From", wrap: true, text: (c) => c.from ?? "the default" },
  { title: "To", wrap: true, text: (c) => c.to },
]);

export const createTopic = () => ({
  title: "Create a topic", verb: "Create", path: "/api/topics",
  fields: [{ name: "topic", label: "Name", required: true }, whole("partitions", "Partitions", 1, "1"), whole("replicas", "Replicas", 1, "default"), settings],
  request: (v) => ({ body: topicBody(v.topic.trim(), v) }),
  details: changes, outcome: (r) => `Created ${r.topic}.`,
});

export const alterTopic = (topic) => ({
  title: `Alter ${topic}`, verb: "Alter", path: "/api/topics/alter",
  fields: [settings, unset, whole("partitions", "Partitions in total", 1, "unchanged"), whole("replicas", "Replicas", 1, "unchanged")],
  request: (v) => ({ body: { ...topicBody(topic, v), unset: names(v.unset) } }),
  details: changes, outcome: (r) => `Made ${counted(r.changes.length, "change")}.`,
});

export const alterGroup = (group) => ({
  title: `Alter ${group}`, verb: "Alter", path: "/api/group/alter",
  fields: [{ ...settings, placeholder: "share.order=key" }, unset],
  request: (v) => ({ body: { group, settings: Object.fromEntries(pairs(v.settings, "Settings")), unset: names(v.unset) } }),
  details: changes, outcome: (r) => `Made ${counted(r.changes.length, "change")}.`,
});

const effect = ({ from, to }) => (from < 0 ? "sets the start" : to < from ? `repeats ${count(from - to)}` : to > from ? `skips ${count(to - from)}` : "none");

export const seek = (group) => ({
  title: `Move the offsets of ${group}`, verb: "Move", path: "/api/group/seek", danger: true,
  fields: [
    { name: "to", label: "To (a time is in UTC)", required: true, placeholder: "start, end, an offset, -15m or 2026-01-31 10:00" },
    { name: "topic", label: "Topic", list: "topics", placeholder: "all of the group's" },
    whole("partition", "Partition", 0, "all"),
  ],
  request: (v) => ({ body: { group, to: ungrouped(v.to), topic: v.topic.trim(), partition: number(v.partition) } }),
  details: (r) => listed(r.moves, [
    { title: "Partition", wrap: true, text: (m) => `${m.topic}/${m.partition}` },
    { title: "From", number: true, text: (m) => (m.from < 0 ? "–" : count(m.from)) },
    { title: "To", number: true, text: (m) => count(m.to) },
    { title: "Effect", text: effect },
  ]),
  outcome: (r) => `Moved ${counted(r.moves.length, "offset")}.`,
});

// cancelButton takes a delayed record. Its key is undefined if it is null or hidden.
export const cancelButton = ({ id, key }, done) => actionButton("Cancel", () => ({
  title: key ? `Cancel the delayed record with the key ${shown(key)}` : "Cancel a delayed record", verb: "Cancel the record", path: "/api/delays/cancel", danger: true,
  request: () => ({ body: { id } }), outcome: () => "The record is cancelled.",
}), done);

export const cancelDelays = (topic, filter) => ({
  title: `Cancel the delayed records that match ${filter}`, verb: "Cancel the records", path: "/api/delays/cancel", danger: true,
  request: () => ({ body: { topic, filter: [filter] } }), idle: (r) => !r.matched, outcome: (r) => `Cancelled ${count(r.cancelled)} of ${counted(r.matched, "record")}.`,
});
