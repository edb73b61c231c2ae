// How queues and stream consumers wait for messages.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { randomUUID } from "node:crypto";
import {
  type ConsumeRequest,
  ConsumeRequestSchema,
  type ConsumeResponse,
  Group,
} from "../gen/synod/group/v1/group_pb.js";
import type { Method } from "../protocol/connection.js";
import { type CallOptions, checkOptions, type Core, type Request } from "../protocol/core.js";
import { bounded, encode, type Init } from "../protocol/messages.js";
import { STARTED, Subscription } from "../protocol/subscription.js";
import { now, pause } from "../protocol/waiting.js";

/** The option of a call that can wait for messages. */
export interface WaitOptions extends CallOptions {
  /** How long to wait if there is no message, at most 86,400,000. Default: 0. */
  waitMs?: number;
}

/** The option of a consumer to which the server pushes. `timeoutMs` limits only its start. */
export interface PrefetchOptions extends CallOptions {
  /**
   * The most messages that the server sends before the loop has finished them: 1 to 10,000. Default: 1. More is faster,
   * but the timeout of a message runs while it waits here, also after the loop has ended.
   */
  prefetch?: number;
}

/** A wait that ends this early was withdrawn by the node, and continues. */
const EARLY_MS = 100;
const CREDIT = encode(ConsumeRequestSchema, { credit: 1 });

export async function receive<I extends DescMessage, O extends DescMessage, M>(
  core: Core,
  method: Method<I, O>,
  request: Request<I>,
  options: WaitOptions,
  select: (response: MessageShape<O>) => M[],
): Promise<M[]> {
  checkOptions(options);
  const waitMs = bounded("waitMs", options.waitMs ?? 0, 0);
  if (waitMs === 0)
    return select(await core.call(method, { ...request, requestId: randomUUID() }, options, { write: core.sessions }));
  const waitUntil = now() + waitMs;
  const attempt = (): Request<I> => ({
    ...request,
    requestId: randomUUID(),
    maxWaitMs: Math.max(0, Math.ceil(waitUntil - now())),
  });
  for (;;) {
    const messages = select(await core.call(method, attempt, options, { write: true, waitUntil }));
    if (messages.length > 0 || waitUntil - now() < EARLY_MS) return messages;
    await pause(EARLY_MS / 2, options.signal);
  }
}

export async function consume<M>(
  core: Core,
  source: (count: number) => Init<ConsumeRequest>["source"],
  options: PrefetchOptions,
  select: (response: ConsumeResponse) => M[],
): Promise<Subscription<M>> {
  const credit = bounded("prefetch", options.prefetch ?? 1, 1, 10_000);
  const request = { source: source(Math.min(credit, 32)), credit };
  const subscription = new Subscription<M>(async function* (options) {
    for await (const [response, call] of core.stream(Group.method.consume, () => request, options, true)) {
      const messages = select(response);
      if (messages.length === 0) yield STARTED;
      for (const message of messages) {
        yield message;
        call.write(CREDIT);
      }
    }
  }, options);
  return Subscription.started(subscription);
}
