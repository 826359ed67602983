// The filter that the commands take too.
import { h, counted } from "./dom.js";

export const filterExample = "text, value.customer=c-1042 or key~order";
export const filterHelp = "FIELD=TEXT (equals), FIELD~TEXT (contains) or any text; FIELD is key, value, header.NAME, or value.PATH for a member of JSON";

export const undecided = (u) => `${counted(u.records, "record")} could not be read for the filter, and may be missing here. The first: ${u.why}.`;

// filterForm keeps its filter in the address of a page, which is then drawn again.
export function filterForm(address, query) {
  const input = h("input", { type: "search", name: "filter", value: query.get("filter") ?? "", placeholder: filterExample, title: filterHelp, autocomplete: "off", spellcheck: "false" });
  const search = () => (location.hash = input.value ? `${address}?${new URLSearchParams({ filter: input.value })}` : address);
  return h("form", { class: "panel search", onsubmit: (e) => (e.preventDefault(), search()) },
    h("label", { class: "wide" }, h("span", {}, "Filter"), input), h("button", { type: "submit", class: "first w2" }, "Show"));
}
