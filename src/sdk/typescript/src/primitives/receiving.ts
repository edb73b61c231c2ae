// How queues and stream consumers receive messages, and keep them until the program has them.

import { randomUUID } from "node:crypto";
import { canPass, ignore, isSynodError } from "../errors.js";
import type { ConsumeRequest, ConsumeResponse } from "../gen/synod/group/v1/group_pb.js";
import { Queue } from "../gen/synod/queue/v1/queue_pb.js";
import { Stream } from "../gen/synod/stream/v1/stream_pb.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core, Plan } from "../protocol/core.js";
import { bounded, type Init } from "../protocol/messages.js";
import { type CallOptions, type Limits, limitsOf } from "../protocol/options.js";
import type { Reference } from "../protocol/renewal.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { jittered, now, pause, throwIfAborted, waitFor } from "../protocol/waiting.js";

/** The option of a call that can wait for messages. */
export interface WaitOptions extends CallOptions {
  /** How long to wait if there is no message, at most 86,400,000. Default: 0. */
  waitMs?: number;
}

/** How a delivery ends without a success, as in `Reject` of a queue. */
export interface Rejection {
  delayMs?: number;
  unstarted?: boolean;
  excused?: boolean;
  dead?: boolean;
  error?: string;
}

/** A message for the program, with the calls that the client makes for it. */
export interface Received<M> {
  message: M;
  /** Its ID or sequence number. */
  id: string | bigint;
  /** The same in each delivery of a job, and different for a later job with its ID. Unknown for a job without an ID. */
  job: string | undefined;
  /** The receipt that the calls of the message use. In a stream, each extension replaces it. */
  receipt: string;
  /** Greater in each later response of a request. */
  position: bigint;
  /** How many of its deliveries do not count. */
  excused: number;
  traceparent: string | undefined;
  /** Restarts its timeout. Returns whether it is still held. */
  extend(limits: Limits): Promise<boolean>;
  /** Returns whether it was still held. */
  reject(how: Rejection, limits: Limits): Promise<boolean>;
}

export interface Timing {
  /** The shortest time for which a message stays with the client. Not set if it needs no acknowledgment. */
  timeoutMs?: number;
  /** The delays that the server has for the first, second and later deliveries. */
  backoffMs?: number[];
}

export interface Withdrawal {
  requestId: string;
  /** Also returns the messages after this position. Only for a call from which the client reads nothing more. */
  unseenAfter?: bigint;
}

/** Names a queue, or a consumer of a stream. */
export interface Address {
  primitive: Reference;
  consumer?: string;
}

/** A queue or a consumer. */
export interface Inbox<M> {
  /** Its name in errors and log messages. */
  what: string;
  address: Address;
  timing(limits: Limits): Promise<Timing>;
  /** `plan.attempt` provides the request ID. */
  receive(count: number, limits: Limits, plan: Plan): Promise<Received<M>[]>;
  /** The first request of `Group/Consume`. */
  source(count: number, requestId: string): Init<ConsumeRequest>["source"];
  select(response: ConsumeResponse): Received<M>[];
}

/** The most messages that the client asks for in one response. */
export const COUNT_MAX = 32;
/** A wait that ends this early was withdrawn by the node, and continues. */
const EARLY_MS = 100;
const WITHDRAW_MS = { first: 10, max: 500 };
/** Limits the retries of a settlement. The timeout of its message does not, because a new leader extends that. */
export const SETTLE_MS = 3_600_000;

