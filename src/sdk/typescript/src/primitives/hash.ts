// The type hash.

import { type Codec, Values } from "../codecs.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { type Event, Hash as Service } from "../gen/synod/hash/v1/hash_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/options.js";
import { count, counts, type Flat, flat, type Integer, invalid } from "../protocol/messages.js";
import type { Watch } from "../protocol/watch.js";
import { type CacheOptions, type CacheStats, Keyed } from "./keyed.js";
import {
  type Context,
  expected,
  type KeyWatchOptions,
  mustBeAbsent,
  pages,
  type RangeOptions,
  type TtlOption,
  type VersionOptions,
  type WriteOptions,
} from "./primitive.js";
import { type Versioned, versioned } from "./versioned.js";

const rpc = Service.method;

/** A field with its value and version. */
export interface Field<T> extends Versioned<T> {
  /** The name of the field. */
  name: string;
}

/** Options of `Hash.set`. `ifVersion` needs a single field, and `ttlMs` applies to the fields. */
export interface HashSetOptions extends VersionOptions, TtlOption {
  /** Fail with `ALREADY_EXISTS` if one of the fields exists. */
  ifAbsent?: boolean;
  /** Time until the key expires with all its fields. */
  keyTtlMs?: number;
}

/** Fields were `updated` or `removed`, a key was `deleted`, or the keys of one partition were `cleared`. */
export type HashEvent<T> =
  Exclude<Flat<Event>, { type: "updated" }> | { type: "updated"; key: string; fields: Field<T>[] };

/** A small map under each key. All fields of a key change atomically. */
export class Hash<T> extends Keyed<CacheOptions> {
  protected readonly kind = Kind.HASH;
  protected readonly optionsCase = "hash";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Sets fields of a key. Returns how many were new, and their version. */
  async set(
    key: string,
    values: Readonly<Record<string, T>> | Map<string, T>,
    options: HashSetOptions = {},
  ): Promise<{ added: number; version: bigint }> {
    if (typeof values !== "object") throw invalid("values", values, "an object or Map of fields");
    const entries = values instanceof Map ? [...values] : Object.entries(values);
    const fields = entries.map(([name, value]) => ({ name, value: this.#values.encode(value) }));
    const { ttlMs, ifAbsent, keyTtlMs } = options;
    const isNew = mustBeAbsent(options);
    const request = { key, fields, ttlMs, ifAbsent: isNew || ifAbsent, keyTtlMs, expectedVersion: options.ifVersion };
    const written = this.write(rpc.set, request, options, {
      ifAbsent: true,
      keyTtlMs: true,
      ifVersion: true,
      ttlMs: true,
    });
    const { added, version } = await (isNew ? this.conditional(written) : written);
    return { added: count(added), version };
  }

  /** Returns a field, if it exists. */
  async get(key: string, name: string, options: CallOptions = {}): Promise<Field<T> | undefined> {
    return (await this.getMany(key, [name], options))[0];
  }

  /** Returns those of the fields that exist, from one point in time. */
  async getMany(key: string, names: readonly string[], options: CallOptions = {}): Promise<Field<T>[]> {
    return toFields(key, (await this.read(rpc.get, { key, names }, options)).fields, this.#values);
  }

  /** Yields the fields of a key in order. */
  fields(key: string, options: RangeOptions = {}): AsyncGenerator<Field<T>, void> {
    return pages("", async (after) => {
      const { fields, more } = await this.read(
        rpc.fields,
        { key, after, start: options.start, end: options.end },
        options,
        { start: true, end: true },
      );
      return [toFields(key, fields, this.#values), more ? fields.at(-1)?.name : undefined];
    });
  }

  /** Returns the number of fields of a key. */
  async count(key: string, options: CallOptions = {}): Promise<number> {
    return count((await this.read(rpc.fields, { key, limit: 1 }, options)).total);
  }

  /** Adds to a field that is a 64-bit integer in decimal text, and returns the sum. A missing field counts as 0. */
  async increment(key: string, name: string, delta: Integer = 1, options: WriteOptions = {}): Promise<bigint> {
    return (await this.write(rpc.increment, { key, name, delta }, options)).value;
  }

  /** Removes fields, and returns how many existed. */
  async remove(key: string, names: readonly string[], options: VersionOptions = {}): Promise<number> {
    return count(
      (await this.write(rpc.remove, { key, names, expectedVersion: expected(options) }, options, { ifVersion: true }))
        .removed,
    );
  }

  /** Removes a key, and returns how many fields it had. */
  async removeKey(key: string, options: WriteOptions = {}): Promise<number> {
    return count((await this.write(rpc.delete, { key }, options)).removed);
  }

  /** Removes a key after `ttlMs`. `null` cancels that. Fails with `NOT_FOUND` if the key does not exist. */
  async expire(key: string, ttlMs: number | null, options: WriteOptions = {}): Promise<void> {
    await this.write(rpc.expire, { key, ttlMs: ttlMs ?? undefined }, options);
  }

  /** Returns the statistics of a cache. */
  async stats(options: CallOptions = {}): Promise<CacheStats> {
    return counts(await this.read(Group.method.stats, { kind: this.kind }, options));
  }

  /** Starts a watch. The events of one key are in order. */
  watch(options: KeyWatchOptions = {}): Promise<Watch<HashEvent<T>>> {
    return this.changes(
      "hash",
      options,
      (wire) =>
        this.#values.event((values): HashEvent<T> | undefined => {
          const event = flat(wire);
          return event?.type === "updated" ? { ...event, fields: toFields(event.key, event.fields, values) } : event;
        }),
      { key: true, prefix: true },
    );
  }
}

function toFields<T>(key: string, fields: Field<Uint8Array>[], values: Values<T>): Field<T>[] {
  return fields.map((field) => ({ name: field.name, ...versioned(field, values.at(key)) }));
}
