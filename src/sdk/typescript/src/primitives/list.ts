// The type list.

import { type Codec, Values } from "../codecs.js";
import { List as Service } from "../gen/synod/list/v1/list_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/options.js";
import { count, invalid } from "../protocol/messages.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { type CollectionOptions, Configurable, type Context, pages, type VersionOptions } from "./primitive.js";

const rpc = Service.method;

/** Options of a move, which by default takes the first value and adds it at the end. */
export interface MoveOptions extends VersionOptions {
  /** Take the last value. */
  fromBack?: boolean;
  /** Add it at the front. */
  toFront?: boolean;
}

/** A change of a list. After `trimmed`, only the values from `start` to before `end` remain. */
export type ListEvent<T> =
  | { type: "inserted" | "removed"; position: number; values: T[] }
  | { type: "updated"; position: number; value: T; previous: T }
  | { type: "trimmed"; start: number; end: number }
  | { type: "cleared" };

export function encodeAll<T>(values: readonly T[], codec: Values<T>): Uint8Array[] {
  if (!(values instanceof Array)) throw invalid("values", values, "an array");
  return values.map(codec.encode);
}

/** Values in order. Positions start at 0. The version belongs to the whole list, and is 0 while it is empty. */
export class List<T> extends Configurable<CollectionOptions> {
  protected readonly kind = Kind.LIST;
  protected readonly optionsCase = "list";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Adds values at the end, and returns the new length. */
  append(values: readonly T[], options: VersionOptions = {}): Promise<number> {
    return this.#insert(undefined, values, options);
  }

  /** Adds values before a position, and returns the new length. */
  insert(position: number, values: readonly T[], options: VersionOptions = {}): Promise<number> {
    return this.#insert(position, values, options);
  }

  /** Returns the value at a position, if there is one. */
  async get(position: number, options: CallOptions = {}): Promise<T | undefined> {
    return (await this.read(rpc.get, { position, limit: 1 }, options)).values.map(this.#values.decode)[0];
  }

  /** Replaces the value at a position, and returns the new version. */
  async set(position: number, value: T, options: VersionOptions = {}): Promise<bigint> {
    const request = { position, value: this.#values.encode(value), expectedVersion: options.ifVersion };
    return (await this.write(rpc.set, request, options, { ifVersion: true })).version;
  }

  /** Removes up to `count` values from a position on, by default one, and returns them. */
  async remove(position: number, options: VersionOptions & { count?: number } = {}): Promise<T[]> {
    if (options.count === 0) throw invalid("count", 0, "at least 1");
    const request = { position, count: options.count, expectedVersion: options.ifVersion };
    return (await this.write(rpc.remove, request, options, { ifVersion: true, count: true })).values.map(
      this.#values.decodeWritten,
    );
  }

  /** Yields the values from `start` on. A long list is read in pages, between which it can change. */
  values(options: CallOptions & { start?: number } = {}): AsyncGenerator<T, void> {
    return pages(options.start ?? 0, async (position) => {
      const { values, len } = await this.read(rpc.get, { position }, options, { start: true });
      const next = position + values.length;
      return [values.map(this.#values.decode), next < len ? next : undefined];
    });
  }

  /** Returns the length. */
  async size(options: CallOptions = {}): Promise<number> {
    return count((await this.read(rpc.get, { limit: 1 }, options)).len);
  }

  /** Returns the version. */
  async version(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.get, { limit: 1 }, options)).version;
  }

  /** Keeps only the values from `start` to before `end`, and returns how many it has removed. */
  async trim(start: number, end?: number, options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.trim, { start, end }, options, { ifVersion: true })).removed);
  }

  /** Removes all values, and returns their number. */
  async clear(options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.clear, {}, options, { ifVersion: true })).removed);
  }

  /** Removes all values after `ttlMs`. `null` cancels that. */
  async expire(ttlMs: number | null, options: VersionOptions = {}): Promise<void> {
    await this.write(rpc.expire, { ttlMs: ttlMs ?? undefined }, options, { ifVersion: true });
  }

  /**
   * Moves a value to another list, and returns it, if there was one. It is never lost, but between partitions it is in
   * neither list for a moment.
   */
  async moveTo(destination: string, options: MoveOptions = {}): Promise<T | undefined> {
    const { value } = await this.write(
      rpc.move,
      { destination, fromBack: options.fromBack, toFront: options.toFront },
      options,
      { fromBack: true, toFront: true, ifVersion: true },
    );
    return value && this.#values.decodeWritten(value);
  }

  /** Starts a watch. */
  watch(options: WatchOptions = {}): Promise<Watch<ListEvent<T>>> {
    return this.changes("list", options, ({ event: { case: type, value } }) =>
      this.#values.event(({ decode }): ListEvent<T> | undefined => {
        switch (type) {
          case "inserted":
          case "removed":
            return { type, position: count(value.position), values: value.values.map(decode) };
          case "updated":
            return {
              type,
              position: count(value.position),
              value: decode(value.value),
              previous: decode(value.previous),
            };
          case "trimmed":
            return { type, start: count(value.start), end: count(value.end) };
          default:
            return type && { type };
        }
      }),
    );
  }

  async #insert(position: number | undefined, values: readonly T[], options: VersionOptions): Promise<number> {
    const request = { position, values: encodeAll(values, this.#values), expectedVersion: options.ifVersion };
    return count((await this.write(rpc.insert, request, options, { ifVersion: true })).len);
  }
}
