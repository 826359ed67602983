// What all parts of the page use: elements, questions to the broker, and
// numbers as people read them. Whatever comes from the broker enters the page
// as text; nothing here, or anywhere, makes markup of it.

// h returns an element. Properties are attributes, except class, on* handlers
// and booleans; children are elements or text; null is left out.
export function h(tag, properties, ...children) {
  return fill(document.createElement(tag), properties, children);
}

// s is h for drawings.
export function s(tag, properties, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), properties, children);
}

function fill(element, properties, children) {
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat().filter((c) => c !== null && c !== undefined).map((c) => (typeof c === "string" ? visible(c) : c)));
  return element;
}

// Control characters other than white space, and those that override the direction of text.
const unseen = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

// visible spells out characters with which a name could pass for another, or reverse the text around it.
export const visible = (text) => text.replace(unseen, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);

// say sets a text only if it changes, so that a selection in it stays.
export function say(element, text) {
  const shown = visible(String(text));
  if (element.textContent !== shown) element.textContent = shown;
}

// keyed makes the children of a container those of items, in this order. An
// element stays as long as its item's key does, so focus, selections and what
// was opened stay, too.
export function keyed(container, items, key, make, update) {
  const old = new Map([...container.children].map((c) => [c.dataset.key, c]));
  let at = container.firstElementChild;
  for (const item of items) {
    const k = String(key(item));
    let element = old.get(k);
    if (!element) {
      element = make(item);
      element.dataset.key = k;
    }
    old.delete(k);
    update?.(element, item);
    if (element === at) at = at.nextElementSibling;
    else container.insertBefore(element, at);
  }
  for (const gone of old.values()) gone.remove();
}

// A Refusal is an answer of the broker that is no success.
export class Refusal extends Error {
  constructor(status, code, message, body) {
    super(message);
    this.status = status;
    this.code = code;
    this.body = body;
  }
}

const readTimeout = 10_000, actionTimeout = 35_000; // ms

// link adds those parameters to an address that are not empty.
export function link(address, parameters) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => (value ?? "") !== "")));
  return query ? `${address}?${query}` : address;
}

// ask returns what the broker answers to an address with parameters, of which
// empty ones are left out. Its error is a Refusal, or says that there was no
// answer. With a payload it posts that as JSON.
export async function ask(address, parameters = {}, payload) {
  const given = new AbortController();
  const up = setTimeout(() => given.abort(), payload ? actionTimeout : readTimeout);
  const post = payload && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(payload) };
  let response, body;
  try {
    // A relative URL would inherit a user and password from the page's, which fetch refuses.
    response = await fetch(location.origin + link(address, parameters), { signal: given.signal, cache: "no-store", ...post });
    if (response.headers.get("Content-Type") === "application/octet-stream") return new Uint8Array(await response.arrayBuffer());
    body = await response.text();
  } catch {
    throw new Error("The broker did not respond.");
  } finally {
    clearTimeout(up);
  }
  if (!response.headers.get("Content-Type")?.startsWith("application/json")) throw new Refusal(response.status, "", body.trim()); // while it starts
  const answer = JSON.parse(body);
  if (!response.ok) throw new Refusal(response.status, answer.error?.code ?? "", answer.error?.message ?? response.statusText, answer);
  return answer;
}

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

export const count = (n) => whole.format(n);

// ungrouped undoes count, so that a shown offset can be pasted. Other text stays.
export const ungrouped = (text) => text.trim().replace(/^\d{1,3}(,\d{3})+$/, (digits) => digits.replaceAll(",", ""));

export const cut = (text, most = 120) => (text.length > most ? `${text.slice(0, most)}…` : text);

export const counted = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

// short writes a number with three digits that matter.
function short(v) {
  const a = Math.abs(v);
  return v === 0 ? "0" : a >= 100 ? v.toFixed(0) : a >= 10 ? v.toFixed(1) : v.toFixed(2);
}

function scaled(v, units, base) {
  let i = 0;
  while (i < units.length - 1 && Math.abs(v) >= base * 0.9995) {
    v /= base;
    i++;
  }
  return { v, unit: units[i], i };
}

export function bytes(n) {
  const { v, unit, i } = scaled(n, ["B", "kB", "MB", "GB", "TB", "PB"], 1000);
  return `${i === 0 ? whole.format(v) : short(v)} ${unit}`;
}

export const byteRate = (n) => `${bytes(n)}/s`;

// amount writes a count or a rate of counts in at most five characters.
export function amount(n) {
  const { v, unit, i } = scaled(n, ["", "k", "M", "G"], 1000);
  return i === 0 ? (Number.isInteger(v) || v >= 100 ? whole.format(v) : v.toFixed(v < 1 ? 2 : v < 10 ? 1 : 0)) : short(v) + unit;
}

// duration writes seconds.
export function duration(seconds) {
  if (seconds === 0) return "0 ms";
  if (seconds < 1e-3) return `${short(seconds * 1e6)} µs`;
  if (seconds < 1) return `${short(seconds * 1e3)} ms`;
  if (seconds < 120) return `${short(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} d`;
}

// moment writes a time in UTC, in a form that every field for a time takes.
export function moment(ms) {
  const t = new Date(ms);
  return Number.isNaN(t.getTime()) ? String(ms) : t.toISOString().replace("T", " ").replace("Z", " UTC");
}

// ago says how long before now a time was.
export function ago(ms, now) {
  if (!ms) return "never";
  const s = (now - ms) / 1000;
  return s < -2 ? `in ${duration(-s)}` : s < 2 ? "just now" : s < 120 ? `${Math.round(s)} s ago` : `${duration(s)} ago`;
}

export const when = (ms) => `${moment(ms)} (${ago(ms, Date.now())})`;
