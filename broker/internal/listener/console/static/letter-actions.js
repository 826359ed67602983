// The actions on dead letters. A letter is {topic, offset, key, history}, with the offset that it had at first.
import { h, ask, counted, visible } from "./dom.js";
import { shown, toHex } from "./bytes.js";
import { actionButton } from "./dialog.js";

export const origin = ({ history: o }) => (o.topic ? `${o.topic}/${o.partition}@${o.offset}` : "an unknown topic");

const named = (letter) => `the letter with the key ${shown(letter.key)}, from ${origin(letter)}`;
const idle = (r) => !r.moved;
const noLimit = 2 ** 31 - 1;

const redrive = (what, body) => ({
  title: `Redrive ${what}`, verb: "Redrive", path: "/api/dead-letters/redrive", idle,
  fields: [{ name: "again", label: "Ignore the limit of three redrives for a letter", type: "checkbox" }],
  request: (v) => ({ body: { ...body, max_redrives: v.again && noLimit } }),
  outcome: (r) => `Handed ${counted(r.moved, r.edited ? "corrected letter" : "letter")} back to the group.`,
});

const discard = (what, body) => ({
  title: `Discard ${what}`, verb: "Discard", path: "/api/dead-letters/discard", danger: true, idle,
  request: () => ({ body }), outcome: (r) => `Discarded ${counted(r.moved, "letter")}.`,
});

// editable returns bytes as a text that a field holds unchanged, or null. A field would drop carriage returns.
function editable(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return text === visible(text) && !text.includes("\r") ? text : null;
  } catch {
    return null;
  }
}

function base64OfHex(text) {
  const digits = text.replace(/\s/g, "");
  if (!/^[0-9a-f]*$/i.test(digits) || digits.length % 2) throw new Error("Write two hexadecimal digits for each byte.");
  return btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16))));
}

// edit starts from the whole value, since a list has only its beginning.
async function edit(letter, body) {
  const bytes = await ask("/api/value", { topic: letter.topic, letter: letter.offset });
  const text = editable(bytes), old = text ?? toHex(bytes, " "), plain = redrive(named(letter), body);
  let typed;
  return {
    ...plain, title: `Edit and redrive ${named(letter)}`,
    fields: [{ name: "value", label: text === null ? "Value in hexadecimal, since a text field cannot hold its bytes" : "Value", rows: 8, value: old }, ...plain.fields],
    request(v) {
      if (v.value === old) throw new Error("The value is unchanged.");
      typed = v.value;
      return { body: { ...plain.request(v).body, value: text === null ? { base64: base64OfHex(typed) } : typed } };
    },
    details: () => h("div", {}, h("h3", {}, "Old value"), h("pre", { tabindex: "0" }, old), h("h3", {}, "New value"), h("pre", { tabindex: "0" }, typed)),
  };
}

export function letterButtons(group, letter, done) {
  const body = { group, offsets: [letter.offset] };
  return [
    actionButton("Redrive", () => redrive(named(letter), body), done),
    actionButton("Edit", () => edit(letter, body), done),
    actionButton("Discard", () => discard(named(letter), body), done),
  ];
}

// queueButtons act on all letters that match a filter, which may be empty.
export function queueButtons(group, filter, done) {
  const what = filter ? `the letters that match ${filter}` : "all dead letters", suffix = filter ? "all that match" : "all";
  const body = { group, filter: filter ? [filter] : undefined };
  return [actionButton(`Redrive ${suffix}`, () => redrive(what, body), done), actionButton(`Discard ${suffix}`, () => discard(what, body), done)];
}
