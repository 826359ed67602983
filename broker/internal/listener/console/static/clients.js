// Who is connected to any broker, busiest first.
import { h, say, amount, byteRate, count, counted } from "./dom.js";
import { heading, finder, pager, table, refreshing } from "./live.js";

export default function () {
  const pages = pager(500, () => refresh()), find = finder("user, name or address", pages.restart), summary = h("p", { class: "summary" }, "Measuring…");
  const rows = table([
    { title: "Client", wrap: true, text: (c) => c.client || "–" },
    { title: "User", text: (c) => c.user || "–" },
    { title: "Address", text: (c) => c.address },
    { title: "Protocol", text: (c) => c.protocol + (c.tls ? ", TLS" : "") },
    { title: "Software", wrap: true, text: (c) => c.software || "–" },
    { title: "Brokers", text: (c) => c.nodes.join(", ") },
    { title: "Connections", number: true, text: (c) => count(c.connections) },
    { title: "Produced", number: true, text: (c) => byteRate(c.bytes_in) },
    { title: "Fetched", number: true, text: (c) => byteRate(c.bytes_out) },
    { title: "Requests", number: true, text: (c) => `${amount(c.requests)}/s` },
  ], (c) => JSON.stringify([c.client, c.user, c.address, c.protocol, c.tls, c.software]), "No clients.");
  const { notice, refresh, tick } = refreshing("/api/clients", () => ({ find: find.value, skip: pages.skip }), (a) => {
    rows.draw(a.clients, find.value);
    pages.draw(a.client_count);
    const capped = a.capped ? ` These are the ${count(a.client_count)} busiest clients that match; search for the others.` : "";
    const missing = a.missing_nodes.length ? ` No response from node ${a.missing_nodes.join(", ")}.` : "";
    say(summary, `${counted(a.connections, "connection")} in the cluster.${capped} Rates are measured over two seconds.${missing}`);
  });
  return { element: h("div", {}, heading("Clients", find), notice, rows.element, pages.element, summary), tick };
}
