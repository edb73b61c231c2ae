// The type indexed-map.

import { type Codec, Values } from "../codecs.js";
import { IndexedMap as Service } from "../gen/synod/indexed_map/v1/indexed_map_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/options.js";
import { count, type Integer, present } from "../protocol/messages.js";
import type { Watch } from "../protocol/watch.js";
import type { Entry } from "./map.js";
import {
  type CollectionOptions,
  Configurable,
  type Context,
  expected,
  type KeyWatchOptions,
  pages,
  type TtlOption,
  type VersionOptions,
  type WriteOptions,
} from "./primitive.js";
import { Written } from "./versioned.js";

const rpc = Service.method;

/** An entry with its place in the order. */
export interface IndexedEntry<T> extends Entry<T> {
  /** 1, 2, 3, and so on. No index is used twice. */
  index: bigint;
}

/** Limits a listing of an indexed map. */
export interface IndexOptions extends CallOptions {
  /** Start after this index, or before it with `backward`. */
  after?: Integer;
  /** Only smaller indexes. */
  end?: Integer;
  /** Start with the last entry. */
  backward?: boolean;
}

/** A change of an indexed map. */
export type IndexedMapEvent<T> =
  | { type: "cleared" }
  | (IndexedEntry<T> &
      ({ type: "appended" } | { type: "updated"; previous: IndexedEntry<T> } | { type: "removed"; expired: boolean }));

function select(keyOrIndex: string | Integer): { key: string } | { index: Integer } {
  return typeof keyOrIndex === "string" ? { key: keyOrIndex } : { index: keyOrIndex };
}

/** A map that keeps the order in which entries were added. A string selects by key, and a number by index. */
export class IndexedMap<T> extends Configurable<CollectionOptions> {
  protected readonly kind = Kind.INDEXED_MAP;
  protected readonly optionsCase = "indexedMap";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Adds an entry at the end. Fails with `ALREADY_EXISTS` if the key exists. */
  async append(
    key: string,
    value: T,
    options: WriteOptions & TtlOption = {},
  ): Promise<{ index: bigint; version: bigint }> {
    const { index, version } = await this.write(
      rpc.append,
      { key, value: this.#values.encode(value), ttlMs: options.ttlMs },
      options,
      { ttlMs: true },
    );
    return { index, version };
  }

  /** Returns an entry, if it exists. */
  async get(keyOrIndex: string | Integer, options: CallOptions = {}): Promise<IndexedEntry<T> | undefined> {
    const found = await this.optional(this.read(rpc.get, select(keyOrIndex), options));
    return found && this.#entry(found.entry);
  }

  /** Replaces a value. Fails with `NOT_FOUND` if the entry does not exist. */
  async update(keyOrIndex: string | Integer, value: T, options: VersionOptions & TtlOption = {}): Promise<Written<T>> {
    const request = {
      ...select(keyOrIndex),
      value: this.#values.encode(value),
      ttlMs: options.ttlMs,
      expectedVersion: expected(options),
    };
    return new Written(await this.write(rpc.update, request, options, { ifVersion: true, ttlMs: true }), this.#values);
  }

  /** Removes an entry and returns it, if it existed. */
  async remove(keyOrIndex: string | Integer, options: VersionOptions = {}): Promise<IndexedEntry<T> | undefined> {
    const request = { ...select(keyOrIndex), expectedVersion: expected(options) };
    const found = await this.optional(this.write(rpc.remove, request, options, { ifVersion: true }));
    return found && this.#entry(found.removed, this.#values, true);
  }

  /** Yields the entries in the order of their indexes. */
  entries(options: IndexOptions = {}): AsyncGenerator<IndexedEntry<T>, void> {
    return pages(options.after ?? 0, async (after) => {
      const { entries, more } = await this.read(
        rpc.list,
        { after, end: options.end, backward: options.backward },
        options,
        { after: true, end: true, backward: true },
      );
      return [entries.map((entry) => this.#entry(entry)), more ? entries.at(-1)?.index : undefined];
    });
  }

  /** Returns the entry that `entries` would yield first: with `backward` the last one, with `after` a neighbor. */
  async first(options: IndexOptions = {}): Promise<IndexedEntry<T> | undefined> {
    const { after, end, backward } = options;
    const [entry] = (
      await this.read(rpc.list, { after, end, backward, limit: 1 }, options, { after: true, end: true, backward: true })
    ).entries;
    return entry && this.#entry(entry);
  }

  /** Returns the number of entries. */
  async size(options: CallOptions = {}): Promise<number> {
    return count((await this.read(rpc.list, { limit: 1 }, options)).total);
  }

  /** Removes all entries, and returns their number. */
  async clear(options: WriteOptions = {}): Promise<number> {
    return count((await this.write(rpc.clear, {}, options)).removed);
  }

  /** Starts a watch. */
  watch(options: KeyWatchOptions = {}): Promise<Watch<IndexedMapEvent<T>>> {
    return this.changes(
      "indexedMap",
      options,
      ({ event: { case: type, value } }) =>
        this.#values.event((values): IndexedMapEvent<T> | undefined => {
          if (!type || type === "cleared") return type && { type };
          const entry = this.#entry(value.entry, values);
          if (type === "updated") return { type, ...entry, previous: this.#entry(value.previous, values) };
          return type === "removed" ? { type, ...entry, expired: value.expired } : { type, ...entry };
        }),
      { key: true, prefix: true },
    );
  }

  #entry(entry: IndexedEntry<Uint8Array> | undefined, values = this.#values, written = false): IndexedEntry<T> {
    const { index, key, value, version } = present(entry);
    return { index, key, value: values.at(key, written)(value), version };
  }
}
