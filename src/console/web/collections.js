// Views of primitives with keys or many values.

import { card, facts, h, note, table } from "./dom.js";
import { count, moment, size } from "./format.js";
import { hexOf, opener, short, value, whole } from "./values.js";

/** @typedef {import("./api.js").Bytes} Bytes */
/** @typedef {import("./primitive.js").Reader} Reader */
/** @typedef {import("./dom.js").Content} Content */
/** @typedef {{key: string, value: Bytes, version: string}} Entry */
/** @typedef {{key: Bytes, value: Bytes, modRevision: string, lease: string}} KeyValue */

export const PAGE = 25;

/** The most that the server returns of a value. */
const WHOLE = { value_bytes: 65_536 };

const PREFIX = { search: "Keys that start with", isPrefix: true };

/**
 * @param {string} prefix
 * @returns {{key: string, range_end: string}} The keys of a keyspace with a prefix.
 */
export function rangeOf(prefix) {
  const hex = hexOf(prefix);
  if (!hex) return { key: "00", range_end: "00" };
  // UTF-8 has no byte ff.
  return { key: hex, range_end: hex.slice(0, -2) + (parseInt(hex.slice(-2), 16) + 1).toString(16).padStart(2, "0") };
}

/**
 * @param {Reader} reader
 * @returns {string}
 */
function nothing({ search }) {
  return search ? "Nothing starts with this text." : "Empty.";
}

/**
 * @param {Bytes | string} key
 * @param {() => Promise<Content> | Content} load
 * @returns {HTMLElement}
 */
function keyButton(key, load) {
  return opener(key, "Key", async () => [whole(key), h("div", { class: "stack" }, await load())]);
}

/**
 * @param {number} shown
 * @param {string} total
 * @returns {HTMLElement | false}
 */
function firstOf(shown, total) {
  return shown < Number(total) && note(`The first ${shown} of ${count(total)}`);
}

/**
 * A map, set, hash or multimap.
 * @param {string} noun
 * @param {string[]} columns
 * @param {(entry: Entry, reader: Reader) => Content[]} row
 * @returns {import("./primitive.js").View}
 */
function keyed(noun, columns, row) {
  return {
    ...PREFIX,
    async load(reader) {
      const { read, kind, search } = reader;
      const pager = reader.pager();
      /** @type {[Promise<{entries: Entry[], isCut?: boolean}>, Promise<{len: string}>]} */
      const both = [read("keys", { kind, prefix: search, after: pager.start, limit: PAGE + 1 }), read("len", { kind })];
      const [{ entries, isCut }, { len }] = await Promise.all(both);
      const shown = entries.slice(0, PAGE);
      const rows = shown.map((entry) => row(entry, reader));
      const next = isCut || entries.length > PAGE ? shown.at(-1)?.key : undefined;
      return [facts({ [noun]: count(len) }), card(noun, table(columns, rows, nothing(reader)), pager.buttons(next))];
    },
  };
}

