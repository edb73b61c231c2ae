// The type stream, and its consumers.

import { types } from "node:util";
import { type Codec, Values } from "../codecs.js";
import { canPass, isSynodError, messageOf, SynodError } from "../errors.js";
import * as wire from "../gen/synod/stream/v1/stream_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { Endless } from "../protocol/core.js";
import { count, type Flat, flat, type Init, type Integer, invalid, present } from "../protocol/messages.js";
import { type CallOptions, checkDefined, checked, checkNames, defined, type Limits } from "../protocol/options.js";
import { STARTED, Subscription } from "../protocol/subscription.js";
import { pause } from "../protocol/waiting.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import {
  type ConsumerInfo,
  type ConsumerOptions,
  Consumer,
  type StreamMessage,
  toInfo,
  toMessage,
  toOptions,
} from "./consumer.js";
import { Configurable, type Context, pages, WRITE, type WriteOptions } from "./primitive.js";

const rpc = wire.Stream.method;

const MESSAGE = { headers: true, id: true, ifSubjectSequence: true } as const;
const FOLLOW_RETRY_MS = 250;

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
  /** Reject new messages at a limit, instead of removing the oldest. Default: unless the retention is `limits`. */
  rejectNew?: boolean;
  /** Remove the oldest messages at a limit, even if consumers wait for them. Requires feature level 6. */
  discardOld?: boolean;
  /** How long a message ID prevents duplicates. Default: 120,000. */
  duplicateWindowMs?: Integer;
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

/** Selects stored messages. */
export interface StreamListOptions extends CallOptions {
  /** The first sequence number. Default: that of the oldest message, or of the newest with `newestFirst`. */
  start?: Integer;
  /** Only subjects that match. */
  filter?: string;
  /** Only messages that were published at this time or later. */
  since?: Date;
  /** List in descending order. */
  newestFirst?: boolean;
}

/** Where a message is stored. */
export interface Published {
  /** Its sequence number. */
  sequence: bigint;
  /** A message with the same ID was already there. */
  duplicate: boolean;
}

/** The size of a stream. */
export type StreamInfo = Record<"messages" | "bytes" | "subjects" | "consumers", number> &
  Record<"firstSequence" | "lastSequence", bigint>;

/** A change of a stream. */
export type StreamEvent = Flat<wire.Event>;

/** A log of messages with subjects. In a filter, `*` matches one token of a subject, and `>` the rest. */
export class Stream<T> extends Configurable<StreamOptions> {
  protected readonly kind = Kind.STREAM;
  protected readonly optionsCase = "stream";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Adds a message. */
  async publish(subject: string, value: T, options: PublishOptions & MessageOptions = {}): Promise<Published> {
    const limits = checked(options, { ...MESSAGE, ifSequence: true, ifFence: true });
    const { headers, id, ifSubjectSequence, ifSequence, ifFence } = options;
    const message = { subject, value, ...defined({ headers, id, ifSubjectSequence }) };
    return present((await this.publishMany([message], defined({ ...limits, ifSequence, ifFence })))[0]);
  }

