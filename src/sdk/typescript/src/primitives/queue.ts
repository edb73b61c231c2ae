// The type queue.

import { type Codec, Values } from "../codecs.js";
import { type Event, type Message, Queue as Service } from "../gen/synod/queue/v1/queue_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/core.js";
import { count, counts, bounded, type Flat, flat, type Integer } from "../protocol/messages.js";
import type { Subscription } from "../protocol/subscription.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { encodeAll, type MoveOptions } from "./list.js";
import {
  type CollectionOptions,
  Configurable,
  type Context,
  pages,
  type TtlOption,
  type VersionOptions,
  type WriteOptions,
} from "./primitive.js";
import { consume, type PrefetchOptions, receive, type WaitOptions } from "./receiving.js";

const rpc = Service.method;

/** Options of a queue. */
export interface QueueOptions extends CollectionOptions {
  /** A message becomes a dead letter when this many deliveries have failed. */
  maxDeliveries?: number;
}

/** Options of `push`. */
export interface PushOptions extends VersionOptions, TtlOption {
  /** Add at the front. */
  front?: boolean;
  /** 0 to 255. Higher priorities are delivered first. */
  priority?: number;
  /** Time until the message can be delivered. */
  delayMs?: number;
}

/** How a queue delivers messages. */
export interface DeliveryOptions {
  /** Time until a message is delivered again unless it is acknowledged. Default: 30,000. */
  visibilityMs?: number;
  /** Replaces the option of the queue. */
  maxDeliveries?: number;
  /** Deliver from the end. */
  back?: boolean;
}

/** The number of messages in each state, and of the requests that wait. */
export type QueueStatus = Record<"ready" | "delayed" | "received" | "dead" | "waiting", number>;

/** A change of a queue. */
export type QueueEvent = Flat<Event>;

/** A received message. It is delivered again unless you acknowledge it in time. */
export interface QueueMessage<T> {
  /** The value. It is decoded on access, so you can still reject a message that is malformed. */
  readonly value: T;
  /** How often it was delivered, including this time. */
  readonly deliveries: number;
  /** As in `push`. */
  readonly priority: number;
  /** Removes the message. Returns `false` if it was already delivered again, or removed. */
  ack(options?: WriteOptions): Promise<boolean>;
  /** Returns the message to the queue, at once or after `delayMs`. Returns `false` like `ack`. */
  reject(options?: WriteOptions & { delayMs?: number }): Promise<boolean>;
  /** Restarts the visibility timeout with this length. Fails with `NOT_HELD` if it is too late. */
  extend(visibilityMs: number, options?: WriteOptions): Promise<void>;
}

