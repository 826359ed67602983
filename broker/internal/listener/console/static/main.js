// The page as a whole: which part is shown, whether the broker answers, and the
// overview, which is asked for every second whatever is shown. A user who may not
// describe the cluster gets the session instead, and the pages of its own topics.
import { h, ask, say, keyed, visible, moment, Refusal } from "./dom.js";
import { problems, watchHealth } from "./health.js";
import { watchBrokers } from "./brokers.js";
import { setActionsOff } from "./dialog.js";
import { overview } from "./overview.js";
import { topics, partitions } from "./topics.js";
import { records } from "./records.js";
import { timeline } from "./timeline.js";

const every = 1000; // ms between two questions

const main = document.getElementById("main");
const away = document.getElementById("away");
const standing = document.getElementById("standing");
const logout = document.getElementById("logout");

let whole = null; // whether the user may describe the cluster; null before the first response
let newest = null; // overview or session
let shown = null; // the part shown: {element, tick?, end?}
let lost = 0; // when the broker stopped answering, 0: it answers
let answered = 0; // when it did last

// The address behind # says what is shown: a part, and its parameters.
function place() {
  const [path, query] = location.hash.replace(/^#/, "").split(/\?(.*)/);
  const [, part = "", name = ""] = path.split("/");
  return { part, name: decoded(name), query: new URLSearchParams(query ?? "") };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // nobody has a topic of that name
  }
}

// pages maps a part of the address to a function (name, query) that returns
// {element, tick?, end?}. A feature's page is the default export of its module.
const pages = new Map([
  ["overview", () => overview()],
  ["topics", (name, query) => (name ? partitions(name, query) : topics(query))],
  ["records", (_, query) => records(query)],
  ["timeline", (_, query) => timeline(query)],
]);

async function addPages(names) {
  for (const part of names.filter((n) => !pages.has(n))) {
    pages.set(part, (await import(`./${part}.js`)).default);
    document.querySelector("nav").append(h("a", { href: `#/${part}`, "data-part": part }, part[0].toUpperCase() + part.slice(1).replaceAll("-", " ")));
    if (place().part === part) show();
  }
}

function show() {
  if (whole === null) return;
  const { part, name, query } = place();
  shown?.end?.();
  document.querySelector("dialog")?.close();
  const known = pages.has(part) ? part : whole ? "overview" : "topics";
  shown = pages.get(known)(name, query);
  main.replaceChildren(shown.element);
  for (const a of document.querySelectorAll("nav a")) {
    if (a.dataset.part === known) a.setAttribute("aria-current", "page");
    else a.removeAttribute("aria-current");
  }
  document.title = `Teralog · ${visible(name || known)}`;
  if (newest) shown.tick?.(newest);
}

// begin opens the pages that the user's rights allow.
function begin(session) {
  whole = session.overview;
  if (whole) {
    watchHealth();
    watchBrokers();
  } else {
    pages.delete("overview");
    document.querySelector("nav [data-part=overview]").remove();
    document.getElementById("endpoints").remove();
  }
  show();
}

function state(o) {
  if (!whole) return ["connected", "good"];
  if (!o.ready) return ["not ready", "bad"];
  if (problems()) return ["cluster unhealthy", "bad"];
  return o.reasons.length ? ["ready, with warnings", "fair"] : ["ready", "good"];
}

function frame(o) {
  const [word, colour] = state(o);
  say(standing, word);
  standing.className = `pill ${colour}`;
  standing.title = o.reasons?.join("\n") ?? "";
  const broker = whole ? `Node ${o.node} of cluster ${o.cluster}, Teralog ${o.version}${o.address ? `, clients at ${o.address}` : ""}.` : "Your topics and groups.";
  say(document.getElementById("who"), `${broker}${o.user ? ` Logged in as ${o.user}.` : ""}`);
  say(document.getElementById("seen"), [o.records_off, o.actions_off].filter((why) => why).map((why) => `Note: ${why}.`).join(" "));
  setActionsOff(o.actions_off ?? "");
  logout.hidden = !o.session;
}

function fail(error) {
  if (error instanceof Refusal && error.status === 401) return loggedOut(error.message);
  if (!lost) lost = Date.now();
  const why = error instanceof Refusal ? error.message : "no response";
  away.hidden = false;
  const old = answered ? `The data shown is from ${moment(answered)}. ` : "";
  say(away, `The broker has been unavailable since ${moment(lost)}: ${why}. ${old}Retrying every second.`);
  say(standing, "unavailable");
  standing.className = "pill bad";
}

// loggedOut leaves the page as it is, since a dialog may hold input. A login in another tab revives it.
function loggedOut(why) {
  if (standing.textContent !== "logged out") {
    away.replaceChildren(`${why[0].toUpperCase()}${visible(why.slice(1))}. `, h("button", { type: "button", onclick: () => location.reload() }, "Log in"));
  }
  away.hidden = false;
  say(standing, "logged out");
  standing.className = "pill bad";
}

async function turn() {
  try {
    if (whole === null) begin(await ask("/api/session"));
    const o = await ask(whole ? "/api/overview" : "/api/session");
    newest = o;
    answered = Date.now();
    lost = 0;
    away.hidden = true;
    frame(o);
    await addPages(o.pages ?? []);
    await shown.tick?.(o);
  } catch (error) {
    fail(error);
  }
  setTimeout(turn, every);
}

// suggest offers the names of topics to a field with list="topics".
async function suggest({ target }) {
  if (target.list?.id !== "topics") return;
  const find = target.value, { rows } = await ask("/api/topics", { find, limit: 20 }).catch(() => ({ rows: [] }));
  if (find === target.value) keyed(target.list, rows, (t) => t.name, (t) => h("option", { value: t.name }));
}

addEventListener("focusin", suggest);
addEventListener("input", suggest);
document.querySelector(".skip").addEventListener("click", (e) => (e.preventDefault(), main.focus())); // the address names the page
logout.addEventListener("click", () => ask("/logout", {}, {}).then(() => location.reload(), (error) => alert(error.message)));
addEventListener("hashchange", () => {
  show();
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
});
turn();
