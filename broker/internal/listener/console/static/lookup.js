// Collects what the cluster holds for one key or header, a response at a time.
import { ask, count } from "./dom.js";
import { undecided } from "./filter.js";

const most = 1000; // matches from one topic
const skew = 5000; // ms that the brokers' clocks may differ by
const pause = 1000; // ms after a refusal that passes
const statesAtOnce = 100;

export const origin = (c) => `${c.history.partition}/${c.history.offset}`;
export const open = (c) => c.staged || c.transaction === "uncommitted";
export const owns = (group, c) => c.topic === group.retry_topic || c.topic === group.dead_letter_topic;
const storedRetry = (c) => c.kind === "retry" && !c.id;

// questions returns, by place, what /api/lookup/states needs to know of the records and of a group's stored retries.
function questions(records, copies, incomplete) {
  const question = (r, previous, retry, letter, flags) => [r.place, [r.partition, r.offset, r.key_hash ?? 0, r.append_time ?? 0, previous, retry, letter, flags || "-"].join(".")];
  const byOrigin = Map.groupBy(copies, origin), latest = new Map();
  return [...records].sort((a, b) => a.offset - b.offset).map((r) => {
    const own = byOrigin.get(r.place) ?? [], key = `${r.partition}/${r.key_hash}`, previous = latest.get(key) ?? -1;
    const flags = { d: own.some((c) => c.id), a: r.transaction === "aborted", u: incomplete || r.transaction === "unknown" };
    const last = (matches) => Math.max(-1, ...own.filter(matches).map((c) => c.offset));
    if (!flags.a) latest.set(key, r.offset);
    return question(r, previous, last(storedRetry), last((c) => c.kind === "dead-letter"), Object.keys(flags).filter((f) => flags[f]).join(""));
  }).concat(copies.filter(storedRetry).map((c) => question(c, -1, c.offset, -1))); // of these responses only "retry" counts
}

// A Lookup calls changed whenever it has news, until it ends or is stopped.
export class Lookup {
  records = new Map();
  copies = new Map(); // retries, dead letters and delayed records, each with its topic and kind
  groups = []; // each with its states by place
  gaps = new Set(); // why something may be missing
  indexed = true;
  keyTopic = [];
  status = "";
  progress = 0;
  running = true;
  error = "";

  constructor(query, changed) {
    const only = (...names) => [...query].filter(([name]) => names.includes(name));
    Object.assign(this, { topic: query.get("topic"), filter: only("key", "header", "encoding"), window: only("from", "to"), changed });
    this.run().catch((e) => (this.error = e.message)).finally(() => ((this.running = false), changed()));
  }

  stop() {
    if (this.running) this.gaps.add("The search was stopped.");
    this.running = false;
  }

  // run follows the way that records travel, so that one which moves on meanwhile is met later.
  async run() {
    const began = await this.findRecords(this.window);
    let related = [];
    await this.optional("Related topics", () => this.pages("related topics", "/related", [["topic", this.topic]], (page) => void (related = page.topics)));
    const each = async (kind, ...routes) => {
      for (const t of related.filter((t) => t.kind === kind)) for (const route of routes) await this.findCopies(t.name, kind, route);
    };
    await each("delay", "");
    await each("invalid", "");
    await this.findCopies(this.topic, "delay", "/delays");
    if (!this.window.some(([name]) => name === "to") && this.records.size < most) await this.findRecords([["from", began]]);
    await each("retry", "/delays", "");
    await each("dead-letter", "");
    const incomplete = this.gaps.size > 0;
    await this.optional("Groups", () => this.findGroups());
    for (const g of this.groups) await this.optional(`The progress of ${g.name}`, () => this.findStates(g, incomplete));
  }

  optional(what, find) {
    return find().catch((e) => this.gaps.add(`${what} could not be searched: ${e.message}`));
  }

