// The list of the primitives of a group.

import { get } from "./api.js";
import { badge, h, note, table, update } from "./dom.js";
import { count } from "./format.js";
import { addressOf, field, Region } from "./page.js";
import { KINDS } from "./primitive.js";
import { short } from "./values.js";

/** @typedef {{application: string, name: string, kind: string}} Primitive */
/** @typedef {{primitives: Primitive[], total: number, isComplete: boolean, applications: string[]}} Primitives */

/**
 * @param {string[]} values
 * @returns {HTMLElement[]}
 */
function options(values) {
  return values.map((value) => h("option", { value }));
}

/**
 * @param {import("./page.js").Page} page
 * @param {import("./page.js").GroupName} group
 * @returns {HTMLElement[]}
 */
export function primitivesPage(page, group) {
  const applications = h("datalist", { id: "applications" });
  // The list can lack a primitive, or fail because another partition is not available.
  const direct = h("a", { hidden: true });
  /** @type {(signal: AbortSignal) => Promise<import("./dom.js").Content>} */
  const load = async (signal) => {
    const { application, filter = "", kind = "" } = page.query;
    direct.hidden = !filter || !KINDS.includes(kind);
    direct.href = addressOf(group, "primitive", { application, kind, name: filter });
    direct.textContent = `Open this ${kind}`;
    /** @type {Primitives} */
    const found = await get("primitives", { ...group, application, filter, kind }, signal);
    if (!application) update(applications, options(found.applications));
    const rows = found.primitives.map((primitive) => [
      h("a", { href: addressOf(group, "primitive", primitive) }, short(primitive.name)),
      badge("plain", primitive.kind),
      short(primitive.application),
    ]);
    const whenEmpty =
      application || filter || kind ? "No primitive matches." : "No primitives yet. The first write creates one.";
    return h(
      "div",
      { class: "card" },
      table(["Name", "Type", "Application"], rows, whenEmpty),
      rows.length < found.total && note(`The first ${rows.length} of ${count(found.total)}. Search to see others.`),
      !found.isComplete &&
        note("The group has too many primitives to search all. Enter a whole name and its type to open one."),
    );
  };
  const region = new Region(page, load, () => 30_000);
  const changed = () => region.reload();
  const search = h(
    "div",
    { class: "search", role: "search" },
    field(page, "filter", "Name", changed),
    field(page, "kind", "Type", changed, { placeholder: "all", list: "kinds" }),
    field(page, "application", "Application", changed, { placeholder: "all", list: "applications" }),
    direct,
    applications,
    h("datalist", { id: "kinds" }, options(KINDS)),
  );
  return [h("div", { class: "title" }, h("h1", {}, "Primitives"), search), region.element];
}
