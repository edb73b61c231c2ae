// Subscriptions to which the server pushes messages.

import { randomUUID } from "node:crypto";
import { ConsumeRequestSchema, type ConsumeResponseSchema, Group } from "../gen/synod/group/v1/group_pb.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Call } from "../protocol/connection.js";
import type { Core, Endless } from "../protocol/core.js";
import { bounded, encode } from "../protocol/messages.js";
import { type CallOptions, type Limits, limitsOf } from "../protocol/options.js";
import { STARTED, Subscription } from "../protocol/subscription.js";
import { Linked, onAbort, throwIfAborted, Wakeup, within } from "../protocol/waiting.js";
import { Kept, onThisThread } from "./kept.js";
import { COUNT_MAX, type Inbox, withdrawFailed, withdrawLater } from "./receiving.js";

/** The option of a consumer to which the server pushes. `timeoutMs` limits only its start. */
export interface PrefetchOptions extends CallOptions {
  /**
   * The most messages that the server sends before the loop has finished them: 1 to 10,000. Default: 1. The client extends
   * them while they wait, and returns them when the subscription ends.
   */
  prefetch?: number;
}

/** How long the end of a call waits for a node that does not respond to `stop`. */
const STOP_MS = 2000;

/** Reads the stream while the program is busy, so that it can extend each message from its arrival. */
class Prefetcher<M> {
  readonly #waiting: Kept<M>[] = [];
  readonly #changed = new Wakeup();
  readonly #stop: Linked;
  #call: Call<typeof ConsumeResponseSchema> | undefined;
  /** The messages that the server can still send on this call. */
  #credit = 0;
  /** 1 while the program works on a message. */
  #taken = 0;
  #failure: { error: unknown } | undefined;

  constructor(
    private readonly core: Core,
    private readonly inbox: Inbox<M>,
    private readonly size: number,
    private readonly cleanups: Cleanups,
    limits: Limits,
    endless: Endless,
    timeoutMs: number | undefined,
  ) {
    this.#stop = new Linked(limits.signal, core.closing);
    endless.last = this.#stop.signal;
    const open = new AbortController();
    const reading = this.#read(limitsOf(open.signal, limits.timeoutMs), endless, timeoutMs);
    onAbort(this.#stop.signal, () => {
      this.#stop.unlink();
      this.#changed.notify();
      cleanups.track(reading);
      if (this.#credit > 0 && this.#call?.running) {
        this.#call.write(encode(ConsumeRequestSchema, { stop: true }));
        within({ result: reading }, STOP_MS, undefined, "the node").catch(() => open.abort());
      } else {
        open.abort();
      }
    });
  }

  async *items(): AsyncGenerator<M | typeof STARTED, void> {
    try {
      while (!this.#call) {
        this.#check();
        await this.#changed.wait();
      }
      yield STARTED;
      for (;;) {
        this.#check();
        const [next] = this.#waiting;
        if (!next) {
          await this.#changed.wait();
          continue;
        }
        const isHeld = await next.confirm(this.#stop.signal).catch(() => false);
        this.#check();
        this.#waiting.shift();
        next.stop();
        this.#taken = 1;
        if (isHeld) yield next.message;
        this.#taken = 0;
        this.#giveCredit();
      }
    } finally {
      this.#stop.abort();
    }
  }

  #check(): void {
    if (this.#failure) throw this.#failure.error;
    throwIfAborted(this.#stop.signal);
  }

  #giveCredit(): void {
    const credit = this.size - this.#waiting.length - this.#taken - this.#credit;
    if (credit <= 0 || !this.#call?.running || this.#stop.signal.aborted) return;
    this.#credit += credit;
    this.#call.write(encode(ConsumeRequestSchema, { credit }));
  }

  async #read(limits: Limits, endless: Endless, timeoutMs: number | undefined): Promise<void> {
    const { core, inbox } = this;
    const keeping = timeoutMs === undefined ? undefined : { timeoutMs, extend: onThisThread(core, timeoutMs) };
    // Credit follows the first response, so a call that is canceled before that has no messages.
    let [requestId, seen] = ["", 0n];
    const withdrawal = () => ({ requestId, unseenAfter: this.#call?.isComplete ? undefined : seen });
    const request = () => ({ source: inbox.source(Math.min(this.size, COUNT_MAX), (requestId = randomUUID())) });
    endless.recover = async () => {
      if (this.#credit > 0) await withdrawFailed(core, inbox.address, withdrawal(), limits, Infinity);
      [this.#call, this.#credit, seen] = [undefined, 0, 0n];
    };
    try {
      for await (const [response, call] of core.stream(Group.method.consume, request, limits, endless)) {
        this.#call = call;
        for (const received of inbox.select(response)) {
          this.#waiting.push(new Kept(core, inbox, received, keeping));
          this.#credit--;
          if (received.position > seen) seen = received.position;
        }
        this.#giveCredit();
        this.#changed.notify();
      }
    } catch (error) {
      if (!this.#stop.signal.aborted) this.#failure = { error };
    }
    if (this.#credit > 0) withdrawLater(core, this.cleanups, inbox, withdrawal());
    // Only now, or the call would receive them again.
    for (const kept of this.#waiting.splice(0)) kept.giveBack(this.cleanups);
    this.#changed.notify();
  }
}

class Consumption<M> extends Subscription<M> {
  readonly #cleanups: Cleanups;

  constructor(core: Core, inbox: Inbox<M>, prefetch: number, limits: Limits) {
    const cleanups = core.cleanups.scope();
    super(`the subscription to ${inbox.what}`, limits, async function* (limits, endless) {
      const { timeoutMs } = await inbox.timing(limits);
      yield* new Prefetcher(core, inbox, prefetch, cleanups, limits, endless, timeoutMs).items();
    });
    this.#cleanups = cleanups;
  }

  override async close(): Promise<void> {
    await super.close();
    await this.#cleanups.settled();
  }
}

export function consume<M>(core: Core, inbox: Inbox<M>, prefetch = 1, limits: Limits): Promise<Subscription<M>> {
  return Subscription.started(new Consumption(core, inbox, bounded("prefetch", prefetch, 1, 10_000), limits));
}
