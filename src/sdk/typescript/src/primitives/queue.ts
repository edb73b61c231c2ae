// The type queue.

import { type Codec, Values } from "../codecs.js";
import { SynodError } from "../errors.js";
import { type Event, type Message, type PushResponse, Queue as Service } from "../gen/synod/queue/v1/queue_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { VERSION_ADVICE } from "../protocol/failure.js";
import { bounded, count, type Flat, flat, type Integer, invalid, present } from "../protocol/messages.js";
import { type CallOptions, checked } from "../protocol/options.js";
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
import { consume, type PrefetchOptions } from "./prefetch.js";
import { type Inbox, receive, type Received, type WaitOptions } from "./receiving.js";
import {
  deadLetterNumber,
  fromHeaders,
  fromState,
  type DeliveryCounts,
  type Headers,
  type JobInfo,
  type JobRecord,
  type JobState,
  toJob,
  toMs,
  toRecord,
  toState,
  traced,
  toCounts,
} from "./records.js";
import { type Job, WORK, work, type WorkOptions } from "./worker.js";

const rpc = Service.method;

/** Options of a queue. */
export interface QueueOptions extends CollectionOptions {
  /** A message becomes a dead letter when this many deliveries have failed. */
  maxDeliveries?: number;
  /**
   * Maximum number of deliveries in each `ratePeriodMs`, to all workers together. Like the
   * next two options, it keeps its stored value if it is absent, and 0 removes it.
   */
  maxRate?: number;
  /** Up to 24 hours. Default: 1,000. */
  ratePeriodMs?: number;
  /** Time after which a dead letter is removed. */
  deadMaxAgeMs?: number;
}

/** Options of `push`. */
export interface PushOptions extends VersionOptions, TtlOption {
  /** Add at the front. */
  front?: boolean;
  /** 0 to 255. Higher priorities are delivered first. */
  priority?: number;
  /** Time until the message can be delivered. */
  delayMs?: number;
  /**
   * Up to 255 bytes, for one value. The message is not stored while another with this ID is in the queue, or within its
   * duplicate window.
   */
  id?: string;
  /** At most 64, with 8 KiB in total. */
  headers?: Headers;
  /** How long from now `id` prevents duplicates, even after the message has left the queue. Default: 120,000. */
  duplicateWindowMs?: number;
}

/** The result of `enqueue`. */
export interface Enqueued {
  /** The chosen or assigned ID. */
  id: string;
  /** The ID was in use, so nothing was stored. */
  duplicate: boolean;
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

/** The number of jobs in each state, and how the deliveries have ended. */
export interface QueueStatus extends Record<JobState, number> {
  /** The number of requests that wait for a job. */
  waiting: number;
  /** How long the oldest ready job has been ready, if there is one and its time is known. */
  oldestReadyAgeMs?: number;
  /** The number of ready jobs that have timed out together with others, and are now delivered separately. */
  suspects: number;
  /** How its deliveries have ended. */
  outcomes: DeliveryCounts;
  /** Whether it is paused. */
  paused: boolean;
}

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
  /** For `ack`, `reject` and `extend` of the queue, also in another process. */
  readonly receipt: string;
  /** The same in each delivery. A message stored before feature level 4 can have none. */
  readonly id: string;
  /** The value of each header. */
  readonly headers: ReadonlyMap<string, string>;
  /** Its ID, headers and history. */
  readonly record: JobRecord;
  /** Removes the message. Returns `false` if it was already delivered again, or removed. */
  ack(options?: WriteOptions): Promise<boolean>;
  /** Returns the message to the queue, at once or after `delayMs`. Returns `false` like `ack`. */
  reject(options?: WriteOptions & { delayMs?: number }): Promise<boolean>;
  /** Restarts the visibility timeout with this length. Fails with `NOT_HELD` if it is too late. */
  extend(visibilityMs: number, options?: WriteOptions): Promise<void>;
}

