// The backup schedule, recent jobs, and the backups in the store that they use.
import { h, say, bytes, count, duration, moment } from "./dom.js";
import { heading, sections, pagedTable, refreshing } from "./live.js";

export default function () {
  const schedule = h("p", { class: "summary" }), store = h("p", { class: "summary" });
  const jobs = pagedTable([
    { title: "Started", text: (j) => moment(j.started_ms) },
    { title: "Job", text: (j) => (j.dry_run ? `${j.action} (dry run)` : j.action) },
    { title: "Backup", text: (j) => (j.dry_run && j.action === "create" ? "–" : j.id || "–") },
    { title: "Store", wrap: true, text: (j) => j.url },
    { title: "State", text: (j) => j.state, bad: (j) => j.state === "failed" || j.state === "blocked" },
    { title: "Partitions", number: true, text: (j) => `${count(j.finished_partitions)} of ${count(j.partitions)}` },
    { title: "Bytes", number: true, text: (j) => bytes(j.bytes) },
    { title: "Note", wrap: true, text: (j) => j.error || j.warning || "–", bad: (j) => j.error },
  ], (j) => j.job, "No jobs. Take a backup with teralog backup create.");
  const backups = pagedTable([
    { title: "Taken", text: (b) => (b.time_ms ? moment(b.time_ms) : "–") },
    { title: "Backup", text: (b) => b.id },
    { title: "State", wrap: true, text: (b) => (b.error ? `${b.state}: ${b.error}` : b.state), bad: (b) => b.error },
    { title: "Kind", text: (b) => (b.scheduled ? "scheduled" : "manual") },
    { title: "Topics", number: true, text: (b) => count(b.topics) },
    { title: "Size", number: true, text: (b) => bytes(b.bytes) },
    { title: "Newly stored", number: true, text: (b) => bytes(b.new_bytes) },
  ], (b) => b.id, "No backups.");

  // Requests to a store may cost money, so it is listed again only after a job.
  const stored = refreshing("/api/backups", () => ({}), (list) => {
    backups.draw(list.backups.toReversed());
    say(store, list.url ? `Listed from ${list.url}.` : "");
  });
  let lastDone = null;
  const { notice, tick } = refreshing("/api/backup-jobs", () => ({}), ({ jobs: all = [], schedule: s }) => {
    jobs.draw(all);
    say(schedule, s?.url ? `A backup goes to ${s.url} every ${duration(s.every_ms / 1000)}, and the last ${count(s.keep)} are kept.` : "No backups are scheduled.");
    const done = all.find((j) => j.state === "done")?.job ?? "";
    if (lastDone !== null && done !== lastDone) stored.refresh();
    lastDone = done;
  });
  const listing = { element: h("div", {}, stored.notice, backups.element, store) };
  return { element: h("div", {}, heading("Backups"), notice, schedule, sections({ "Recent jobs": jobs, "Stored backups": listing })), tick };
}
