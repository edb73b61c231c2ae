// The type stream, and its consumers.

import { type Codec, Values } from "../codecs.js";
import { SynodError, unless } from "../errors.js";
import * as wire from "../gen/synod/stream/v1/stream_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/core.js";
import { count, bounded, type Flat, flat, type Init, type Integer, present, readable } from "../protocol/messages.js";
import type { Subscription } from "../protocol/subscription.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { Configurable, type Context, pages, type WriteOptions } from "./primitive.js";
import { consume, type PrefetchOptions, receive, type WaitOptions } from "./receiving.js";

const rpc = wire.Stream.method;

/** Options of a stream. By default, it has no limits. */
export interface StreamOptions {
  /** Accept only subjects that match one of these filters. */
  subjects?: readonly string[];
  /** Remove a message when all consumers (`interest`) or one (`workQueue`) have acknowledged it. Default: `limits`. */
  retention?: "limits" | "interest" | "workQueue";
  /** The most messages. */
  maxMessages?: Integer;
  /** The size of all messages. */
  maxBytes?: Integer;
  /** The most messages of each subject. */
  maxMessagesPerSubject?: Integer;
  /** Time until a message is removed. */
  maxAgeMs?: Integer;
  /** The size of one message. */
  maxMessageBytes?: Integer;
  /** The most consumers, up to 1,000. */
  maxConsumers?: Integer;
  /** Reject new messages at a limit, instead of removing the oldest. */
  rejectNew?: boolean;
  /** How long a message ID prevents duplicates. Default: 120,000. */
  duplicateWindowMs?: Integer;
}

/** Options of a consumer. */
export interface ConsumerOptions {
  /** Deliver only subjects that match one of these filters. */
  filters?: readonly string[];
  /** With `all`, an acknowledgment includes earlier messages. With `none`, a delivery is one. Default: `explicit`. */
  acknowledgment?: "explicit" | "all" | "none";
  /** The first message: by name, sequence number or time. Default: `first`. */
  start?: "first" | "new" | "last" | "lastPerSubject" | Integer | Date;
  /** Time until a message is delivered again unless it is acknowledged. Default: 30,000. */
  acknowledgmentWaitMs?: Integer;
  /** Instead, that time for the first, second and later deliveries. */
  backoffMs?: readonly Integer[];
  /** The most deliveries of a message. */
  maxDeliveries?: number;
  /** The most messages that are delivered and not acknowledged. Default: 1,000. */
  maxPending?: number;
  /** Delete the consumer after this time without use. */
  inactiveMs?: Integer;
}

/** The state of a consumer. */
export interface ConsumerInfo {
  /** Its name. */
  name: string;
  /** Its options, where they differ from the defaults. */
  options: ConsumerOptions;
  /** All earlier messages were delivered, or do not match. */
  nextSequence: bigint;
  /** The number of messages that were delivered and not acknowledged. */
  pending: number;
  /** The number of requests that wait. */
  waiting: number;
}

/** What a message has in addition to its subject and value. */
export interface MessageOptions {
  /** Names with one value or several. */
  headers?: Readonly<Record<string, string | readonly string[]>>;
  /** A message with the same ID within the duplicate window is not stored again. */
  id?: string;
  /** Fail with `CONFLICT` unless the last message of the subject has this sequence number. 0: there is none. */
  ifSubjectSequence?: Integer;
}

/** Options of a write to a stream. */
export interface PublishOptions extends WriteOptions {
  /** Fail with `CONFLICT` unless this is the last sequence number of the stream. */
  ifSequence?: Integer;
}

/** Where a message is stored. */
export interface Published {
  /** Its sequence number. */
  sequence: bigint;
  /** A message with the same ID was already there. */
  duplicate: boolean;
}

/** A stored message. */
export interface StreamMessage<T> {
  /** Tokens with dots between them, such as `orders.eu.17`. */
  readonly subject: string;
  /** The payload. It is decoded on access. */
  readonly value: T;
  /** The values of each header. */
  readonly headers: ReadonlyMap<string, readonly string[]>;
  /** 1, 2, 3, and so on. */
  readonly sequence: bigint;
  /** When it was published. */
  readonly time: Date;
}

