// The type multimap.

import { randomBytes } from "node:crypto";
import { CombineRequest_Operation as Operation, Group } from "../gen/synod/group/v1/group_pb.js";
import { type Event, MultiMap as Service } from "../gen/synod/multimap/v1/multimap_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checked } from "../protocol/options.js";
import { count, type Flat, flat } from "../protocol/messages.js";
import type { Watch } from "../protocol/watch.js";
import { Keyed } from "./keyed.js";
import {
  type CollectionOptions,
  type KeyWatchOptions,
  pages,
  type RangeOptions,
  type VersionOptions,
} from "./primitive.js";

const rpc = Service.method;

/** The `values` of a `key` were `added`, `removed` or `replaced`, or the keys of one partition were `cleared`. */
export type MultiMapEvent = Flat<Event>;

/** A sorted set of strings under each key. */
export class MultiMap extends Keyed<CollectionOptions> {
  protected readonly kind = Kind.MULTIMAP;
  protected readonly optionsCase = "multimap";

  /** Adds values to a key, and returns how many were new. */
  async add(key: string, values: readonly string[], options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.add, { key, values }, options, { ifVersion: true })).added);
  }

  /** Removes values from a key, and returns how many existed. */
  async remove(key: string, values: readonly string[], options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.remove, { key, values }, options, { ifVersion: true })).removed);
  }

  /** Replaces all values of a key, and returns how many it had. Without values, removes the key. */
  async replace(key: string, values: readonly string[], options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.replace, { key, values }, options, { ifVersion: true })).replaced);
  }

  /** Returns whether a key has a value. */
  async has(key: string, value: string, options: CallOptions = {}): Promise<boolean> {
    return (await this.read(rpc.contains, { key, value }, options)).contains;
  }

  /** Returns the number of values of a key. */
  async count(key: string, options: CallOptions = {}): Promise<number> {
    return count((await this.read(rpc.get, { key, limit: 1 }, options)).total);
  }

  /** Yields the values of a key in order. */
  values(key: string, options: RangeOptions = {}): AsyncGenerator<string, void> {
    return pages("", async (after) => {
      const { values, more } = await this.read(
        rpc.get,
        { key, after, start: options.start, end: options.end },
        options,
        { start: true, end: true },
      );
      return [values, more ? values.at(-1) : undefined];
    });
  }

  /** Returns a random value of a key, if it exists. */
  async sample(key: string, options: CallOptions = {}): Promise<string | undefined> {
    const random = randomBytes(8).readBigUInt64BE();
    return (await this.optional(this.read(rpc.sample, { key, random }, options)))?.value;
  }

  /** Yields the values that any of the keys has. */
  union(keys: readonly string[], options: CallOptions = {}): AsyncGenerator<string, void> {
    return this.#combine(Operation.UNION, keys, options);
  }

  /** Yields the values that all keys have. */
  intersection(keys: readonly string[], options: CallOptions = {}): AsyncGenerator<string, void> {
    return this.#combine(Operation.INTERSECTION, keys, options);
  }

  /** Yields the values that only the first key has. */
  difference(keys: readonly string[], options: CallOptions = {}): AsyncGenerator<string, void> {
    return this.#combine(Operation.DIFFERENCE, keys, options);
  }

  /** Removes a key after `ttlMs`. `null` cancels that. Fails with `NOT_FOUND` if the key does not exist. */
  async expire(key: string, ttlMs: number | null, options: VersionOptions = {}): Promise<void> {
    await this.write(rpc.expire, { key, ttlMs: ttlMs ?? undefined }, options, { ifVersion: true });
  }

  /** Returns the version of a key, or 0 if it does not exist. */
  async version(key: string, options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.version, { key }, options)).version;
  }

  /** Starts a watch. The events of one key are in order. */
  watch(options: KeyWatchOptions = {}): Promise<Watch<MultiMapEvent>> {
    return this.changes("multimap", options, flat, { key: true, prefix: true });
  }

  async *#combine(operation: Operation, keys: readonly string[], options: CallOptions): AsyncGenerator<string, void> {
    let after = "";
    const request = () => ({ primitive: this.reference, operation, keys, after });
    for await (const [{ values }] of this.context.core.stream(Group.method.combine, request, checked(options))) {
      yield* values;
      after = values.at(-1) ?? after;
    }
  }
}
