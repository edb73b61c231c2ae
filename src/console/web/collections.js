// Views of primitives with keys or many values.

import { card, facts, h, note, table } from "./dom.js";
import { browse, folderRows, PAGE, path } from "./folders.js";
import { count, moment, size } from "./format.js";
import { ttlsOf, withTtls } from "./ttls.js";
import { hexOf, opener, short, textOf, value, whole } from "./values.js";

/** @typedef {import("./api.js").Bytes} Bytes */
/** @typedef {import("./primitive.js").Reader} Reader */
/** @typedef {import("./dom.js").Content} Content */
/** @typedef {{key: string, value: Bytes, version: string}} Entry */
/** @typedef {{key: Bytes, value: Bytes, modRevision: string, lease: string}} KeyValue */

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
 * A page of a source with its folders.
 * @template T
 * @param {Reader} reader
 * @param {import("./folders.js").Source<T>} source
 * @param {string[]} columns
 * @param {(item: T) => Content[]} row
 * @returns {Promise<(HTMLElement | false)[]>}
 */
async function listing(reader, source, columns, row) {
  const { kind, read } = reader;
  const { folders, items, pager } = await browse(reader, source);
  const keys = items.map(source.keyOf);
  // The keys of a keyspace end with their leases.
  const ttls = await ttlsOf(read, { kind }, kind === "keyspace" ? [] : keys);
  const rows = [...folderRows(reader, folders, columns.length), ...items.map(row)];
  const left = [...folders.map(() => undefined), ...keys.map((key) => ttls.get(key))];
  return [path(reader, folders), table(...withTtls(columns, rows, left), nothing(reader)), pager];
}

/**
 * The keys of a keyspace, with one character for each byte.
 * @param {Reader} reader
 * @param {(revision: string) => void} seen
 * @returns {import("./folders.js").Source<KeyValue>}
 */
function keyspace({ read, search }, seen) {
  /** @type {(hex: string) => string} */
  const fromHex = (hex) => hex.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
  /** @type {(key: string) => string} */
  const toHex = (key) => key.replace(/[^]/g, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0"));
  return {
    prefix: fromHex(hexOf(search)),
    async list(start) {
      /** @type {{kvs: KeyValue[], more: boolean, nextKey: Bytes, revision: string}} */
      const found = await read("keyspace", { ...rangeOf(search), key: toHex(start) || "00", limit: PAGE + 1 });
      seen(found.revision);
      return { items: found.kvs, hasMore: found.more || found.nextKey.size > 0 };
    },
    keyOf: ({ key }) => fromHex(key.hex),
    textOf: (folder) => textOf({ size: folder.length, hex: toHex(folder) }),
  };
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
      /** @type {import("./folders.js").Source<Entry>} */
      const source = {
        prefix: search,
        async list(start) {
          /** @type {{entries: Entry[], isCut?: boolean}} */
          const { entries, isCut = false } = await read("keys", { kind, prefix: search, start, limit: PAGE + 1 });
          return { items: entries, hasMore: isCut || entries.length > PAGE };
        },
        keyOf: ({ key }) => key,
      };
      /** @type {Promise<{len: string}>} */
      const length = read("len", { kind });
      const [listed, { len }] = await Promise.all([listing(reader, source, columns, (it) => row(it, reader)), length]);
      return [facts({ [noun]: count(len) }), card(noun, listed)];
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
      const names = fields.map(({ name }) => name);
      const ttls = await ttlsOf(readLater, { kind: "hash", of_key: key }, names);
      const left = names.map((name) => ttls.get(name));
      const listed = table(...withTtls(["Field", "Value|fill"], rows, left), "The key no longer exists.");
      return [listed, firstOf(rows.length, total)];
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
      let revision = "0";
      const source = keyspace(reader, (seen) => (revision = seen));
      const columns = [
        "Key",
        "Value|fill",
        "Size|number wide",
        "Revision|number wide quiet",
        "Lease|number wide quiet",
      ];
      const listed = await listing(reader, source, columns, ({ key, value, modRevision, lease }) => {
        const load = async () => {
          /** @type {{kvs: KeyValue[]}} */
          const { kvs } = await reader.readLater("keyspace", { key: key.hex, ...WHOLE });
          return kvs[0] ? [h("h2", {}, "Value"), whole(kvs[0].value)] : note("The key no longer exists.");
        };
        return [keyButton(key, load), short(value), size(value.size), modRevision, lease !== "0" && lease];
      });
      return [facts({ Revision: count(revision) }), card("Keys", listed)];
    },
  },

  objects: {
    ...PREFIX,
    search: "Names that start with",
    async load(reader) {
      /** @typedef {{name: string, size: string, modifiedMs: string}} Stored */
      /** @type {import("./folders.js").Source<Stored>} */
      const source = {
        prefix: reader.search,
        async list(start) {
          /** @type {{objects: Stored[], more: boolean}} */
          const { objects, more } = await reader.read("objects", { prefix: reader.search, start, limit: PAGE + 1 });
          return { items: objects, hasMore: more };
        },
        keyOf: ({ name }) => name,
      };
      /** @type {(object: Stored) => Content[]} */
      const row = (object) => [value(object.name), size(object.size), moment(Number(object.modifiedMs))];
      return card("Objects", await listing(reader, source, ["Name|fill", "Size|number", "Modified|wide nowrap"], row));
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
      const keys = entries.map(({ key }) => key);
      const ttls = await ttlsOf(reader.read, { kind: reader.kind }, keys);
      const left = keys.map((key) => ttls.get(key));
      const listed = table(...withTtls(["Index|number", "Key", "Value|fill"], rows, left), "Empty.");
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