/** A message that a consumer has delivered. Its methods return `false` if it was delivered again, or removed. */
export interface Delivery<T> extends StreamMessage<T> {
  /** How often it was delivered, including this time. */
  readonly deliveries: number;
  /** Ends the delivery. With `failed`, an event reports that the message could not be processed. */
  ack(options?: WriteOptions & { failed?: boolean }): Promise<boolean>;
  /** Delivers the message again, at once or after `delayMs`. */
  reject(options?: WriteOptions & { delayMs?: number }): Promise<boolean>;
  /** Restarts the acknowledgment wait. */
  extend(options?: WriteOptions): Promise<boolean>;
}

/** A named position in a stream. Clients that use the same consumer share its messages. */
export interface Consumer<T> {
  /** Its name. */
  readonly name: string;
  /** Returns up to `count` messages, as soon as there is one or `waitMs` has passed. */
  fetch(count: number, options?: WaitOptions): Promise<Delivery<T>[]>;
  /** Starts a stream of the messages, which the server pushes. */
  consume(options?: PrefetchOptions): Promise<Subscription<Delivery<T>>>;
  /** Returns its state. */
  info(options?: CallOptions): Promise<ConsumerInfo>;
  /** Deletes the consumer. Returns whether it existed. */
  destroy(options?: WriteOptions): Promise<boolean>;
}

/** The size of a stream. */
export type StreamInfo = Record<"messages" | "bytes" | "subjects" | "consumers", number> &
  Record<"firstSequence" | "lastSequence", bigint>;

/** A change of a stream. */
export type StreamEvent = Flat<wire.Event>;

function toOptions({ start, ...rest }: ConsumerOptions): Init<wire.ConsumerOptions> {
  const chosen =
    start instanceof Date
      ? { case: "startTimeMs", value: start.getTime() }
      : { case: typeof start === "string" ? "startAt" : "startSequence", value: start };
  return { ...rest, start: start === undefined ? undefined : chosen } as Init<wire.ConsumerOptions>;
}

function toInfo({ name, options: stored, nextSequence, pending, waiting }: wire.Consumer): ConsumerInfo {
  const options: ConsumerOptions = readable(wire.ConsumerOptionsSchema, present(stored));
  const start = stored?.start;
  if (start?.case === "startSequence") options.start = start.value;
  if (start?.case === "startTimeMs") options.start = new Date(Number(start.value));
  if (start?.case === "startAt") options.start = (["first", "new", "lastPerSubject", "last"] as const)[start.value];
  return { name, options, nextSequence, pending: count(pending), waiting: count(waiting) };
}

