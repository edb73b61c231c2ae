// What the page of a primitive shows while the primitive does not exist.

import { get } from "./api.js";
import { card, h, note } from "./dom.js";
import { addressOf } from "./page.js";
import { short } from "./values.js";

/** Number of other applications that the page names. */
const NAMED_MAX = 10;

/**
 * @param {import("./page.js").Page} page
 * @param {import("./page.js").GroupName} group
 * @param {() => void} changed Called if other applications turn out to have the name.
 * @returns {() => HTMLElement}
 */
export function missing(page, group, changed) {
  const { application = "default", kind = "", name = "" } = page.query;
  /** @type {string[]} */
  let others = [];
  /** @type {Promise<void> | undefined} */
  let searching;
  const search = async () => {
    /** @type {import("./primitives.js").Primitives} */
    const { primitives } = await get("primitives", { ...group, filter: name, kind }, page.signal);
    others = primitives.filter((it) => it.name === name && it.application !== application).map((it) => it.application);
    if (others.length > 0) changed();
  };
  return () => {
    // Only once, because it reads all partitions. The viewer might lack the permission.
    searching ??= search().catch(() => {});
    const links = others.slice(0, NAMED_MAX).map((other, at) => {
      const href = addressOf(group, "primitive", { ...page.query, application: other });
      return [at > 0 && ", ", h("a", { href }, short(other))];
    });
    const list = h("a", { href: addressOf(group, "primitives") }, "list of primitives");
    return card(
      `This ${kind} does not exist`,
      links.length > 0 &&
        h("p", {}, `The name exists in ${links.length > 1 ? "other applications" : "another application"}: `, links),
      h("p", {}, "Check the name and the application in the ", list, "."),
      note("The first write creates a primitive. Locks, queues and some others disappear when they are not in use."),
    );
  };
}