const PUSH = {
  front: true,
  priority: true,
  delayMs: true,
  ifVersion: true,
  ttlMs: true,
  id: true,
  headers: true,
  duplicateWindowMs: true,
  ifFence: true,
} as const;
const DELIVERY = { visibilityMs: true, maxDeliveries: true, back: true } as const;

function parseReceipt(receipt: string): bigint {
  if (typeof receipt === "string" && /^\d{1,20}$/.test(receipt)) return BigInt(receipt);
  throw invalid("a receipt", receipt, "the receipt of a message");
}

function parseReceipts(receipts: readonly string[]): bigint[] {
  if (!(receipts instanceof Array)) throw invalid("receipts", receipts, "an array");
  return receipts.map(parseReceipt);
}

/** Messages of which each goes to one receiver, at least once. */
export class Queue<T> extends Configurable<QueueOptions> {
  protected readonly kind = Kind.QUEUE;
  protected readonly optionsCase = "queue";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Adds a message, and returns the number of messages that are ready. */
  push(value: T, options: PushOptions = {}): Promise<number> {
    return this.pushMany([value], options);
  }

  /** Adds all messages or none, and returns the number of messages that are ready. */
  async pushMany(values: readonly T[], options: PushOptions = {}): Promise<number> {
    return count((await this.#push(values, options, false)).ready);
  }

  /** Adds a message, and returns its ID. */
  async enqueue(value: T, options: PushOptions = {}): Promise<Enqueued> {
    const { id, duplicate } = present((await this.#push([value], options, true)).results[0]);
    return { id, duplicate };
  }

  /** Returns the job with an ID in any state, without delivering it. Finished jobs are not kept. */
  async job(id: string, options: CallOptions = {}): Promise<JobInfo<T> | undefined> {
    const { message } = await this.read(rpc.get, { id }, options);
    if (message) return toJob(message, this.#values);
    const number = deadLetterNumber(id);
    if (number === undefined) return undefined;
    for await (const letter of this.jobs("dead", options)) if (letter.deadLetterId === number) return letter;
    return undefined;
  }

  /** Yields the jobs in a state, without delivering them. Ready ones are in the order of their delivery. */
  jobs(state: JobState, options: CallOptions = {}): AsyncGenerator<JobInfo<T>, void> {
    return pages<JobInfo<T>, Uint8Array>(new Uint8Array(), async (after) => {
      const request = { state: fromState(state), after };
      const { messages, next } = await this.read(rpc.list, request, options);
      return [messages.map((each) => toJob(each, this.#values)), next.length > 0 ? next : undefined];
    });
  }

  /** Removes a job, and returns the state that it had, if it existed. The signal of a running job aborts at its next extension. */
  async cancel(id: string, options: WriteOptions = {}): Promise<JobState | undefined> {
    const { previous } = await this.write(rpc.cancel, { id }, options);
    return toState(previous) ?? this.#redriveDeadLetter(id, true, options);
  }

  /** Makes a delayed, retrying or dead job ready now. Returns the state that it had, if it exists. */
  async retry(id: string, options: WriteOptions = {}): Promise<JobState | undefined> {
    const { previous } = await this.write(rpc.retry, { id }, options);
    return toState(previous) ?? this.#redriveDeadLetter(id, false, options);
  }

  /** Removes a message and returns it, if there is one. It needs no acknowledgment. */
  async pop(options: VersionOptions & { back?: boolean } = {}): Promise<T | undefined> {
    return (await this.popMany(1, options))[0];
  }

  /** Removes up to `count` messages, and returns them. */
  async popMany(count: number, options: VersionOptions & { back?: boolean } = {}): Promise<T[]> {
    const { values } = await this.write(rpc.pop, { count: bounded("count", count, 1), back: options.back }, options, {
      ifVersion: true,
      back: true,
    });
    return values.map(this.#values.decodeWritten);
  }

  /** Returns a message, if there is one within `waitMs`. */
  async receive(options: WaitOptions & DeliveryOptions = {}): Promise<QueueMessage<T> | undefined> {
    return (await this.receiveMany(1, options))[0];
  }

  /** Returns up to `count` messages, as soon as there is one or `waitMs` has passed. */
  async receiveMany(count: number, options: WaitOptions & DeliveryOptions = {}): Promise<QueueMessage<T>[]> {
    const limits = checked(options, { waitMs: true, ...DELIVERY });
    const received = await receive(this.context.core, this.#inbox(options), count, options.waitMs, limits);
    return received.map(({ message }) => message);
  }

  /** Starts a stream of the messages, which the server pushes. */
  async consume(options: PrefetchOptions & DeliveryOptions = {}): Promise<Subscription<QueueMessage<T>>> {
    const limits = checked(options, { prefetch: true, ...DELIVERY });
    return consume(this.context.core, this.#inbox(options), options.prefetch, limits);
  }

  /**
   * Runs a function for each message, and extends the message meanwhile. It acknowledges the message if the function
   * succeeds, and otherwise rejects it with a growing delay. The function can also throw `Later` or `Never`. After an
   * abort of `signal`, it returns when the functions have ended or are abandoned. It never starts a job while its own
   * earlier call for that job runs.
   */
  async work(
    handle: (job: Job<QueueMessage<T>>) => unknown,
    options: WorkOptions & DeliveryOptions = {},
  ): Promise<void> {
    const limits = checked(options, { ...WORK, ...DELIVERY });
    return work(this.context, this.#inbox(options), handle, options, limits);
  }

  /** Removes received messages by their receipts. Returns how many were still held. */
  async ack(receipts: readonly string[], options: WriteOptions = {}): Promise<number> {
    return count((await this.write(rpc.acknowledge, { receipts: parseReceipts(receipts) }, options)).acknowledged);
  }

  /** Returns received messages to the queue, at once or after `delayMs`. Returns how many were still held. */
  async reject(receipts: readonly string[], options: WriteOptions & { delayMs?: number } = {}): Promise<number> {
    const request = { receipts: parseReceipts(receipts), delayMs: options.delayMs };
    return count((await this.write(rpc.reject, request, options, { delayMs: true })).rejected);
  }

  /** Restarts the visibility timeout of a received message. Fails with `NOT_HELD` if it is too late. */
  async extend(receipt: string, visibilityMs: number, options: WriteOptions = {}): Promise<void> {
    await this.write(rpc.extend, { receipt: parseReceipt(receipt), visibilityMs }, options);
  }

  /** Returns the number of jobs in each state, whether the queue is paused, and how its deliveries have ended. */
  async status(options: CallOptions = {}): Promise<QueueStatus> {
    const found = await this.read(rpc.len, {}, options);
    return {
      ready: count(found.ready),
      // The protocol counts a retrying job as delayed, too.
      delayed: count(found.delayed - found.retrying),
      running: count(found.received),
      retrying: count(found.retrying),
      dead: count(found.dead),
      waiting: count(found.waiting),
      oldestReadyAgeMs: toMs(found.oldestReadyAgeMs),
      suspects: count(found.suspects),
      outcomes: toCounts(found.outcomes),
      paused: found.paused,
    };
  }

  /** Stops all deliveries until `resume`, also after `configure`. Returns whether the queue was paused before. */
  async pause(options: WriteOptions = {}): Promise<boolean> {
    return (await this.write(rpc.setPaused, { paused: true }, options)).wasPaused;
  }

  /** Ends a pause. Returns whether there was one. */
  async resume(options: WriteOptions = {}): Promise<boolean> {
    return (await this.write(rpc.setPaused, { paused: false }, options)).wasPaused;
  }

  /** Returns the present dead letters to the queue, or removes them with `discard`. Returns their number. */
  async redrive(options: WriteOptions & { discard?: boolean } = {}): Promise<number> {
    let [total, present]: [bigint, Integer] = [0n, Infinity];
    while (total < present) {
      const { moved, left } = await this.write(rpc.redrive, { discard: options.discard }, options, { discard: true });
      if (total === 0n) present = moved + left;
      total += moved;
      if (moved === 0n || left === 0n) break;
    }
    return count(total);
  }

  /** Removes all messages, and returns their number. */
  async clear(options: VersionOptions = {}): Promise<number> {
    return count((await this.write(rpc.clear, {}, options, { ifVersion: true })).removed);
  }

  /**
   * Moves a ready message to another queue, and returns it, if there was one. It is never lost, but between partitions it
   * is in neither queue for a moment.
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

  /** Returns the version, which changes when messages are added or removed. */
  async version(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.version, {}, options)).version;
  }

  /** Starts a watch, which delivers no messages. */
  watch(options: WatchOptions = {}): Promise<Watch<QueueEvent>> {
    return this.changes("queue", options, flat);
  }

  /** Returns `dead` if the ID had the number of a dead letter. */
  async #redriveDeadLetter(id: string, discard: boolean, options: WriteOptions): Promise<JobState | undefined> {
    const deadLetterId = deadLetterNumber(id);
    if (deadLetterId === undefined) return undefined;
    const { moved } = await this.write(rpc.redriveOne, { deadLetterId, discard }, options);
    return moved > 0n ? "dead" : undefined;
  }

  async #push(list: readonly T[], options: PushOptions, needsId: boolean): Promise<PushResponse> {
    const limits = checked(options, PUSH);
    const { front, priority, delayMs, ttlMs, id = "", duplicateWindowMs } = options;
    const values = encodeAll(list, this.#values);
    if (id !== "" && values.length !== 1) throw invalid("id", id, "it for exactly one value");
    const record = { id, headers: fromHeaders(options.headers) };
    const records = needsId || id !== "" || record.headers.length > 0 ? values.map(() => record) : [];
    const request = { values, front, priority, delayMs, ttlMs, records, duplicateWindowMs };
    const response = await this.send(rpc.push, request, options, limits, (parent) => traced(values, record, parent));
    if (response.results.length >= records.length) return response;
    const problem = `queue "${this.name}" has stored the messages without ID and headers${VERSION_ADVICE}`;
    throw new SynodError("NOT_SUPPORTED", problem, { mayHaveHappened: true });
  }

  #inbox({ visibilityMs = 30_000, maxDeliveries, back }: DeliveryOptions): Inbox<QueueMessage<T>> {
    const { core } = this.context;
    const primitive = this.reference;
    const request = { primitive, visibilityMs: bounded("visibilityMs", visibilityMs, 100), maxDeliveries, back };
    const select = ({ messages }: { messages: Message[] }) =>
      messages.map((each) => this.#received(each, visibilityMs));
    return {
      what: `queue "${this.name}"`,
      address: { primitive },
      timing: () => Promise.resolve({ timeoutMs: visibilityMs }),
      receive: async (count, limits, plan) => select(await core.call(rpc.receive, { ...request, count }, limits, plan)),
      source: (count, requestId) => ({ case: "queue", value: { ...request, count, requestId } }),
      select,
    };
  }

  #received(stored: Message, visibilityMs: number): Received<QueueMessage<T>> {
    const decode = this.#values.lazy(stored.value);
    const receipt = String(stored.receipt);
    const record = toRecord(stored);
    const { id, headers, excused } = record;
    return {
      message: {
        get value() {
          return decode();
        },
        deliveries: stored.deliveries,
        priority: stored.priority,
        receipt,
        id,
        headers,
        record,
        ack: async (options) => (await this.ack([receipt], options)) > 0,
        reject: async (options) => (await this.reject([receipt], options)) > 0,
        extend: (visibilityMs, options) => this.extend(receipt, visibilityMs, options),
      },
      id,
      job: id ? `${stored.record?.pushedMs}/${id}` : undefined,
      receipt,
      position: stored.receipt,
      excused,
      traceparent: headers.get("traceparent"),
      extend: (limits) => this.extend(receipt, visibilityMs, limits).then(() => true),
      reject: async (how, limits) =>
        (await this.write(rpc.reject, { receipts: [stored.receipt], ...how }, limits)).rejected > 0n,
    };
  }
}