/** Returns up to `count` messages. After an abort, it withdraws the request and returns its messages to the server. */
export async function receive<M>(
  core: Core,
  inbox: Inbox<M>,
  count: number,
  waitMs: number | undefined,
  outer: Limits,
  worker?: { name: string; cleanups: Cleanups; sent: (requestId: string) => void },
): Promise<Received<M>[]> {
  bounded("count", count, 1);
  const waitUntil = now() + bounded("waitMs", waitMs ?? 0, 0);
  const { cleanups } = worker ?? core;
  const withdrawUnseen = (requestId: string): void =>
    withdrawLater(core, cleanups, inbox, { requestId, unseenAfter: 0n }, worker ? SETTLE_MS : 0);
  return core.guard(outer, async ({ signal, timeoutMs = core.settings.timeoutMs }) => {
    // The call stays open after an abort, because messages can be on their way.
    const open = new AbortController();
    const limits = limitsOf(open.signal, timeoutMs);
    const requestId = randomUUID();
    /** The ID of a request that might still wait. */
    let pending: string | undefined;

    const attempt = (): object => {
      throwIfAborted(signal);
      pending = randomUUID();
      worker?.sent(pending);
      return { requestId: pending, worker: worker?.name, maxWaitMs: Math.max(0, Math.ceil(waitUntil - now())) };
    };
    const recover = async (): Promise<void> => {
      if (pending)
        await withdrawFailed(core, inbox.address, { requestId: pending, unseenAfter: 0n }, limits, waitUntil);
      pending = undefined;
    };
    const wait = async (): Promise<Received<M>[]> => {
      for (;;) {
        const messages = await inbox.receive(count, limits, { write: true, waitUntil, attempt, recover });
        pending = undefined;
        if (messages.length > 0 || waitUntil - now() < EARLY_MS) return messages;
        await pause(jittered(EARLY_MS / 2), signal);
      }
    };
    const result = (
      waitMs ? wait() : inbox.receive(count, limits, { write: core.sessions, attempt: () => ({ requestId }) })
    ).finally(() => open.abort());

    const withdraw = async (): Promise<void> => {
      const timer = setTimeout(() => open.abort(), core.settings.timeoutMs);
      // A withdrawal that overtakes its request has no effect.
      for (let ms = WITHDRAW_MS.first; pending && !open.signal.aborted; ms = Math.min(2 * ms, WITHDRAW_MS.max)) {
        await withdrawOnce(core, inbox.address, { requestId: pending }, limits).catch(ignore);
        await pause(ms, open.signal);
      }
      clearTimeout(timer);
      open.abort();
      if (pending) withdrawUnseen(pending);
    };
    try {
      return await waitFor(result, signal, true);
    } catch (error) {
      if (waitMs && (signal.aborted || canPass(error) || isUnknown(error))) cleanups.track(withdraw());
      const failed = (error: unknown): void => {
        if (!waitMs && isUnknown(error)) withdrawUnseen(requestId);
      };
      cleanups.track(result.then((all) => giveBackAll(cleanups, inbox, all), failed));
      throw error;
    }
  });
}

function isUnknown(error: unknown): boolean {
  return isSynodError(error) && error.mayHaveHappened;
}

/** Fails with `NOT_FOUND` instead of creating the primitive. */
function withdrawOnce(core: Core, address: Address, fields: Withdrawal, limits: Limits): Promise<{ returned: bigint }> {
  const request = { primitive: { ...address.primitive, existing: true }, ...fields };
  if (address.consumer === undefined) return core.call(Queue.method.withdraw, request, limits, { write: true });
  const consumer = fields.unseenAfter === undefined ? undefined : address.consumer;
  return core.call(Stream.method.withdraw, { ...request, consumer }, limits, { write: true });
}

/** Withdraws the request of a failed call, which would still take a message. Gives up after `until`. */
export async function withdrawFailed(
  core: Core,
  address: Address,
  request: Withdrawal,
  limits: Limits,
  until: number,
): Promise<void> {
  for (;;) {
    try {
      const { returned } = await withdrawOnce(core, address, request, limits);
      if (returned === 0n) return;
    } catch (error) {
      if (isSynodError(error, "NOT_FOUND")) return;
      if (!canPass(error) || now() >= until) throw error;
      await pause(jittered(WITHDRAW_MS.max), limits.signal);
    }
  }
}

export function withdrawLater(
  core: Core,
  cleanups: Cleanups,
  inbox: Inbox<unknown>,
  request: Withdrawal,
  retryMs = 0,
): void {
  cleanups.start(`withdraw a request of ${inbox.what}`, retryMs, (limits) =>
    withdrawFailed(core, inbox.address, request, limits, 0),
  );
}

export function returning({ what }: { what: string }): string {
  return `return a message of ${what}`;
}

/** Returns a message that the program has not seen. Its delivery does not count. */
export function giveBack(received: Received<unknown>, limits: Limits): Promise<boolean> {
  return received.reject({ unstarted: true }, limits);
}

/** Starts to return messages that the client has not kept. */
export function giveBackAll(cleanups: Cleanups, inbox: Inbox<unknown>, all: Received<unknown>[]): void {
  for (const each of all) cleanups.start(returning(inbox), SETTLE_MS, (limits) => giveBack(each, limits));
}
