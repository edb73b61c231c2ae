// How long keys have left to live.

import { duration } from "./format.js";

/** The keys of one request have about this size in its address. */
const ADDRESS_BYTES = 4096;

/**
 * @param {import("./primitive.js").Reader["read"]} read
 * @param {import("./api.js").Query} query The type, and for the fields of a hash their key.
 * @param {string[]} keys
 * @returns {Promise<Map<string, string>>} The time as text, for the keys that expire.
 */
export async function ttlsOf(read, query, keys) {
  /** @type {string[][]} */
  const requests = [];
  let bytes = Infinity;
  for (const key of keys) {
    const size = encodeURIComponent(JSON.stringify(key)).length;
    if (bytes + size > ADDRESS_BYTES) {
      requests.push([]);
      bytes = 0;
    }
    requests.at(-1)?.push(key);
    bytes += size;
  }
  /** @type {{ttls: {key: string, leftMs: string}[]}[]} */
  const found = await Promise.all(requests.map((some) => read("ttl", { ...query, keys: JSON.stringify(some) })));
  return new Map(found.flatMap(({ ttls }) => ttls).map(({ key, leftMs }) => [key, duration(Number(leftMs) / 1000)]));
}

/**
 * Adds a column to a table, if a key expires.
 * @param {string[]} columns
 * @param {import("./dom.js").Content[][]} rows
 * @param {(string | undefined)[]} ttls One for each row.
 * @returns {[string[], import("./dom.js").Content[][]]}
 */
export function withTtls(columns, rows, ttls) {
  if (!ttls.some(Boolean)) return [columns, rows];
  return [[...columns, "Expires in|number"], rows.map((row, at) => [...row, ttls[at]])];
}
