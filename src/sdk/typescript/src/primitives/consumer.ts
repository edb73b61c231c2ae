// The consumers of a stream.

import { types } from "node:util";
import { SynodError } from "../errors.js";
import * as wire from "../gen/synod/stream/v1/stream_pb.js";
import type { Values } from "../codecs.js";
import { count, type Init, type Integer, invalid, present, readable } from "../protocol/messages.js";
import { type CallOptions, checked } from "../protocol/options.js";
import type { Subscription } from "../protocol/subscription.js";
import { throwIfAborted, waitFor } from "../protocol/waiting.js";
import { Caller, type Context, pages, type WriteOptions } from "./primitive.js";
import { consume, type PrefetchOptions } from "./prefetch.js";
import { type Inbox, receive, type Received, type WaitOptions } from "./receiving.js";
import {
  type DeliveryCounts,
  type DeliveryFailure,
  type JobProgress,
  toCounts,
  toFailure,
  toProgress,
} from "./records.js";
import { type Job, WORK, work, type WorkOptions } from "./worker.js";

const rpc = wire.Stream.method;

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
  /** How its deliveries have ended. */
  outcomes: DeliveryCounts;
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
  /** For `ack`, `reject` and `extend` of the consumer. `extend` replaces it. Empty without acknowledgments. */
  readonly receipt: string;
  /** Ends the delivery. With `failed`, an event reports that the message could not be processed. */
  ack(options?: WriteOptions & { failed?: boolean }): Promise<boolean>;
  /** Delivers the message again, at once or after `delayMs`. */
  reject(options?: WriteOptions & { delayMs?: number }): Promise<boolean>;
  /** Restarts the acknowledgment wait. */
  extend(options?: WriteOptions): Promise<boolean>;
}

/** A message that a consumer has given up. */
export interface FailedMessage<T> extends StreamMessage<T> {
  /** How often it was delivered. */
  readonly deliveries: number;
  /** Why its last delivery has failed, if known. */
  readonly lastError?: string;
  /** When and how it has failed, if known. */
  readonly failure?: DeliveryFailure;
}

/** A message that a consumer has delivered, and that is not acknowledged. */
export interface PendingMessage extends JobProgress {
  /** Its sequence number. */
  sequence: bigint;
  /** Its subject. */
  subject: string;
  /** How often it was delivered. */
  deliveries: number;
  /** How many of these deliveries do not count toward the maximum. */
  excused: number;
  /** Why a delivery has last failed. */
  lastError?: string;
}

const DEFAULT_WAIT_MS = 30_000n;

export function toOptions({ start, ...rest }: ConsumerOptions): Init<wire.ConsumerOptions> {
  const chosen = types.isDate(start)
    ? { case: "startTimeMs", value: start.getTime() }
    : { case: typeof start === "string" ? "startAt" : "startSequence", value: start };
  return { ...rest, start: start === undefined ? undefined : chosen } as Init<wire.ConsumerOptions>;
}

export function toInfo(consumer: wire.Consumer): ConsumerInfo {
  const { name, options: stored, nextSequence, pending, waiting, outcomes } = consumer;
  const options: ConsumerOptions = readable(wire.ConsumerOptionsSchema, present(stored));
  const start = stored?.start;
  if (start?.case === "startSequence") options.start = start.value;
  if (start?.case === "startTimeMs") options.start = new Date(Number(start.value));
  if (start?.case === "startAt") options.start = (["first", "new", "lastPerSubject", "last"] as const)[start.value];
  return {
    name,
    options,
    nextSequence,
    pending: count(pending),
    waiting: count(waiting),
    outcomes: toCounts(outcomes),
  };
}

export function toMessage<T>(stored: wire.Message | undefined, values: Values<T>): StreamMessage<T> {
  const { subject, payload, headers: pairs, sequence, timeMs } = present(stored);
  const decode = values.lazy(payload);
  const headers = new Map<string, string[]>();
  for (const { name, value } of pairs) headers.set(name, [...(headers.get(name) ?? []), value]);
  return {
    subject,
    get value() {
      return decode();
    },
    headers,
    sequence,
    time: new Date(Number(timeMs)),
  };
}

function formatReceipt(receipt: Uint8Array): string {
  return Buffer.from(receipt).toString("hex");
}

function parseReceipts(receipts: readonly string[]): Uint8Array[] {
  if (!(receipts instanceof Array)) throw invalid("receipts", receipts, "an array");
  return receipts.map((receipt) => {
    if (typeof receipt === "string" && /^([\da-f]{2})+$/.test(receipt)) return Buffer.from(receipt, "hex");
    throw invalid("a receipt", receipt, "the receipt of a delivery");
  });
}