/** @type {Record<string, import("./primitive.js").View>} */
export const COLLECTIONS = {
  map: keyed(
    "Entries",
    ["Key", "Value|fill", "Size|number wide", "Version|number wide quiet"],
    (entry, { readLater }) => {
      const load = async () => {
        /** @type {{value: Bytes, version: string}} */
        const found = await readLater("map-entry", { key: entry.key, ...WHOLE });
        return found.version === "0" ? note("The key no longer exists.") : [h("h2", {}, "Value"), whole(found.value)];
      };
      return [keyButton(entry.key, load), short(entry.value), size(entry.value.size), entry.version];
    },
  ),

  set: keyed("Elements", ["Element|fill"], ({ key }) => [value(key)]),

  hash: keyed("Keys", ["Key|fill"], ({ key }, { readLater }) => [
    keyButton(key, async () => {
      /** @type {{fields: {name: string, value: Bytes}[], total: string}} */
      const { fields, total } = await readLater("hash-fields", { key, limit: 100 });
      const rows = fields.map((field) => [short(field.name), value(field.value)]);
      return [table(["Field", "Value|fill"], rows, "The key no longer exists."), firstOf(rows.length, total)];
    }),
  ]),

  multimap: keyed("Keys", ["Key|fill"], ({ key }, { readLater }) => [
    keyButton(key, async () => {
      /** @type {{values: string[], total: string}} */
      const { values, total } = await readLater("multimap-values", { key, limit: 100 });
      const rows = values.map((it) => [value(it)]);
      return [table(["Value|fill"], rows, "The key no longer exists."), firstOf(rows.length, total)];
    }),
  ]),

  keyspace: {
    ...PREFIX,
    async load(reader) {
      const [pager, range] = [reader.pager(), rangeOf(reader.search)];
      /** @type {{kvs: KeyValue[], more: boolean, nextKey: Bytes, revision: string}} */
      const found = await reader.read("keyspace", { ...range, key: pager.start ?? range.key, limit: PAGE });
      const rows = found.kvs.map(({ key, value, modRevision }) => {
        const load = async () => {
          /** @type {{kvs: KeyValue[]}} */
          const { kvs } = await reader.readLater("keyspace", { key: key.hex, ...WHOLE });
          return kvs[0] ? [h("h2", {}, "Value"), whole(kvs[0].value)] : note("The key no longer exists.");
        };
        return [keyButton(key, load), short(value), size(value.size), modRevision];
      });
      const last = found.kvs.at(-1)?.key.hex;
      const next = last !== undefined && (found.more || found.nextKey.size > 0) ? `${last}00` : undefined;
      const columns = ["Key", "Value|fill", "Size|number wide", "Revision|number wide quiet"];
      return [
        facts({ Revision: count(found.revision) }),
        card("Keys", table(columns, rows, nothing(reader)), pager.buttons(next)),
      ];
    },
  },

  objects: {
    ...PREFIX,
    search: "Names that start with",
    async load(reader) {
      const pager = reader.pager();
      /** @type {{objects: {name: string, size: string, modifiedMs: string}[], more: boolean}} */
      const { objects, more } = await reader.read("objects", {
        prefix: reader.search,
        after: pager.start,
        limit: PAGE,
      });
      const rows = objects.map((object) => [value(object.name), size(object.size), moment(Number(object.modifiedMs))]);
      const listed = table(["Name|fill", "Size|number", "Modified|wide nowrap"], rows, nothing(reader));
      return card("Objects", listed, pager.buttons(more ? objects.at(-1)?.name : undefined));
    },
  },

  list: {
    async load(reader) {
      const pager = reader.pager();
      const position = Number(pager.start ?? 0);
      /** @type {{values: Bytes[], len: string}} */
      const { values, len } = await reader.read("list", { position, limit: PAGE });
      const rows = values.map((it, at) => [count(position + at), value(it), size(it.size)]);
      const end = position + rows.length;
      const listed = table(["Position|number", "Value|fill", "Size|number"], rows, "Empty.");
      return [
        facts({ Values: count(len) }),
        card("Values", listed, pager.buttons(end < Number(len) ? String(end) : undefined)),
      ];
    },
  },

  "indexed-map": {
    async load(reader) {
      const pager = reader.pager();
      /** @type {{entries: (Entry & {index: string})[], more: boolean, total: string}} */
      const { entries, more, total } = await reader.read("indexed-map", { after: pager.start, limit: PAGE });
      const rows = entries.map((entry) => [entry.index, value(entry.key), value(entry.value)]);
      const listed = table(["Index|number", "Key", "Value|fill"], rows, "Empty.");
      return [
        facts({ Entries: count(total) }),
        card("Entries", listed, pager.buttons(more ? entries.at(-1)?.index : undefined)),
      ];
    },
  },

  "top-k": {
    hasTimers: true,
    async load({ read }) {
      /** @type {{items: {item: Bytes, count: number}[], itemsOmitted?: number}} */
      const { items, itemsOmitted = 0 } = await read("top-k");
      const rows = items.map((it) => [value(it.item), count(it.count)]);
      const listed = table(["Item|fill", "Count, estimated|number"], rows, "Empty.");
      return card("Most frequent items", listed, firstOf(rows.length, String(rows.length + itemsOmitted)));
    },
  },
};
