// The dialog of an action: a form, the effect that a dry run reports, and the outcome.
// Only the request that was previewed can be run.
import { h, say, ask } from "./dom.js";

let off = "the broker has not responded yet";

function enable(button) {
  button.disabled = Boolean(off);
  button.title = off;
  return button;
}

// setActionsOff disables every action and gives the reason; "" enables them.
export function setActionsOff(why) {
  off = why;
  document.querySelectorAll("button.action").forEach(enable);
}

// actionButton opens the dialog that describe returns, or resolves to. done runs after each attempt.
export function actionButton(label, describe, done) {
  const failed = (error) => ({ title: label, request() { throw error; } });
  const onclick = () => Promise.resolve(describe()).catch(failed).then((action) => document.querySelector("dialog[open]") || open(action, done));
  return enable(h("button", { type: "button", class: "action", onclick }, label));
}

function field({ label, value = "", narrow, ...properties }) {
  const input = h(properties.rows ? "textarea" : "input", { autocomplete: "off", spellcheck: "false", ...properties });
  if (properties.type === "checkbox") return h("label", { class: "check" }, input, label);
  input.value = value;
  return h("label", { class: narrow ? "narrow" : null }, h("span", {}, label), input);
}

// An action is {title, verb, path, fields?, danger?, request(values), details?(response),
// idle?(response), outcome(response)}. idle says that a preview has found nothing to do.
// request returns {parameters?, body}, or throws.
function open({ title, verb, path, fields = [], danger, request, details, idle, outcome }, done) {
  const inputs = h("fieldset", { hidden: !fields.length, oninput: () => show(null) }, fields.map(field));
  const effect = h("div", { class: "effect", role: "status" });
  const preview = h("button", { type: "submit", class: "first" }, "Preview");
  const run = h("button", { type: "button", class: `first run${danger ? " danger" : ""}`, hidden: true, onclick: (e) => e.detail < 2 && attempt(apply) }, verb); // not by a double click on Preview
  const close = h("button", { type: "button", onclick: () => dialog.close() }, "Close");
  const form = h("form", { onsubmit: (e) => (e.preventDefault(), attempt(dryRun)) }, h("h2", {}, title), inputs, effect, h("div", { class: "buttons" }, close, preview, run));
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.remove(), oncancel: (e) => close.disabled && e.preventDefault() }, form);
  const notice = (mood, text) => h("p", { class: `notice ${mood}` }, text);
  let previewed = null;

  function show(next, ...content) {
    previewed = next;
    run.hidden = !next;
    preview.hidden = Boolean(next);
    effect.replaceChildren(...content.filter((c) => c));
  }

  async function attempt(step) {
    const values = Object.fromEntries(new FormData(form)), controls = [inputs, preview, run, close];
    for (const c of controls) c.disabled = true;
    await step(values).catch((error) => show(null, notice("bad", error.message)));
    for (const c of controls) c.disabled = false;
    close.focus();
    dialog.scrollTop = dialog.scrollHeight; // the buttons are always in view, but the warnings are not
  }

  async function dryRun(values) {
    const { parameters, body } = request(values);
    const r = await ask(path, { ...parameters, dry_run: true }, body);
    show(idle?.(r) ? null : { parameters, body: r.confirm ?? body }, h("p", { class: "plan" }, r.summary), details?.(r), ...r.warnings.map((w) => notice("fair", w)),
      h("p", { class: "note" }, "Nothing has been changed yet."));
  }

  async function apply() {
    try {
      const r = await ask(path, previewed.parameters, previewed.body);
      show(null, r.shortfall ? notice("fair", `${outcome(r)} ${r.shortfall}`) : notice("good", outcome(r)));
      inputs.hidden = preview.hidden = true;
      say(close, "Done");
    } catch (error) {
      const doubt = !error.body || (error.body.indefinite && !error.body.shortfall);
      show(null, notice("bad", error.message), doubt && notice("fair", "It may have taken effect, in whole or in part. Check before you repeat it."));
    }
    done?.();
  }

  document.body.append(dialog);
  dialog.showModal();
  if (fields.every((f) => f.type === "checkbox")) attempt(dryRun);
}