/** A named position in a stream. Clients that use the same consumer share its messages. */
export class Consumer<T> extends Caller {
  readonly #values: Values<T>;
  readonly #list: (options: CallOptions) => AsyncIterable<ConsumerInfo>;

  constructor(
    context: Context,
    stream: string,
    /** Its name. */ readonly name: string,
    values: Values<T>,
    list: (options: CallOptions) => AsyncIterable<ConsumerInfo>,
  ) {
    super(context, stream);
    this.#values = values;
    this.#list = list;
  }

  /** Returns up to `count` messages, as soon as there is one or `waitMs` has passed. */
  async fetch(count: number, options: WaitOptions = {}): Promise<Delivery<T>[]> {
    const limits = checked(options, { waitMs: true });
    return (await receive(this.context.core, this.#inbox(), count, options.waitMs, limits)).map(
      ({ message }) => message,
    );
  }

  /** Starts a stream of the messages, which the server pushes. */
  async consume(options: PrefetchOptions = {}): Promise<Subscription<Delivery<T>>> {
    const limits = checked(options, { prefetch: true });
    return consume(this.context.core, this.#inbox(), options.prefetch, limits);
  }

  /** Runs a function for each message, as `work` of a queue does. The consumer must have explicit acknowledgments. */
  async work(handle: (job: Job<Delivery<T>>) => unknown, options: WorkOptions = {}): Promise<void> {
    const limits = checked(options, WORK);
    return work(this.context, this.#inbox(true), handle, options, limits);
  }

  /** Acknowledges deliveries by their receipts, or marks them as `failed`. Returns how many were still pending. */
  async ack(receipts: readonly string[], options: WriteOptions & { failed?: boolean } = {}): Promise<number> {
    const request = { consumer: this.name, receipts: parseReceipts(receipts), failed: options.failed };
    return count((await this.write(rpc.acknowledge, request, options, { failed: true })).acknowledged);
  }

  /** Delivers messages again, at once or after `delayMs`. Returns how many were still pending. */
  async reject(receipts: readonly string[], options: WriteOptions & { delayMs?: number } = {}): Promise<number> {
    const request = { consumer: this.name, receipts: parseReceipts(receipts), delayMs: options.delayMs };
    return count((await this.write(rpc.reject, request, options, { delayMs: true })).rejected);
  }

  /** Restarts the acknowledgment wait of deliveries. Returns the new receipt of each, or `undefined` if it is too late. */
  async extend(receipts: readonly string[], options: WriteOptions = {}): Promise<(string | undefined)[]> {
    const response = await this.write(rpc.extend, { consumer: this.name, receipts: parseReceipts(receipts) }, options);
    return response.receipts.map((receipt) => formatReceipt(receipt) || undefined);
  }

  /** Returns the number of messages that it has not delivered yet. */
  async backlog(options: CallOptions = {}): Promise<number> {
    for (let [total, sequence] = [0, 0n]; ;) {
      const { messages, nextSequence } = await this.read(rpc.backlog, { consumer: this.name, sequence }, options);
      total += count(messages);
      if (nextSequence === 0n) return total;
      sequence = nextSequence;
    }
  }

  /** Yields the messages that were delivered and not acknowledged, in the order in which they are due. */
  pending(options: CallOptions = {}): AsyncGenerator<PendingMessage, void> {
    return pages<PendingMessage, Uint8Array>(new Uint8Array(), async (after) => {
      const { messages, next } = await this.read(rpc.listPending, { consumer: this.name, after }, options);
      const found = messages.map((each) => {
        const { sequence, subject, deliveries, excused, lastError } = each;
        return { sequence, subject, ...toProgress(each), deliveries, excused, lastError: lastError || undefined };
      });
      return [found, next.length > 0 ? next : undefined];
    });
  }

  /** Yields the messages that were delivered too often or marked as failed, if the stream still has them. */
  failed(options: CallOptions = {}): AsyncGenerator<FailedMessage<T>, void> {
    return pages(0n, async (sequence: bigint) => {
      const { messages, nextSequence } = await this.read(rpc.listFailed, { consumer: this.name, sequence }, options);
      const found = messages.map(({ message, deliveries, lastError, failure }) =>
        Object.assign(toMessage(message, this.#values), {
          deliveries,
          lastError: lastError || undefined,
          failure: toFailure(failure),
        }),
      );
      return [found, nextSequence || undefined];
    });
  }

  /** Delivers a failed message again, or forgets the failure with `discard`. Returns whether it had failed. */
  async redrive(sequence: Integer, options: WriteOptions & { discard?: boolean } = {}): Promise<boolean> {
    const request = { consumer: this.name, sequence, discard: options.discard };
    return (await this.write(rpc.redrive, request, options, { discard: true })).found;
  }

  /** Returns its state. */
  async info(options: CallOptions = {}): Promise<ConsumerInfo> {
    for await (const info of this.#list(options)) if (info.name === this.name) return info;
    throw new SynodError("NOT_FOUND", `consumer "${this.name}" not found in stream "${this.reference.name}"`);
  }

  /** Deletes the consumer. Returns whether it existed. */
  async destroy(options: WriteOptions = {}): Promise<boolean> {
    return (await this.write(rpc.deleteConsumer, { name: this.name }, options)).deleted;
  }

  #inbox(needsExplicit = false): Inbox<Delivery<T>> {
    const { core } = this.context;
    const { reference: primitive, name: consumer } = this;
    const what = `consumer "${consumer}" of stream "${primitive.name}"`;
    const select = ({ deliveries }: { deliveries: wire.Delivery[] }) => deliveries.map((each) => this.#received(each));
    return {
      what,
      address: { primitive, consumer },
      timing: async (limits) => {
        const { acknowledgment, acknowledgmentWaitMs, backoffMs } = (await this.info(limits)).options;
        if (needsExplicit && acknowledgment !== undefined)
          throw invalid(`the acknowledgment of ${what}`, acknowledgment, '"explicit" for a worker');
        if (acknowledgment === "none") return {};
        const timeoutMs = Math.min(...(backoffMs ?? [acknowledgmentWaitMs ?? DEFAULT_WAIT_MS]).map(Number));
        return { timeoutMs, backoffMs: backoffMs?.map(Number) };
      },
      receive: async (count, limits, plan) =>
        select(await core.call(rpc.fetch, { primitive, consumer, count }, limits, plan)),
      source: (count, requestId) => ({ case: "stream", value: { primitive, consumer, count, requestId } }),
      select,
    };
  }

  #received(delivery: wire.Delivery): Received<Delivery<T>> {
    // A consumer without acknowledgments has no receipts.
    const isSettled = delivery.receipt.length === 0;
    let receipt = formatReceipt(delivery.receipt);
    // An extension replaces the receipt. So it continues after an abort, and later calls wait for it.
    let extension: Promise<unknown> | undefined;
    const current = async (signal: AbortSignal | undefined): Promise<string[]> => {
      if (extension) await waitFor(extension, signal);
      return [receipt];
    };
    const extend = async (options: WriteOptions = {}): Promise<boolean> => {
      const { signal } = checked(options, { ifFence: true });
      throwIfAborted(signal);
      if (isSettled) return false;
      const result = current(undefined).then(async (receipts) => {
        const [next] = await this.extend(receipts, { ...options, signal: undefined });
        receipt = next ?? receipt;
        return next !== undefined;
      });
      extension = result.catch(() => undefined);
      return waitFor(result, signal, true);
    };
    const methods: Omit<Delivery<T>, keyof StreamMessage<T> | "receipt"> = {
      deliveries: delivery.deliveries,
      ack: async (options = {}) => {
        const { signal } = checked(options, { ifFence: true, failed: true });
        return isSettled || (await this.ack(await current(signal), options)) > 0;
      },
      reject: async (options = {}) => {
        const { signal } = checked(options, { ifFence: true, delayMs: true });
        return !isSettled && (await this.reject(await current(signal), options)) > 0;
      },
      extend,
    };
    const message = Object.assign(toMessage(delivery.message, this.#values), methods, { receipt });
    return {
      message: Object.defineProperty(message, "receipt", { get: () => receipt }),
      id: message.sequence,
      job: `${message.time.getTime()}/${message.sequence}`,
      get receipt() {
        return receipt;
      },
      set receipt(next) {
        receipt = next;
      },
      position: delivery.index,
      excused: delivery.excused,
      traceparent: message.headers.get("traceparent")?.[0],
      extend,
      reject: async ({ dead, ...how }, limits) => {
        if (isSettled) return true;
        const request = { consumer: this.name, receipts: parseReceipts([receipt]), ...how };
        if (dead) return (await this.write(rpc.acknowledge, { ...request, failed: true }, limits)).acknowledged > 0n;
        return (await this.write(rpc.reject, request, limits)).rejected > 0n;
      },
    };
  }
}
