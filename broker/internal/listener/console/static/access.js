// Users and ACLs.
import { h, say, count, counted } from "./dom.js";
import { heading, finder, sections, table, refreshing } from "./live.js";

export default function () {
  const find = finder("user or resource", () => refresh()), summary = h("p", { class: "summary" });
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
  const { notice, refresh, tick } = refreshing("/api/access", () => ({ find: find.value }), (page) => {
    open.hidden = page.enforced;
    users.draw(page.users);
    acls.draw(page.acls);
    say(summary, `${count(page.users.length)} of ${counted(page.user_count, "user")} and ${count(page.acls.length)} of ${counted(page.acl_count, "ACL")} shown. A denial overrides every allowance.`);
  }, 10_000);
  return { element: h("div", {}, heading("Users and ACLs", find), notice, open, sections({ Users: users, ACLs: acls }), summary), tick };
}