  /** Adds all messages or none. */
  async publishMany(
    list: readonly (MessageOptions & { subject: string; value: T })[],
    options: PublishOptions = {},
  ): Promise<Published[]> {
    if (!(list instanceof Array)) throw invalid("messages", list, "an array");
    for (const message of list) checkNames(message, { subject: true, value: true, ...MESSAGE });
    const messages = list.map(({ subject, value, headers = {}, id, ifSubjectSequence }) => ({
      subject,
      payload: this.#values.encode(value),
      headers: Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value }))),
      messageId: id,
      expectedSubjectSequence: ifSubjectSequence,
    }));
    const traced = (value: string | undefined): object | undefined => {
      if (!value) return undefined;
      const name = "traceparent";
      const add = (headers: { name: string }[]) =>
        headers.some((header) => header.name === name) ? headers : [...headers, { name, value }];
      return { messages: messages.map((message) => ({ ...message, headers: add(message.headers) })) };
    };
    const limits = checked(options, { ifSequence: true, ifFence: true });
    const request = { messages, expectedSequence: options.ifSequence };
    const response = await this.send(rpc.publish, request, options, limits, traced);
    return response.messages.map(({ sequence, duplicate }) => ({ sequence, duplicate }));
  }

  /** Returns the message with a sequence number, or the last one of a subject, if it exists. */
  async get(sequenceOrSubject: Integer | string, options: CallOptions = {}): Promise<StreamMessage<T> | undefined> {
    const request =
      typeof sequenceOrSubject === "string" ? { subject: sequenceOrSubject } : { sequence: sequenceOrSubject };
    const found = await this.optional(this.read(rpc.get, request, options));
    return found && toMessage(found.message, this.#values);
  }

  /** Yields the stored messages from the sequence number `start` on, whose subject matches `filter`. */
  messages(options: StreamListOptions = {}): AsyncGenerator<StreamMessage<T>, void> {
    return pages(options.start ?? 0, async (sequence) => {
      const { filter, since, newestFirst } = options;
      if (since !== undefined && (!types.isDate(since) || isNaN(since.getTime())))
        throw invalid("since", since, "a valid Date");
      const request = { sequence, filter, newestFirst, sinceMs: since && Math.max(since.getTime(), 0) };
      const { messages, nextSequence } = await this.read(rpc.list, request, options, {
        start: true,
        filter: true,
        since: true,
        newestFirst: true,
      });
      return [messages.map((each) => toMessage(each, this.#values)), nextSequence || undefined];
    });
  }

  /** As `messages`, and then yields new messages as they are published. Throws `COMPACTED` if the stream is deleted. */
  async follow(
    options: CallOptions & { start?: Integer; filter?: string } = {},
  ): Promise<Subscription<StreamMessage<T>>> {
    const limits = checked(options, { start: true, filter: true });
    const { start = 0, filter } = options;
    const source = (limits: Limits, endless: Endless) => this.#follow(start, filter, limits, endless);
    return Subscription.started(new Subscription(`the follower of stream "${this.name}"`, limits, source));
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
    const bounds = { filter: true, before: true, keep: true } as const;
    checkNames(options, { ...bounds, ...WRITE });
    checkDefined(options, Object.keys(bounds));
    const { before, keep } = options;
    // Without a filter, the node need not read the messages.
    const filter = options.filter === ">" ? undefined : options.filter;
    if (filter === "") throw invalid("filter", filter, 'a subject or pattern, or ">" for all subjects');
    // On the wire, 0 means all messages.
    if (before === 0 || before === 0n) return 0;
    let request: Init<wire.PurgeRequest> = { filter, beforeSequence: before, keep };
    for (let total = 0; ;) {
      const { removed, fromSequence, beforeSequence } = await this.write(rpc.purge, request, options, bounds);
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
    return new Consumer(this.context, this.name, name, this.#values, (options) => this.consumers(options));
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

  /** Events have no messages, so each one causes a listing. */
  async *#follow(
    start: Integer,
    filter: string | undefined,
    limits: Limits,
    endless: Endless,
  ): AsyncGenerator<StreamMessage<T> | typeof STARTED, void> {
    const { log } = this.context.core;
    const deleted = new SynodError("COMPACTED", `stream "${this.name}" was deleted: follow it again from the start`);
    let [next, last, started, failed] = [start, 0n, false, false];
    for (;;) {
      let watch: Watch<StreamEvent> | undefined;
      try {
        const events = (watch = await this.watch(limits));
        for (;;) {
          const { lastSequence } = await this.info(limits);
          if (lastSequence < last) throw deleted;
          if (failed) log.info(`${endless.what} continues`);
          [last, started, failed, endless.isStale] = [lastSequence, true, false, () => events.stale];
          yield STARTED;
          for await (const message of this.messages({ ...limits, start: next, filter })) {
            next = message.sequence + 1n;
            yield message;
          }
          if (next <= last) next = last + 1n;
          for (let hasNew = false; !hasNew;) {
            const event = present((await events.next()).value);
            if (event.type === "deleted") throw deleted;
            hasNew = event.type === "appended" && event.lastSequence >= next;
          }
        }
      } catch (error) {
        if (!started || error === deleted || !(canPass(error) || isSynodError(error, "COMPACTED"))) throw error;
        if (!failed) log.warn(`${endless.what} is stale, will retry: ${messageOf(error)}`);
        [failed, endless.isStale] = [true, () => true];
      } finally {
        await watch?.close();
      }
      await pause(FOLLOW_RETRY_MS, limits.signal);
    }
  }
}
