// The list of the primitives of a group.

import { get } from "./api.js";
import { badge, h, note, table, update } from "./dom.js";
import { count, size } from "./format.js";
import { addressOf, field, Region } from "./page.js";
import { KINDS } from "./primitive.js";
import { short } from "./values.js";

/** @typedef {{application: string, name: string, kind: string, numbers: Record<string, string>, isUpperBound: boolean, isPaused: boolean}} Primitive */
/** @typedef {{primitives: Primitive[], total: number, isComplete: boolean, applications: string[]}} Primitives */

/** The titles of the numbers, by their names in the parameter `sort`. */
const NUMBERS = {
  bytes: "Size",
  length: "Length",
  backlog: "Backlog",
  deadLetters: "Dead letters",
  waiters: "Waiters",
};

/**
 * @param {Primitive} primitive
 * @param {string} name
 * @returns {import("./dom.js").Content} Nothing if the type has no such number.
 */
function number({ numbers, isUpperBound }, name) {
  const found = numbers[name];
  if (found === undefined) return undefined;
  if (name === "bytes") return size(found);
  const tone = found === "0" ? "quiet" : name === "deadLetters" && "tone warning";
  return h("span", { class: tone }, isUpperBound && name === "backlog" && "≤ ", count(found));
}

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
    const { application, filter = "", kind = "", sort = "" } = page.query;
    direct.hidden = !filter || !KINDS.includes(kind);
    direct.href = addressOf(group, "primitive", { application, kind, name: filter });
    direct.textContent = `Open this ${kind}`;
    /** @type {Primitives} */
    const found = await get("primitives", { ...group, application, filter, kind, sort }, signal);
    if (!application) update(applications, options(found.applications));
    const rows = found.primitives.map((it) => {
      const href = addressOf(group, "primitive", { application: it.application, kind: it.kind, name: it.name });
      const numbers = Object.keys(NUMBERS).map((name) => number(it, name));
      const type = [badge("plain", it.kind), it.isPaused && badge("warning", "paused")];
      return [h("a", { href }, short(it.name)), type, short(it.application), ...numbers];
    });
    const titles = Object.values(NUMBERS).map((title) => `${title}|number`);
    const whenEmpty =
      application || filter || kind ? "No primitive matches." : "No primitives yet. The first write creates one.";
    const listed = table(["Name|fill", "Type", "Application|wide", ...titles], rows, whenEmpty);
    const orders = ["", undefined, undefined, ...Object.keys(NUMBERS)];
    listed.querySelectorAll("th").forEach((heading, at) => {
      const order = orders[at];
      if (order === undefined) return;
      if (order === sort) heading.ariaSort = sort ? "descending" : "ascending";
      const href = addressOf(group, "primitives", { ...page.query, sort: order });
      heading.replaceChildren(h("a", { href }, heading.textContent));
    });
    return h(
      "div",
      { class: "card" },
      listed,
      rows.length < found.total &&
        note(`The first ${rows.length} of ${count(found.total)}. Search or sort to see others.`),
      !found.isComplete &&
        note("The group has too many primitives to search all. Enter a whole name and its type to open one."),
    );
  };
  const region = new Region(page, load, () => 15_000);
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
