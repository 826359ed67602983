// Building blocks for pages that show one response and refresh it.
import { h, say, keyed, ask, count } from "./dom.js";

export const heading = (text, ...controls) => h("div", { class: "head" }, h("h1", {}, text), h("div", { class: "controls" }, controls));

// subheading is the heading of one item, with a link to its list.
export const subheading = (list, name, ...controls) => heading([h("a", { href: `#/${list.toLowerCase().replace(" ", "-")}` }, list), " / ", name], ...controls);

// finder returns a search field that calls changed when the typing pauses.
export function finder(placeholder, changed, value) {
  let timer;
  return h("input", { type: "search", placeholder, value, "aria-label": `Find by ${placeholder}`, oninput: () => (clearTimeout(timer), (timer = setTimeout(changed, 300))) });
}

// pager turns the pages of a list, and calls changed with each. It is hidden while one page holds everything.
export function pager(size, changed) {
  const turn = (skip) => ((pages.skip = Math.max(skip, 0)), changed());
  const back = h("button", { type: "button", onclick: () => turn(pages.skip - size) }, "← Previous"), where = h("span");
  const on = h("button", { type: "button", onclick: () => turn(pages.skip + size) }, "Next →");
  const pages = { skip: 0, element: h("div", { class: "pager", hidden: true }, back, where, on), restart: () => turn(0), draw };

  function draw(total) {
    if (pages.skip && pages.skip >= total) return turn((Math.ceil(total / size) - 1) * size); // the list has shrunk
    pages.element.hidden = !pages.skip && total <= size;
    say(where, `${count(pages.skip + 1)} to ${count(Math.min(pages.skip + size, total))} of ${count(total)}`);
    back.disabled = !pages.skip;
    on.disabled = pages.skip + size >= total;
  }
  return pages;
}

// pageLinks is the pager of a list whose pages have addresses. draw takes the next one, if there is one.
export function pageLinks(first) {
  const next = h("a", { class: "button", hidden: true }, "Next →");
  const element = h("div", { class: "pager" }, h("a", { class: "button", href: first, hidden: !first }, "← First"), next);
  return { element, draw: (href) => Object.assign(next, { hidden: !href, href }) };
}

// sections puts each table of an object under its key as a title.
export const sections = (tables) => Object.entries(tables).map(([title, t]) => h("section", { class: "titled" }, h("h2", {}, title), t.element));

// drawTogether draws the tables that share a pager and a search, each given as [table, rows, total].
// A list that has ended on an earlier page is hidden, since it would claim to be empty.
export function drawTogether(pages, searched, ...lists) {
  for (const [t, rows, total] of lists) {
    t.draw(rows, searched);
    t.element.closest("section").hidden = pages.skip > 0 && pages.skip >= total;
  }
  pages.draw(Math.max(...lists.map(([, , total]) => total)));
}

export const noMatch = "Nothing matches the search.";

// table returns an element and a function that draws one page of rows, which may be the result of a search.
// A column is {title, text(row), link?(row), bad?(row), number?, wrap?}, or {buttons(row)}.
export function table(columns, key, empty) {
  const body = h("tbody");
  const cell = (tag, c, content) => h(tag, { class: c.buttons ? "row-actions" : c.number ? "n" : c.wrap ? "wrap" : null, scope: tag === "th" ? "col" : null }, content);
  const element = h("div", { class: "panel scroll" }, h("table", {}, h("thead", {}, h("tr", {}, columns.map((c) => cell("th", c, c.title)))), body));

  function draw(rows, searched) {
    if (!rows?.length) return body.replaceChildren(h("tr", {}, h("td", { class: "none", colspan: columns.length }, searched ? noMatch : empty)));
    keyed(body, rows, key, (r) => h("tr", {}, columns.map((c) => cell("td", c, c.buttons ? c.buttons(r) : c.link ? h("a", { href: c.link(r) }) : h("span")))),
      (row, r) => columns.forEach((c, i) => {
        if (c.buttons) return;
        say(row.children[i].firstChild, String(c.text(r)));
        row.children[i].classList.toggle("bad", Boolean(c.bad?.(r)));
      }));
  }
  return { element, draw };
}

const tableRows = 50;

// pagedTable is table for a whole list. One that is longer than a page gets a search and a pager.
export function pagedTable(columns, key, empty) {
  const page = table(columns, key, empty), pages = pager(tableRows, () => draw(all)), find = finder("any text in this list", pages.restart);
  const search = h("div", { class: "controls find", hidden: true }, find);
  let all = [];

  function draw(rows) {
    all = rows ?? [];
    const text = find.value.trim().toLowerCase(), found = all.filter((r) => !text || columns.some((c) => c.text && String(c.text(r)).toLowerCase().includes(text)));
    search.hidden = all.length <= tableRows && !text;
    page.draw(found.slice(pages.skip, pages.skip + tableRows), text);
    pages.draw(found.length);
  }
  return { element: h("div", {}, search, page.element, pages.element), draw };
}

// reasonList shows reasons, {kind, message}. Plain lag is no warning.
export function reasonList() {
  const element = h("div", { class: "reasons" });
  const mood = (r) => ({ backlog: "summary", backlog_full: "notice bad" })[r.kind] ?? "notice fair";
  const draw = (all = []) => keyed(element, all, (r) => r.kind + all.indexOf(r), (r) => h("p", { class: mood(r) }), (p, r) => say(p, r.message));
  return { element, draw };
}

// refreshing draws a route's response now and again every ms, unless the response names a pause.
// Errors go to notice. If the topic or group is gone, that hides what follows it and the heading's buttons.
export function refreshing(address, parameters, draw, every = 2500) {
  const notice = h("p", { class: "notice bad", hidden: true });
  let latest = 0, due = 0;

  async function refresh() {
    const mine = ++latest;
    due = Infinity;
    const [response, error] = await ask(address, parameters()).then((r) => [r], (e) => [null, e]);
    if (mine !== latest) return;
    due = error?.code === "DENIED" ? Infinity : Date.now() + (response?.refresh_ms ?? every); // each denial is audited
    notice.hidden = !error;
    notice.classList.toggle("gone", ["UNKNOWN_TOPIC", "UNKNOWN_GROUP"].includes(error?.code));
    if (error) say(notice, error.message);
    else draw(response);
  }
  refresh();
  return { notice, refresh, tick: () => void (Date.now() >= due && refresh()) };
}
