// Keys and values in one line of a table.

// textOf returns decoded JSON, text or hexadecimal. A decoded string loses its quotes.
export function textOf(b) {
  const json = b.decoded?.json;
  if (json === undefined) return b.text ?? `0x${b.hex}`;
  return json.startsWith('"') && !b.decoded.cut ? JSON.parse(json) : json;
}

export const toHex = (bytes, between = "") => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join(between);

const formats = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

export const schemaName = ({ schema: s }) => `${formats[s.type]}${s.name ? ` ${s.name}` : ""}, schema ${s.id}`;

// shown returns at most so many characters of b, and then its schema or why it is not decoded.
export function shown(b, most = 120) {
  if (b === null) return "(null)";
  if (b.size === 0) return "(empty)";
  const text = textOf(b), cut = text.length > most || b.decoded?.cut;
  const note = b.undecoded ? ` (not decoded: ${b.undecoded})` : b.decoded && /^[{[]/.test(b.decoded.json) ? ` (${schemaName(b.decoded)})` : "";
  return `${text.slice(0, most)}${cut ? "…" : ""}${note}`;
}
