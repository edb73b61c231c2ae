// The type map.

import { type Codec, Values } from "../codecs.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { Map as Service, type TransactRequest_Operation } from "../gen/synod/map/v1/map_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checkNames } from "../protocol/options.js";
import { bounded, counts, type Init, type Integer, invalid } from "../protocol/messages.js";
import type { Watch } from "../protocol/watch.js";
import { type CacheOptions, type CacheStats, Keyed, type Snapshot } from "./keyed.js";
import { LocalCopy, type LocalCopyOptions } from "./local-copy.js";
import {
  type Context,
  expected,
  type InitialWatchOptions,
  type ListOptions,
  mustBeAbsent,
  type TtlOption,
  unversioned,
  type VersionOptions,
  type WriteOptions,
} from "./primitive.js";
import { type Versioned, versioned, Written } from "./versioned.js";

const rpc = Service.method;

/** A key with its value and version. */
export interface Entry<T> extends Versioned<T> {
  /** The key. */
  key: string;
}

/** A change of an entry. A removal has the entry that was removed. */
export type MapEvent<T> = Entry<T> &
  (
    | { type: "inserted" }
    | { type: "updated"; previous: Versioned<T> }
    | { type: "removed"; expired: boolean; evicted: boolean }
  );

/** One step of a transaction. `check` requires a version, or with 0 that the key does not exist. A `put` with `ifVersion` 0 is an `insert`. */
export type MapOperation<T> = { key: string } & (
  | { op: "put" | "update"; value: T; ttlMs?: number; ifVersion?: Integer }
  | { op: "insert"; value: T; ttlMs?: number }
  | { op: "remove"; ifVersion?: Integer }
  | { op: "check"; version: Integer }
  | { op: "read" }
);

/** The option for a write that changes only the value. */
export interface KeepTtlOption {
  /** An existing entry keeps its TTL. With `put`, `ttlMs` then applies only to a new entry. */
  keepTtl?: boolean;
}

function keepsTtl({ keepTtl = false }: KeepTtlOption): boolean {
  if (typeof keepTtl !== "boolean") throw invalid("keepTtl", keepTtl, "true or false");
  return keepTtl;
}