  // findRecords returns the time from which a later call finds what this one has not.
  async findRecords(window) {
    let began;
    await this.matches(this.topic, "", [...window, ["clock", "append"], ["isolation", "read_uncommitted"]], (page) => {
      if (window === this.window) Object.assign(this, { from: page.from, to: page.to }); // as the broker has understood them
      began ??= Math.max(page.now - skew, page.from ?? 0);
      this.indexed = page.indexed;
      // Retries, dead letters and delays have the keys of this topic.
      if (page.framed) this.keyTopic = [["key-topic", this.topic]];
      for (const r of page.records) {
        const place = `${r.partition}/${r.offset}`;
        this.records.set(place, { ...r, place });
      }
    });
    return began;
  }

  // findCopies reads beyond open transactions, which would otherwise hide later records.
  findCopies(topic, kind, route) {
    const ours = (r) => r.transaction !== "aborted" && (kind === "delay" || kind === "invalid" || r.history?.topic === this.topic);
    return this.optional(route ? `The delays of ${topic}` : topic, () => this.matches(topic, route, route ? [] : [["isolation", "read_uncommitted"]], (page) => {
      for (const r of page.records.filter(ours)) {
        const place = r.id ?? `${topic}/${r.partition}@${r.letter ?? r.offset}`;
        this.copies.set(place, { ...r, topic, kind, place });
      }
    }));
  }

  findGroups() {
    const partitions = new Set([...this.records.values(), ...this.copies.values()].map((r) => r.partition));
    return this.pages("groups", "/related", [["topic", this.topic], ...[...partitions].map((p) => ["partition", p])], (page) => {
      this.groups.push(...page.groups.map((g) => ({ ...g, states: new Map() })));
      if (page.incomplete) this.gaps.add("A coordinator did not respond, so groups may be missing.");
    });
  }

  async findStates(group, incomplete) {
    const copies = [...this.copies.values()].filter((c) => owns(group, c) && c.history && !open(c));
    const left = questions(this.records.values(), copies, incomplete).sort(([, a], [, b]) => parseInt(a) - parseInt(b)); // few partitions in each request
    while (left.length) {
      const asked = left.splice(0, statesAtOnce), parameters = [["topic", this.topic], ["group", group.name], ...asked.map(([, text]) => ["record", text])];
      await this.pages(`the progress of ${group.name}`, "/states", parameters, (page) => page.states.forEach((s, i) => group.states.set(asked[i][0], s)));
    }
  }

  matches(topic, route, parameters, take) {
    const what = route ? `the delays of ${topic}` : topic;
    let found = 0;
    return this.pages(what, route, [["topic", topic], ...this.filter, ...this.keyTopic, ...parameters, ...(route ? [] : [["form", "preview"]])], (page) => {
      take(page);
      if (page.keys_unknown) this.gaps.add(`Avro keys were not searched for: ${page.keys_unknown}`);
      if (page.undecoded) this.gaps.add(undecided(page.undecoded));
      for (const d of page.damaged) this.gaps.add(`Offsets ${d.from} to ${d.to - 1} in partition ${d.partition} of ${what} cannot be read: ${d.why}`);
      for (const o of page.offline) this.gaps.add(`${o.topic}/${o.partition} was not searched: ${o.why}`);
      found += page.records.length;
      const enough = found >= most && Boolean(page.resume);
      if (enough) this.gaps.add(`The search of ${what} ended after ${count(found)} matches. Narrow it, or use teralog consume.`);
      return enough;
    });
  }

  // pages follows a route's resume until take returns true.
  async pages(what, route, parameters, take) {
    const query = new URLSearchParams(parameters);
    this.progress = 0;
    this.status = `Searching ${what}`;
    while (this.running) {
      const page = await ask(`/api/lookup${route}?${query}`).catch((e) => {
        if (e.code !== "BUSY" && e.code !== "QUOTA") throw e;
        this.status = `Searching ${what} (waiting: ${e.message})`;
        this.changed();
        return new Promise((done) => setTimeout(done, pause));
      });
      if (!page) continue;
      const enough = take(page);
      this.status = `Searching ${what}`;
      this.progress = page.progress ?? 0;
      this.changed();
      if (enough || !page.resume) return;
      query.set("resume", page.resume);
    }
  }
}
