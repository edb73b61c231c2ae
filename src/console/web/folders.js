// Browses keys with "/" as folders. Synod stores no folders: a listing skips the keys of each one that it meets.

import { h } from "./dom.js";
import { short } from "./values.js";

export const PAGE = 25;

/** @typedef {import("./primitive.js").Reader} Reader */

/**
 * Sorted items whose keys start with a prefix.
 * @template T
 * @typedef {object} Source
 * @property {string} prefix
 * @property {(start: string) => Promise<{items: T[], hasMore: boolean}>} list The first items from a key on.
 * @property {(item: T) => string} keyOf
 * @property {(folder: string) => string | undefined} [textOf] Undefined if a folder is not text. By default, keys are text.
 */

/**
 * One page of folders and items.
 * @template T
 * @param {Reader} reader
 * @param {Source<T>} source
 * @returns {Promise<{folders: string[], items: T[], pager: HTMLElement | false}>}
 */
export async function browse(reader, { prefix, list, keyOf, textOf = (text) => text }) {
  const pager = reader.pager();
  /** @type {{folders: string[], items: T[]}} */
  const { folders, items } = { folders: [], items: [] };
  let [start, skipped] = [pager.start ?? prefix, ""];
  for (let hasMore = true; hasMore;) {
    const found = await list(start);
    for (const item of found.items) {
      const key = keyOf(item);
      if (skipped && key.startsWith(skipped)) continue;
      if (folders.length + items.length === PAGE) return { folders, items, pager: pager.buttons(key) };
      const folder = reader.isFlat ? "" : key.slice(0, key.indexOf("/", prefix.length) + 1);
      const text = folder && textOf(folder);
      if (text) folders.push(text);
      else items.push(item);
      // "0" is the character after "/".
      [start, skipped] = text ? [`${folder.slice(0, -1)}0`, folder] : [`${key}\0`, ""];
    }
    hasMore = found.hasMore && found.items.length > 0;
  }
  return { folders, items, pager: pager.buttons(undefined) };
}

/**
 * The rows of folders in a table.
 * @param {Reader} reader
 * @param {string[]} folders
 * @param {number} columns
 * @returns {import("./dom.js").Content[][]}
 */
export function folderRows({ link }, folders, columns) {
  return folders.map((search) => [
    h("a", { class: "folder", href: link({ search }) }, short(search)),
    ...Array.from({ length: columns - 1 }, () => ""),
  ]);
}

/**
 * Links to the folders around the search, and to the other kind of list.
 * @param {Reader} reader
 * @param {string[]} folders
 * @returns {HTMLElement | false}
 */
export function path({ search, isFlat, link }, folders) {
  const parts = [...search.matchAll(/[^/]*\//g)];
  const links = parts.map(({ 0: name, index }) =>
    h("a", { href: link({ search: search.slice(0, index + name.length) }) }, short(name)),
  );
  const other = h("a", { href: link({ flat: isFlat ? "" : 1 }) }, isFlat ? "Show folders" : "Show all keys");
  return (
    (isFlat || parts.length + folders.length > 0) &&
    h(
      "nav",
      { class: "spread", "aria-label": "Folders" },
      h("div", { class: "path" }, h("a", { href: link({ search: "" }) }, "Top"), links),
      (isFlat || folders.length > 0) && other,
    )
  );
}
