// The type value.

import { type Codec, Values } from "../codecs.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { Value as Service } from "../gen/synod/value/v1/value_pb.js";
import { type CallOptions, checked } from "../protocol/options.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import {
  type Context,
  expected,
  mustBeAbsent,
  unversioned,
  Primitive,
  type TtlOption,
  type VersionOptions,
  type WriteOptions,
} from "./primitive.js";
import { type Versioned, versioned, Written } from "./versioned.js";

const rpc = Service.method;

/** A change of a value. A removal has the value that was removed. */
export type ValueEvent<T> = Versioned<T> &
  ({ type: "inserted" } | { type: "updated"; previous: Versioned<T> } | { type: "removed"; expired: boolean });

/** One value with a version. */
export class Value<T> extends Primitive {
  protected readonly kind = Kind.VALUE;
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Returns the value, if there is one. */
  async get(options: CallOptions = {}): Promise<Versioned<T> | undefined> {
    const found = await this.optional(this.read(rpc.get, {}, options));
    return found && versioned(found, this.#values.decode);
  }

  /** Sets the value. */
  async set(value: T, options: VersionOptions & TtlOption = {}): Promise<Written<T>> {
    checked(options, { ifFence: true, ifVersion: true, ttlMs: true });
    if (mustBeAbsent(options)) return this.conditional(this.insert(value, unversioned(options)));
    if (options.ifVersion !== undefined) return this.conditional(this.update(value, options));
    return new Written(
      await this.write(rpc.set, { value: this.#values.encode(value), ttlMs: options.ttlMs }, options, {
        ifVersion: true,
        ttlMs: true,
      }),
      this.#values,
    );
  }

  /** Sets the value. Fails with `ALREADY_EXISTS` if there is one. */
  async insert(value: T, options: WriteOptions & TtlOption = {}): Promise<Written<T>> {
    return new Written(
      await this.write(rpc.insert, { value: this.#values.encode(value), ttlMs: options.ttlMs }, options, {
        ttlMs: true,
      }),
      this.#values,
    );
  }

  /** Replaces the value. Fails with `NOT_FOUND` if there is none. */
  async update(value: T, options: VersionOptions & TtlOption = {}): Promise<Written<T>> {
    const request = { value: this.#values.encode(value), ttlMs: options.ttlMs, expectedVersion: expected(options) };
    return new Written(await this.write(rpc.update, request, options, { ifVersion: true, ttlMs: true }), this.#values);
  }

  /** Removes the value and returns it, if there was one. */
  async remove(options: VersionOptions = {}): Promise<Versioned<T> | undefined> {
    const found = await this.optional(
      this.write(rpc.delete, { expectedVersion: expected(options) }, options, { ifVersion: true }),
    );
    return found && versioned(found.previous, this.#values.decodeWritten);
  }

  /** Starts a watch of the value. */
  watch(options: WatchOptions = {}): Promise<Watch<ValueEvent<T>>> {
    return this.changes("value", options, ({ event }) =>
      this.#values.event(({ decode }): ValueEvent<T> | undefined => {
        if (!event.case) return undefined;
        const value = versioned(event.value.value, decode);
        if (event.case === "created") return { type: "inserted", ...value };
        if (event.case === "deleted") return { type: "removed", ...value, expired: event.value.expired };
        return { type: "updated", ...value, previous: versioned(event.value.previous, decode) };
      }),
    );
  }
}