/** Keys with values. With an eviction policy, it is a cache. */
export class SynodMap<T> extends Keyed<CacheOptions> {
  protected readonly kind = Kind.MAP;
  protected readonly optionsCase = "map";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Returns the value of a key, if it exists. */
  async get(key: string, options: CallOptions = {}): Promise<Versioned<T> | undefined> {
    const found = await this.optional(this.read(rpc.get, { key }, options));
    return found && versioned(found, this.#values.at(key));
  }

  /** Returns whether a key exists. */
  async has(key: string, options: CallOptions = {}): Promise<boolean> {
    return (await this.optional(this.read(rpc.get, { key }, options))) !== undefined;
  }

  /** Sets an entry. With `skipIfEqual`, an equal value keeps its version if there is no TTL, or with `keepTtl`. */
  async put(
    key: string,
    value: T,
    options: VersionOptions & TtlOption & KeepTtlOption & { skipIfEqual?: boolean } = {},
  ): Promise<Written<T>> {
    const { ttlMs, skipIfEqual } = options;
    const own = { ifVersion: true, ttlMs: true, skipIfEqual: true, keepTtl: true } as const;
    const entry = { key, value: this.#values.encode(value), ttlMs };
    const method = keepsTtl(options) ? rpc.putKeepTtl : rpc.put;
    const response = mustBeAbsent(options)
      ? this.conditional(this.write(rpc.insert, entry, unversioned(options), own))
      : this.write(method, { ...entry, skipIfEqual, expectedVersion: expected(options) }, options, own);
    return new Written(await response, this.#values, key);
  }

  /** Creates an entry. Fails with `ALREADY_EXISTS` if the key exists. */
  async insert(key: string, value: T, options: WriteOptions & TtlOption = {}): Promise<Written<T>> {
    const request = { key, value: this.#values.encode(value), ttlMs: options.ttlMs };
    return new Written(await this.write(rpc.insert, request, options, { ttlMs: true }), this.#values, key);
  }

  /** Replaces an entry. Fails with `NOT_FOUND` if the key does not exist. */
  async update(key: string, value: T, options: VersionOptions & TtlOption & KeepTtlOption = {}): Promise<Written<T>> {
    const request = {
      key,
      value: this.#values.encode(value),
      ttlMs: options.ttlMs,
      expectedVersion: expected(options),
    };
    const method = keepsTtl(options) ? rpc.updateKeepTtl : rpc.update;
    return new Written(
      await this.write(method, request, options, { ifVersion: true, ttlMs: true, keepTtl: true }),
      this.#values,
      key,
    );
  }

  /** Sets the TTL of an entry, or ends it with `null`, without a new version or an event. Returns whether the key exists. */
  async expire(key: string, ttlMs: number | null, options: WriteOptions = {}): Promise<boolean> {
    const request = { key, ttlMs: ttlMs === null ? undefined : bounded("ttlMs", ttlMs, 1, Number.MAX_SAFE_INTEGER) };
    return (await this.optional(this.write(rpc.expire, request, options))) !== undefined;
  }

  /** Adds to a value that is a 64-bit integer in decimal text, and returns the sum. A missing entry counts as 0. */
  async increment(key: string, delta: Integer = 1, options: WriteOptions = {}): Promise<bigint> {
    return (await this.write(rpc.increment, { key, delta }, options)).value;
  }

  /** Removes an entry and returns it, if it existed. */
  async remove(key: string, options: VersionOptions = {}): Promise<Versioned<T> | undefined> {
    const found = await this.optional(
      this.write(rpc.remove, { key, expectedVersion: expected(options) }, options, { ifVersion: true }),
    );
    return found && versioned(found.removed, this.#values.at(key, true));
  }

  /** Executes all operations or none, each on another key. Returns their results; `previous` has what `read` found. */
  async transact(steps: readonly MapOperation<T>[], options: WriteOptions = {}): Promise<Written<T>[]> {
    const operations = steps.map((step) => ({ operation: this.#operation(step) }));
    const { results } = await this.write(rpc.transact, { operations }, options);
    return results.map((result, at) => new Written(result, this.#values, steps[at]?.key));
  }

  /** Yields the entries in the order of their keys. */
  async *entries(options: ListOptions = {}): AsyncGenerator<Entry<T>, void> {
    for await (const { entries } of this.chunks(options)) for (const entry of entries) yield this.#entry(entry);
  }

  /** Returns all entries, with the cursor for a watch of the later changes. */
  snapshot(options: ListOptions = {}): Promise<Snapshot<Entry<T>>> {
    return this.collect(options, (entry) => this.#entry(entry));
  }

  /** Loads the map, and returns a complete copy that stays current. */
  localCopy(options: LocalCopyOptions = {}): Promise<LocalCopy<T>> {
    const [{ core }, list] = [this.context, this.chunks.bind(this)];
    return LocalCopy.load({ core, reference: () => this.reference, values: this.#values, list }, options);
  }

  /** Returns the statistics of a cache. */
  async stats(options: CallOptions = {}): Promise<CacheStats> {
    return counts(await this.read(Group.method.stats, { kind: this.kind }, options));
  }

  /** Starts a watch. The events of one key are in order. */
  watch(options: InitialWatchOptions = {}): Promise<Watch<MapEvent<T> & { initial?: true }>> {
    return this.changesAfterEntries(
      "map",
      options,
      ({ key, event }) =>
        this.#values.event((values): MapEvent<T> | undefined => {
          if (!event.case) return undefined;
          const decode = values.at(key);
          const entry = { key, ...versioned(event.value.value, decode) };
          if (event.case === "inserted") return { type: "inserted", ...entry };
          if (event.case === "updated")
            return { type: "updated", ...entry, previous: versioned(event.value.previous, decode) };
          return { type: "removed", ...entry, expired: event.value.expired, evicted: event.value.evicted };
        }),
      (entry) => this.#values.event((values): MapEvent<T> => ({ type: "inserted", ...this.#entry(entry, values) })),
    );
  }

  #entry(entry: Entry<Uint8Array>, values = this.#values): Entry<T> {
    return { key: entry.key, ...versioned(entry, values.at(entry.key)) };
  }

  #operation(step: MapOperation<T>): Init<TransactRequest_Operation>["operation"] {
    const { key } = step;
    const { encode } = this.#values;
    switch (step.op) {
      case "put":
      case "update":
        checkNames(step, { op: true, key: true, value: true, ttlMs: true, ifVersion: true });
        if (step.op === "put" && mustBeAbsent(step))
          return { case: "insert", value: { key, value: encode(step.value), ttlMs: step.ttlMs } };
        return {
          case: step.op,
          value: { key, value: encode(step.value), ttlMs: step.ttlMs, expectedVersion: expected(step) },
        };
      case "insert":
        checkNames(step, { op: true, key: true, value: true, ttlMs: true });
        return { case: "insert", value: { key, value: encode(step.value), ttlMs: step.ttlMs } };
      case "remove":
        checkNames(step, { op: true, key: true, ifVersion: true });
        return { case: "remove", value: { key, expectedVersion: expected(step) } };
      case "check":
        checkNames(step, { op: true, key: true, version: true });
        return { case: "check", value: { key, expectedVersion: step.version } };
      case "read":
        checkNames(step, { op: true, key: true });
        return { case: "read", value: { key } };
      default:
        throw invalid("an operation", step, "the op put, insert, update, remove, check or read");
    }
  }
}
