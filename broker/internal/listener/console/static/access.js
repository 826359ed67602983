// Users and ACLs.
import { h, say, counted } from "./dom.js";
import { heading, finder, pager, sections, table, drawTogether, refreshing } from "./live.js";

export default function () {
  const pages = pager(500, () => refresh()), find = finder("user or resource", pages.restart), summary = h("p", { class: "summary" });
  const open = h("p", { class: "notice fair", hidden: true }, "This broker has no logins, so it enforces no ACL.");
  const users = table([
    { title: "User", wrap: true, text: (u) => u.name },
    { title: "Tenant", text: (u) => u.tenant || "–" },
    { title: "Roles", wrap: true, text: (u) => u.roles.replaceAll(",", ", ") || "–" },
    { title: "Rights", text: (u) => (u.superuser ? "superuser" : "by ACLs") },
    { title: "Login", text: (u) => (u.has_password ? "password" : "certificate or token") },
  ], (u) => u.name, "No users.");
  const acls = table([
    { title: "User or role", wrap: true, text: (a) => (a.principal === "*" ? "* (everyone)" : a.principal) },
    { title: "Effect", text: (a) => (a.deny ? "deny" : "allow"), bad: (a) => a.deny },
    { title: "Operation", text: (a) => a.operation },
    { title: "Resource", wrap: true, text: (a) => (a.resource_type === "cluster" ? "cluster" : `${a.resource_type} ${a.resource}${a.prefixed ? "*" : ""}`) },
    { title: "From", text: (a) => (a.host === "*" ? "anywhere" : a.host) },
  ], JSON.stringify, "No ACLs.");
  const { notice, refresh, tick } = refreshing("/api/access", () => ({ find: find.value, skip: pages.skip }), (page) => {
    open.hidden = page.enforced;
    drawTogether(pages, find.value, [users, page.users, page.user_count], [acls, page.acls, page.acl_count]);
    say(summary, `${counted(page.user_count, "user")} and ${counted(page.acl_count, "ACL")}. A denial overrides every allowance.`);
  }, 10_000);
  return { element: h("div", {}, heading("Users and ACLs", find), notice, open, sections({ Users: users, ACLs: acls }), pages.element, summary), tick };
}