/** Messages of which each goes to one receiver, at least once. */
export class Queue<T> extends Configurable<QueueOptions> {
  protected readonly kind = Kind.QUEUE;
  protected readonly optionsCase = "queue";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name);
    this.#values = new Values(codec, name);
  }

  /** Adds a message, and returns the number of messages that are ready. */
  push(value: T, options: PushOptions = {}): Promise<number> {
    return this.pushMany([value], options);
  }

  /** Adds all messages or none, and returns the number of messages that are ready. */
  async pushMany(values: readonly T[], options: PushOptions = {}): Promise<number> {
    const { front, priority, delayMs, ttlMs } = options;
    const request = { values: encodeAll(values, this.#values), front, priority, delayMs, ttlMs };
    return count((await this.write(rpc.push, request, options)).ready);
  }

  /** Removes a message and returns it, if there is one. It needs no acknowledgment. */
  async pop(options: VersionOptions & { back?: boolean } = {}): Promise<T | undefined> {
    return (await this.popMany(1, options))[0];
  }

  /** Removes up to `count` messages, and returns them. */
  async popMany(count: number, options: VersionOptions & { back?: boolean } = {}): Promise<T[]> {
    const { values } = await this.write(rpc.pop, { count: bounded("count", count, 1), back: options.back }, options);
    return values.map(this.#values.decodeWritten);
  }

  /** Returns a message, if there is one within `waitMs`. */
  async receive(options: WaitOptions & DeliveryOptions = {}): Promise<QueueMessage<T> | undefined> {
    return (await this.receiveMany(1, options))[0];
  }

  /** Returns up to `count` messages, as soon as there is one or `waitMs` has passed. */
  async receiveMany(count: number, options: WaitOptions & DeliveryOptions = {}): Promise<QueueMessage<T>[]> {
    const request = this.#request(bounded("count", count, 1), options);
    return receive(this.context.core, rpc.receive, request, options, ({ messages }) => messages.map(this.#message));
  }

  /** Starts a stream of the messages, which the server pushes. */
  consume(options: PrefetchOptions & DeliveryOptions = {}): Promise<Subscription<QueueMessage<T>>> {
    return consume(
      this.context.core,
      (count) => ({ case: "queue", value: this.#request(count, options) }),
      options,
      ({ messages }) => messages.map(this.#message),
    );
  }

  /** Yields the messages that are ready, or the `dead` letters, without delivering them. */
  peek(
    options: CallOptions & { dead?: boolean } = {},
  ): AsyncGenerator<{ value: T; deliveries: number; priority: number }, void> {
    return pages<{ value: T; deliveries: number; priority: number }, Uint8Array>(new Uint8Array(), async (after) => {
      const { messages, next } = await this.read(rpc.list, { dead: options.dead, after }, options);
      const found = messages.map(({ value, deliveries, priority }) => ({
        value: this.#values.decode(value),
        deliveries,
        priority,
      }));
      return [found, next.length > 0 ? next : undefined];
    });
  }

  /** Returns the number of messages in each state. */
  async status(options: CallOptions = {}): Promise<QueueStatus> {
    return counts(await this.read(rpc.len, {}, options));
  }

  /** Returns the present dead letters to the queue, or removes them with `discard`. Returns their number. */
  async redrive(options: WriteOptions & { discard?: boolean } = {}): Promise<number> {
    let [total, present]: [bigint, Integer] = [0n, Infinity];
    while (total < present) {
      const { moved, left } = await this.write(rpc.redrive, { discard: options.discard }, options);
      if (total === 0n) present = moved + left;
      total += moved;
      if (moved === 0n || left === 0n) break;
    }
    return count(total);
  }

  /** Removes all messages, and returns their number. */
  async clear(options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.clear, {}, options)).removed);
  }

  /** Moves a ready message to another queue atomically, and returns it, if there was one. */
  async moveTo(destination: string, options: MoveOptions = {}): Promise<T | undefined> {
    const { value } = await this.write(
      rpc.move,
      { destination, fromBack: options.fromBack, toFront: options.toFront },
      options,
    );
    return value && this.#values.decodeWritten(value);
  }

  /** Returns the version, which changes when messages are added or removed. */
  async version(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.version, {}, options)).version;
  }

  /** Starts a watch, which delivers no messages. */
  watch(options: WatchOptions = {}): Promise<Watch<QueueEvent>> {
    return this.changes("queue", options, flat);
  }

  #request(count: number, { visibilityMs = 30_000, maxDeliveries, back }: DeliveryOptions) {
    return { primitive: this.reference, count, visibilityMs, maxDeliveries, back };
  }

  readonly #message = ({ receipt, value, deliveries, priority }: Message): QueueMessage<T> => {
    const { decode } = this.#values;
    const receipts = [receipt];
    return {
      get value() {
        return decode(value);
      },
      deliveries,
      priority,
      ack: async (options = {}) => (await this.write(rpc.acknowledge, { receipts }, options)).acknowledged > 0n,
      reject: async (options = {}) =>
        (await this.write(rpc.reject, { receipts, delayMs: options.delayMs }, options)).rejected > 0n,
      extend: async (visibilityMs, options = {}) => {
        await this.write(rpc.extend, { receipt, visibilityMs }, options);
      },
    };
  };
}
