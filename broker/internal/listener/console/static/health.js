// The cluster's findings, as `teralog cluster health` prints them.
import { h, ask, keyed } from "./dom.js";

const every = 2000; // ms between a response and the next request

// findings is null before the first response.
export let findings = null;

export const problems = () => (findings ?? []).filter((f) => f.severity === "problem").length;

// watchHealth has its own loop, because a check waits for unresponsive brokers.
export async function watchHealth() {
  try {
    ({ findings } = await ask("/api/health"));
  } catch (error) {
    findings = [{ kind: "not_checked", severity: "problem", node: -1, cause: error.message, command: "teralog cluster health" }];
  }
  setTimeout(watchHealth, every);
}

// withCommands sets the commands that a text has in backquotes as code.
const withCommands = (text) => text.split(/ ?`(teralog [^`]*)`/).map((part, i) => (i % 2 ? h("code", {}, part) : part));

// showFindings fills a list with the findings of one severity.
export function showFindings(list, severity) {
  const shown = (findings ?? []).filter((f) => f.severity === severity);
  list.hidden = shown.length === 0;
  keyed(list, shown, (f) => JSON.stringify(f), (f) =>
    h("li", { title: f.kind }, withCommands(f.node < 0 ? f.cause : `node ${f.node}: ${f.cause}`), f.command ? h("code", {}, f.command) : null));
}