/** A log of messages with subjects. In a filter, `*` matches one token of a subject, and `>` the rest. */
export class Stream<T> extends Configurable<StreamOptions> {
  protected readonly kind = Kind.STREAM;
  protected readonly optionsCase = "stream";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name);
    this.#values = new Values(codec, name);
  }

  /** Adds a message. */
  async publish(subject: string, value: T, options: PublishOptions & MessageOptions = {}): Promise<Published> {
    return present((await this.publishMany([{ ...options, subject, value }], options))[0]);
  }

  /** Adds all messages or none. */
  async publishMany(
    list: readonly (MessageOptions & { subject: string; value: T })[],
    options: PublishOptions = {},
  ): Promise<Published[]> {
    const messages = list.map(({ subject, value, headers = {}, id, ifSubjectSequence }) => ({
      subject,
      payload: this.#values.encode(value),
      headers: Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value }))),
      messageId: id,
      expectedSubjectSequence: ifSubjectSequence,
    }));
    const response = await this.write(rpc.publish, { messages, expectedSequence: options.ifSequence }, options);
    return response.messages.map(({ sequence, duplicate }) => ({ sequence, duplicate }));
  }

  /** Returns the message with a sequence number, or the last one of a subject, if it exists. */
  async get(sequenceOrSubject: Integer | string, options: CallOptions = {}): Promise<StreamMessage<T> | undefined> {
    const request =
      typeof sequenceOrSubject === "string" ? { subject: sequenceOrSubject } : { sequence: sequenceOrSubject };
    const found = await unless("NOT_FOUND", this.read(rpc.get, request, options));
    return found && this.#message(present(found.message));
  }

  /** Yields the stored messages from the sequence number `start` on, whose subject matches `filter`. */
  messages(options: CallOptions & { start?: Integer; filter?: string } = {}): AsyncGenerator<StreamMessage<T>, void> {
    return pages(options.start ?? 0, async (sequence) => {
      const { messages, nextSequence } = await this.read(rpc.list, { sequence, filter: options.filter }, options);
      return [messages.map(this.#message), nextSequence || undefined];
    });
  }

  /** Returns the size of the stream. */
  async info(options: CallOptions = {}): Promise<StreamInfo> {
    const { messages, bytes, subjects, consumers, firstSequence, lastSequence } = await this.read(
      rpc.info,
      {},
      options,
    );
    return {
      messages: count(messages),
      bytes: count(bytes),
      subjects: count(subjects),
      consumers: count(consumers),
      firstSequence,
      lastSequence,
    };
  }

  /** Removes a message. Returns whether it existed. */
  async remove(sequence: Integer, options: WriteOptions = {}): Promise<boolean> {
    return (await this.write(rpc.remove, { sequence }, options)).removed;
  }

  /** Removes the messages that match `filter` and are `before` a sequence number, except the last `keep`. Returns their number. */
  async purge(options: WriteOptions & { filter?: string; before?: Integer; keep?: number } = {}): Promise<number> {
    const { filter, before, keep } = options;
    // On the wire, 0 means all messages.
    if (before === 0 || before === 0n) return 0;
    let request: Init<wire.PurgeRequest> = { filter, beforeSequence: before, keep };
    for (let total = 0; ;) {
      const { removed, fromSequence, beforeSequence } = await this.write(rpc.purge, request, options);
      total += count(removed);
      if (fromSequence === 0n) return total;
      request = { filter, fromSequence, beforeSequence };
    }
  }

  /** Creates a consumer, or changes its options. `filters`, `acknowledgment` and `start` cannot change. */
  async createConsumer(name: string, settings: ConsumerOptions = {}, options: WriteOptions = {}): Promise<Consumer<T>> {
    await this.write(rpc.createConsumer, { name, options: toOptions(settings) }, options);
    return this.consumer(name);
  }

  /** Returns the handle of an existing consumer. */
  consumer(name: string): Consumer<T> {
    const { core } = this.context;
    const request = (count: number) => ({ primitive: this.reference, consumer: name, count });
    const select = ({ deliveries }: { deliveries: wire.Delivery[] }) =>
      deliveries.map((each) => this.#delivery(name, each));
    return {
      name,
      fetch: async (count, options = {}) =>
        receive(core, rpc.fetch, request(bounded("count", count, 1)), options, select),
      consume: (options = {}) => consume(core, (count) => ({ case: "stream", value: request(count) }), options, select),
      info: async (options) => {
        for await (const info of this.consumers(options)) if (info.name === name) return info;
        throw new SynodError("NOT_FOUND", `consumer "${name}" not found in stream "${this.name}"`);
      },
      destroy: async (options = {}) => (await this.write(rpc.deleteConsumer, { name }, options)).deleted,
    };
  }

  /** Yields the consumers in the order of their names. */
  consumers(options: CallOptions = {}): AsyncGenerator<ConsumerInfo, void> {
    return pages("", async (after) => {
      const { consumers, more } = await this.read(rpc.listConsumers, { after }, options);
      return [consumers.map(toInfo), more ? consumers.at(-1)?.name : undefined];
    });
  }

  /** Starts a watch, which delivers no messages. */
  watch(options: WatchOptions = {}): Promise<Watch<StreamEvent>> {
    return this.changes("stream", options, flat);
  }

  readonly #message = ({ subject, payload, headers: pairs, sequence, timeMs }: wire.Message): StreamMessage<T> => {
    const { decode } = this.#values;
    const headers = new Map<string, string[]>();
    for (const { name, value } of pairs) headers.set(name, [...(headers.get(name) ?? []), value]);
    return {
      subject,
      get value() {
        return decode(payload);
      },
      headers,
      sequence,
      time: new Date(Number(timeMs)),
    };
  };

  #delivery(consumer: string, { receipt, message, deliveries }: wire.Delivery): Delivery<T> {
    // A consumer without acknowledgments has no receipts.
    const settled = receipt.length === 0;
    const request = { consumer, receipts: [receipt] };
    const methods: Omit<Delivery<T>, keyof StreamMessage<T>> = {
      deliveries,
      ack: async (options = {}) =>
        settled ||
        (await this.write(rpc.acknowledge, { ...request, failed: options.failed }, options)).acknowledged > 0n,
      reject: async (options = {}) =>
        !settled && (await this.write(rpc.reject, { ...request, delayMs: options.delayMs }, options)).rejected > 0n,
      extend: async (options = {}) => {
        const [next] = settled ? [] : (await this.write(rpc.extend, request, options)).receipts;
        if (next?.length) request.receipts = [next];
        return Boolean(next?.length);
      },
    };
    return Object.assign(this.#message(present(message)), methods);
  }
}
