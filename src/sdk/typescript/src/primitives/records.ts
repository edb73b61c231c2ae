// The IDs, headers, states and history of messages.

import type { Values } from "../codecs.js";
import * as wire from "../gen/synod/primitive/v1/reference_pb.js";
import type { Message, MessageRecord } from "../gen/synod/queue/v1/queue_pb.js";
import { count, type Init, invalid, present } from "../protocol/messages.js";

/** Where a message is. A `delayed` one was postponed, and a `retrying` one has failed. */
export type JobState = "ready" | "delayed" | "running" | "retrying" | "dead";

/**
 * How the deliveries of a queue or consumer have ended. `expired` and `dead` count messages. For a consumer, `expired`
 * includes those that a limit of the stream has removed before their delivery.
 */
export type DeliveryCounts = Record<"succeeded" | "failed" | "timedOut" | "expired" | "dead", number>;

export function toCounts(found: wire.DeliveryCounts | undefined): DeliveryCounts {
  return {
    succeeded: count(found?.succeeded ?? 0n),
    failed: count(found?.failed ?? 0n),
    timedOut: count(found?.timedOut ?? 0n),
    expired: count(found?.expired ?? 0n),
    dead: count(found?.dead ?? 0n),
  };
}

/** When and how a delivery has failed. */
export interface DeliveryFailure {
  /** By the clock of the server. */
  time: Date;
  /** `terminated`: it cannot be processed. `limitLowered`: the maximum of deliveries was lowered afterward. */
  cause: "rejected" | "timedOut" | "terminated" | "limitLowered" | "unknown";
}

/** The identity and the history of a message of a queue. */
export interface JobRecord {
  /** The ID that the producer has chosen, or one that starts with `@`. A message stored before feature level 4 can have none. */
  id: string;
  /** The value of each header. */
  headers: ReadonlyMap<string, string>;
  /** When it was pushed. Unknown for a message stored before feature level 4. */
  pushed?: Date;
  /** How often it was delivered. */
  deliveries: number;
  /** How many of these deliveries do not count toward the maximum. */
  excused: number;
  /** Why a delivery has last failed. */
  lastError?: string;
  /** When and how a delivery has last failed. */
  lastFailure?: DeliveryFailure;
}

/** Where a message is, and since when. */
export interface JobProgress {
  /** Its state. */
  state: JobState;
  /** Time since it has entered that state, if known. */
  ageMs?: number;
  /** Time until a delayed or retrying message is ready, or until a running one times out. */
  dueInMs?: number;
  /** The name of its present or last worker, if known. */
  worker?: string;
}

/** A message of a queue in any state. */
export interface JobInfo<T> extends JobProgress {
  /** The value. If the codec rejects it, only the access throws. */
  value: T;
  /** As in `push`. */
  priority: number;
  /** Its ID, headers and history. */
  record: JobRecord;
  /** Time until it expires, if it does. */
  ttlLeftMs?: number;
  /** The number N of a dead letter. While it is dead, it also has the ID `@dead-N`. */
  deadLetterId?: bigint;
}

export type Headers = Readonly<Record<string, string>> | ReadonlyMap<string, string>;

interface Header {
  name: string;
  value: string;
}

/** By their numbers on the wire. */
const STATES = [undefined, "ready", "delayed", "running", "retrying", "dead"] as const;
const CAUSES = [undefined, "rejected", "timedOut", "terminated", "limitLowered"] as const;

export function toState(state: wire.MessageState): JobState | undefined {
  return STATES[state];
}

export function fromState(state: JobState): wire.MessageState {
  if (STATES.indexOf(state) > 0) return wire.MessageState[state.toUpperCase() as Uppercase<JobState>];
  throw invalid("state", state, '"ready", "delayed", "running", "retrying" or "dead"');
}

export function toMs(ms: bigint | undefined): number | undefined {
  return ms === undefined ? undefined : count(ms);
}

export function toFailure(failure: wire.DeliveryFailure | undefined): DeliveryFailure | undefined {
  return failure && { time: new Date(Number(failure.timeMs)), cause: CAUSES[failure.cause] ?? "unknown" };
}

export function toRecord({ record, deliveries, failure }: Message): JobRecord {
  return {
    id: record?.id ?? "",
    headers: new Map(record?.headers.map(({ name, value }) => [name, value])),
    pushed: record?.pushedMs ? new Date(Number(record.pushedMs)) : undefined,
    deliveries,
    excused: record?.excused ?? 0,
    lastError: record?.lastError || undefined,
    lastFailure: toFailure(record?.lastFailure ?? failure),
  };
}

export function toProgress(stored: Pick<Message, keyof JobProgress>): JobProgress {
  return {
    state: present(toState(stored.state)),
    ageMs: toMs(stored.ageMs),
    dueInMs: toMs(stored.dueInMs),
    worker: stored.worker || undefined,
  };
}

/** Returns N for the ID `@dead-N`. A dead letter from before feature level 4 can have no other ID. */
export function deadLetterNumber(id: string): bigint | undefined {
  const digits = /^@dead-(\d+)$/.exec(id)?.[1];
  return digits !== undefined && BigInt(digits) < 2n ** 64n ? BigInt(digits) : undefined;
}

export function toJob<T>(stored: Message, values: Values<T>): JobInfo<T> {
  const progress = toProgress(stored);
  const record = toRecord(stored);
  if (progress.state === "dead") record.id ||= `@dead-${stored.deadLetterId}`;
  return values.event(({ decode }) => ({
    value: decode(stored.value),
    priority: stored.priority,
    record,
    ...progress,
    ttlLeftMs: toMs(stored.ttlLeftMs),
    deadLetterId: progress.state === "dead" ? stored.deadLetterId : undefined,
  }));
}

export function fromHeaders(headers: unknown = {}): Header[] {
  if (typeof headers !== "object" || headers === null || Array.isArray(headers))
    throw invalid("headers", headers, "an object or a Map with strings");
  const pairs = Symbol.iterator in headers ? [...(headers as Map<string, unknown>)] : Object.entries(headers);
  return pairs.map(([name, value]: [string, unknown]) => {
    if (typeof value === "string") return { name, value };
    throw invalid(`header ${JSON.stringify(name)}`, value, "a string");
  });
}

/** Returns the records of a push with the trace context, unless they have one. */
export function traced(
  values: Uint8Array[],
  record: { id?: string; headers: Header[] },
  traceparent: string | undefined,
): { records: Init<MessageRecord>[] } | undefined {
  if (!traceparent || record.headers.some(({ name }) => name === "traceparent")) return undefined;
  const headers = [...record.headers, { name: "traceparent", value: traceparent }];
  return { records: values.map(() => ({ ...record, headers })) };
}
