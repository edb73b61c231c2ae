// One primitive: its content, and its changes as they happen.

import { ApiError, get } from "./api.js";
import { Changes } from "./changes.js";
import { COLLECTIONS, rangeOf } from "./collections.js";
import { COORDINATION } from "./coordination.js";
import { badge, card, facts, h } from "./dom.js";
import { count, rough, size } from "./format.js";
import { missing } from "./missing.js";
import { addressOf, field, Pager, Region } from "./page.js";
import { QUEUE } from "./queues.js";
import { STREAM } from "./streams.js";
import { ttlsOf } from "./ttls.js";
import { short, whole } from "./values.js";

/**
 * What a view needs to load its content.
 * @typedef {object} Reader
 * @property {<T>(name: string, query?: import("./api.js").Query) => Promise<T>} read Calls a method in the table of the server.
 * @property {<T>(name: string, query?: import("./api.js").Query) => Promise<T>} readLater The same, after the content has loaded.
 * @property {string} kind
 * @property {Record<string, string>} query The parameters in the address.
 * @property {string} search The text in the search field.
 * @property {boolean} isFlat Whether keys are listed without folders.
 * @property {(changed: import("./api.js").Query) => string} link The address of this page with other parameters.
 * @property {(name?: string) => Pager} pager
 */

/**
 * @typedef {object} View
 * @property {(reader: Reader) => Promise<import("./dom.js").Content>} load
 * @property {string} [search] The label of the search field, if there is one.
 * @property {string} [since] The label of the field for a start time, if there is one.
 * @property {boolean} [isPrefix] Whether the search also selects changes.
 * @property {boolean} [hasTimers] Whether the content changes without events.
 */

/** @type {Record<string, View>} */
const SINGLES = {
  counter: {
    async load({ read }) {
      /** @type {{value: string}} */
      const { value } = await read("counter");
      return facts({ Value: count(value) });
    },
  },
  value: {
    async load({ read }) {
      /** @type {{value: import("./api.js").Bytes, version: string}} */
      const { value, version } = await read("value", { value_bytes: 65_536 });
      return version === "0"
        ? card("Value", h("p", { class: "empty" }, "Not set."))
        : card(`Version ${version}`, whole(value));
    },
  },
  bloom: {
    hasTimers: true,
    async load({ read }) {
      /** @type {{items: string, capacity: string, bytes: string}} */
      const { items, capacity, bytes } = await read("bloom");
      return facts({ Items: count(items), Capacity: count(capacity), Size: size(bytes) });
    },
  },
  hyperloglog: {
    hasTimers: true,
    async load({ read }) {
      /** @type {{count: string}} */
      const found = await read("hyperloglog");
      return facts({ "Different items, estimated": count(found.count) });
    },
  },
  "count-min": {
    load: () =>
      Promise.resolve(card("Counts", h("p", { class: "empty" }, "A count-min sketch cannot list its items."))),
  },
  "t-digest": {
    hasTimers: true,
    async load({ read }) {
      /** @type {{count: string, min?: number | null, max?: number | null}} */
      const found = await read("t-digest");
      const [min, max] = [found.min, found.max].map((it) => (typeof it === "number" ? rough(it) : "–"));
      return facts({ Numbers: count(found.count), Minimum: min, Maximum: max });
    },
  },
};

const VIEWS = new Map(Object.entries({ ...COLLECTIONS, ...COORDINATION, ...SINGLES, queue: QUEUE, stream: STREAM }));

export const KINDS = [...VIEWS.keys()].sort();

/** The types whose data can expire as a whole. */
const EXPIRING = [...Object.keys(SINGLES), "list", "top-k"];

/**
 * @param {Reader} reader
 * @returns {Promise<boolean>}
 */
async function exists({ read, kind }) {
  try {
    await read("options", { kind });
    return true;
  } catch (error) {
    if (error instanceof ApiError && error.code === "NOT_FOUND") return false;
    throw error;
  }
}

/**
 * @param {View} view
 * @param {Reader} reader
 * @param {() => HTMLElement} whenMissing
 * @returns {Promise<import("./dom.js").Content>}
 */
async function contentOf(view, reader, whenMissing) {
  const { read, kind } = reader;
  const ttl = ttlsOf(read, { kind }, EXPIRING.includes(kind) ? [""] : []);
  const [content, isFound, ttls] = await Promise.all([view.load(reader), exists(reader), ttl]);
  if (isFound) return [ttls.has("") && facts({ "Expires in": ttls.get("") }), ...[content].flat(3)];
  return whenMissing();
}

/**
 * @param {import("./page.js").Page} page
 * @param {import("./page.js").GroupName} group
 * @returns {HTMLElement[]}
 */
export function primitivePage(page, group) {
  const { application = "default", kind = "", name = "" } = page.query;
  const view = VIEWS.get(kind);
  if (!view)
    return [h("p", { class: "problem", role: "alert" }, `invalid parameter "kind": use one of ${KINDS.join(", ")}`)];
  const target = { ...group, application, name };
  const search = () => page.query["search"] ?? "";
  /** @type {Map<string, Pager>} */
  const pagers = new Map();
  let [hasChanged, loaded, streak] = [false, 0, 0];

  /** @type {(signal: AbortSignal) => Reader["read"]} */
  const reading = (signal) => (method, query) => get(`read/${method}`, { ...target, ...query }, signal);
  /** @type {Reader["link"]} */
  const link = (changed) => addressOf(group, "primitive", { ...page.query, ...changed });
  /** @type {Reader["pager"]} */
  const pager = (list = "") => {
    const found = pagers.get(list) ?? new Pager(() => region.reload());
    pagers.set(list, found);
    return found;
  };
  const whenMissing = missing(page, group, () => region.reload());
  /** @type {(signal: AbortSignal) => Promise<import("./dom.js").Content>} */
  const load = (signal) => {
    streak = hasChanged && Date.now() - loaded < 10_000 ? streak + 1 : 0;
    [hasChanged, loaded] = [false, Date.now()];
    const reads = { read: reading(signal), readLater: reading(page.signal) };
    const reader = {
      ...reads,
      kind,
      query: page.query,
      search: search(),
      isFlat: Boolean(page.query["flat"]),
      link,
      pager,
    };
    return contentOf(view, reader, whenMissing);
  };
  // A few changes appear at once. Constant changes must not cause constant reads.
  const afterChange = () => (streak < 5 ? 200 : 5000);
  const region = new Region(page, load, () => (hasChanged ? afterChange() : view.hasTimers ? 5000 : 30_000));

  const changes = new Changes(page, () => (hasChanged = true));
  const follow = () => {
    if (kind === "keyspace") changes.follow("keyspace", { ...target, ...rangeOf(search()) });
    else changes.follow("events", { ...target, kind, prefix: view.isPrefix ? search() : "" });
  };
  follow();
  const searched = () => {
    pagers.clear();
    region.reload();
    follow();
  };
  const title = h(
    "div",
    { class: "title" },
    h(
      "h1",
      {},
      short(name),
      badge("plain", kind),
      application !== "default" && h("small", {}, "in ", short(application)),
    ),
    view.search &&
      h(
        "div",
        { class: "search", role: "search" },
        field(page, "search", view.search, searched),
        view.since && field(page, "since", view.since, searched, { placeholder: "15m, 2026-05-17 03:00" }),
      ),
  );
  return [title, h("div", { class: "with-aside" }, region.element, changes.element)];
}
