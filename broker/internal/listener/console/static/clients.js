// Who is connected to any broker, busiest first.
import { h, say, amount, byteRate, count, counted } from "./dom.js";
import { heading, finder, table, refreshing } from "./live.js";

export default function () {
  const find = finder("user, name or address", () => refresh()), summary = h("p", { class: "summary" }, "Measuring…");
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
  const { notice, refresh, tick } = refreshing("/api/clients", () => ({ find: find.value }), (a) => {
    rows.draw(a.clients);
    const missing = a.missing_nodes.length ? ` No response from node ${a.missing_nodes.join(", ")}.` : "";
    say(summary, `${counted(a.connections, "connection")} in the cluster. Rates are measured over two seconds.${missing}`);
  });
  return { element: h("div", {}, heading("Clients", find), notice, rows.element, summary), tick };
}
