// What the types share whose keys are distributed over all partitions.

import { Group, type ListResponse } from "../gen/synod/group/v1/group_pb.js";
import type { Entry } from "../gen/synod/map/v1/map_pb.js";
import { type CallOptions, checked } from "../protocol/options.js";
import { count, type Integer, invalid, present } from "../protocol/messages.js";
import { formatCursor, type Listing, type Watch } from "../protocol/watch.js";
import {
  type Case,
  Configurable,
  type EventOf,
  type InitialWatchOptions,
  type ListOptions,
  type WriteOptions,
} from "./primitive.js";

/** Options of a map or hash. */
export interface CacheOptions {
  /** Makes it a cache. Each partition enforces an equal share of the limits. */
  eviction?: {
    /** The most keys. */
    maxEntries?: Integer;
    /** The total size of keys and values. */
    maxBytes?: Integer;
    /** Which key is evicted first. Default: `leastRecentlyUsed`. */
    policy?: "leastRecentlyUsed" | "leastFrequentlyUsed" | "oldest";
    /** TTL of writes that have none. */
    defaultTtlMs?: Integer;
  };
}

/** Statistics of a cache. Hits and misses are approximate. */
export type CacheStats = Record<"entries" | "bytes" | "hits" | "misses" | "evictions" | "expirations", number>;

/** A complete listing. */
export interface Snapshot<T> {
  /** The entries or elements, in order. */
  items: T[];
  /** Watch `after` this cursor to miss no later change. If the listing was interrupted, it can have some of them. */
  cursor: string;
}

/** A map, set, multimap or hash. An operation on all keys covers each partition at its own point in time. */
export abstract class Keyed<O extends object> extends Configurable<O> {
  /** Returns the number of keys. */
  async size(options: CallOptions = {}): Promise<number> {
    return count((await this.read(Group.method.len, { kind: this.kind }, options)).len);
  }

  /** Removes all keys, and returns their number. */
  async clear(options: WriteOptions = {}): Promise<number> {
    return count((await this.write(Group.method.clear, { kind: this.kind }, options)).removed);
  }

  /** Yields the keys in order. */
  async *keys(options: ListOptions = {}): AsyncGenerator<string, void> {
    for await (const { entries } of this.chunks(options)) for (const { key } of entries) yield key;
  }

  protected async *chunks(options: ListOptions): AsyncGenerator<ListResponse, void> {
    const limits = checked(options, { prefix: true, start: true, end: true, limit: true });
    const { prefix, start, end } = options;
    let { limit } = options;
    if (limit === 0) throw invalid("limit", limit, "at least 1, or no limit");
    let after = "";
    const request = () => ({ primitive: this.reference, kind: this.kind, prefix, start, end, after, limit });
    for await (const [chunk] of this.context.core.stream(Group.method.list, request, limits)) {
      yield chunk;
      after = chunk.entries.at(-1)?.key ?? after;
      if (limit !== undefined && (limit -= chunk.entries.length) <= 0) return;
    }
  }

  /** Starts a watch that can begin with the existing entries. */
  protected async changesAfterEntries<C extends Case, E extends object>(
    type: C,
    options: InitialWatchOptions,
    convert: (event: EventOf<C>) => E | undefined,
    toEvent: (entry: Entry) => E,
  ): Promise<Watch<E & { initial?: true }>> {
    const limits = checked(options, { after: true, key: true, prefix: true, initial: true });
    const { after, key, prefix, initial = false } = options;
    if (typeof initial !== "boolean") throw invalid("initial", initial, "true or false");
    const range = key === undefined ? { prefix } : { prefix, start: key, limit: 1 };
    const chunks = this.chunks.bind(this);
    const listing: Listing<E> = async function* (limits) {
      for await (const { entries, cursor } of chunks({ ...limits, ...range })) {
        const found = entries.filter((entry) => key === undefined || entry.key === key);
        yield {
          events: found.map((entry) => Object.assign(toEvent(entry), { initial })),
          positions: cursor?.positions,
        };
      }
    };
    return this.startWatch(type, options, initial && !after ? listing : after, limits, convert);
  }

  protected async collect<T>(options: ListOptions, convert: (entry: Entry) => T): Promise<Snapshot<T>> {
    const items: T[] = [];
    let first: ListResponse["cursor"];
    for await (const { entries, cursor } of this.chunks(options)) {
      first ??= cursor;
      for (const entry of entries) items.push(convert(entry));
    }
    return { items, cursor: formatCursor(present(first).positions) };
  }
}
