// The type counter.

import { Counter as Service } from "../gen/synod/counter/v1/counter_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/options.js";
import type { Integer } from "../protocol/messages.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { Configurable, type DefaultTtlOptions, type WriteOptions } from "./primitive.js";

const rpc = Service.method;

/** A 64-bit signed integer, initially 0. An overflow is `INVALID`, and the value stays. */
export class Counter extends Configurable<DefaultTtlOptions> {
  protected readonly kind = Kind.COUNTER;
  protected readonly optionsCase = "counter";

  /** Returns the value. */
  async get(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.get, {}, options)).value;
  }

  /** Sets the value, and returns the previous one. With `ifValue`, fails with `CONFLICT` if that was another one. */
  async set(value: Integer, options: WriteOptions & { ifValue?: Integer } = {}): Promise<bigint> {
    if (options.ifValue === undefined)
      return (await this.write(rpc.set, { value }, options, { ifValue: true })).previous;
    await this.write(rpc.update, { value, expected: options.ifValue }, options, { ifValue: true });
    return BigInt(options.ifValue);
  }

  /** Adds to the value, and returns the new one. */
  async increment(delta: Integer = 1, options: WriteOptions = {}): Promise<bigint> {
    return (await this.write(rpc.increment, { delta }, options)).value;
  }

  /** Subtracts from the value, and returns the new one. */
  async decrement(delta: Integer = 1, options: WriteOptions = {}): Promise<bigint> {
    return (await this.write(rpc.decrement, { delta }, options)).value;
  }

  /** Sets the value to 0 after `ttlMs`. `null` cancels that. */
  async expire(ttlMs: number | null, options: WriteOptions = {}): Promise<void> {
    await this.write(rpc.expire, { ttlMs: ttlMs ?? undefined }, options);
  }

  /** Starts a watch of the value. */
  watch(options: WatchOptions = {}): Promise<Watch<{ value: bigint; previous: bigint }>> {
    return this.changes("counter", options, ({ value, previous }) => ({ value, previous }));
  }
}
