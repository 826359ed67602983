// The filter that the commands take too.
import { h, counted, link } from "./dom.js";

// filterField explains itself, since a phone shows no tooltips.
export const filterField = (value) => h("label", { class: "wide" },
  h("span", {}, "Filter: text that the key or value contains, or a condition such as value.customer=c-1042 or key~order. Letter case matters."),
  h("input", { type: "search", name: "filter", value, placeholder: "any", autocomplete: "off", spellcheck: "false" }));

export const undecided = (u) => `${counted(u.records, "record")} could not be read for the filter, and may be missing here. The first: ${u.why}.`;

// filterForm keeps its filter in the address of a page, which is then drawn again.
export const filterForm = (address, query) =>
  h("form", { class: "panel search", onsubmit: (e) => (e.preventDefault(), (location.hash = link(address, { filter: e.target.elements.filter.value }))) },
    filterField(query.get("filter")), h("button", { type: "submit", class: "first w2" }, "Show"));
