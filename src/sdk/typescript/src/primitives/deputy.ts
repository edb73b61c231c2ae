// Acts for a worker on the renewal thread, so that a job can block the event loop. It extends the worker's messages,
// and withdraws a waiting request whose response the worker could not read in time.

import { MessageChannel, type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { canPass, isSynodError, messageOf, SynodError } from "../errors.js";
import type { Limits } from "../protocol/options.js";
import { Deadline } from "../protocol/renewal.js";
import { clearInterval, setInterval } from "../protocol/timers.js";
import { Linked, now } from "../protocol/waiting.js";
import { type Order, type Report, serve } from "./deputy-thread.js";
import type { Extended } from "./extension.js";
import type { Extend, Keeping } from "./kept.js";
import type { Context } from "./primitive.js";
import type { Address, Received } from "./receiving.js";

/** A shorter pause of the event loop is common on a busy host. */
const UNREAD_MS_MIN = 250;

/** More than 30 years. */
const NEVER_MS = 1e12;

interface Entry {
  received: Received<unknown>;
  report: (result: Extended) => void;
  /** Each resolves a `catchUp`. */
  waiting: (() => void)[];
}

export class Deputy implements Keeping {
  /** Aborts if the thread has ended. */
  readonly failed = new AbortController();
  readonly #entries = new Map<number, Entry>();
  readonly #pulse = new BigInt64Array(new SharedArrayBuffer(8));
  /** How long a response can stay unread. Its messages then still get their first extension in time. */
  readonly #unreadMs: number;
  readonly #timer: NodeJS.Timeout;
  #request: { deadline: Deadline; withdrawn: AbortController } | undefined;
  #last = 0;
  #isClosed = false;

  private constructor(
    private readonly port: MessagePort,
    readonly timeoutMs: number,
  ) {
    this.#unreadMs = Math.max(timeoutMs / 3, UNREAD_MS_MIN);
    this.#timer = setInterval(() => this.#beat(), this.#unreadMs / 2);
    this.#beat();
    port.on("message", (report: Report) => this.#accept(report));
    port.on("close", () => {
      clearInterval(this.#timer);
      this.failed.abort(new SynodError("INTERNAL", "the renewal thread has stopped"));
      for (const { waiting } of this.#entries.values()) for (const resolve of waiting.splice(0)) resolve();
    });
  }

  /** `blockedMs` is the longest block of the event loop through which it extends messages. */
  static async start(
    { core, holds }: Context,
    address: Address,
    timeoutMs: number,
    blockedMs: number,
    limits: Limits,
  ): Promise<Deputy> {
    const hasThread = await holds.prepare(limits).then(
      () => true,
      (error: unknown) => {
        if (canPass(error) || (isSynodError(error) && error.code !== "INTERNAL")) throw error;
        core.log.warn(`a job must not block the event loop, because no thread can start: ${messageOf(error)}`);
        return false;
      },
    );
    const { port1, port2 } = new MessageChannel();
    const deputy = new Deputy(port1, timeoutMs);
    const patienceMs = blockedMs + deputy.#unreadMs / 2;
    const mandate = { address, timeoutMs, pulse: deputy.#pulse.buffer, patienceMs };
    if (hasThread) holds.attach(port2, mandate);
    else serve(core, port2, mandate);
    return deputy;
  }

  readonly extend: Extend = (received, arrivedAt, report) => {
    const [id, waiting] = [++this.#last, [] as (() => void)[]];
    this.#entries.set(id, { received, report, waiting });
    this.#order({ kind: "keep", id, receipt: received.receipt, arrivedAt });
    return {
      catchUp: async () => {
        if (this.failed.signal.aborted || !this.#entries.has(id)) return;
        this.#order({ kind: "catchUp", id });
        await new Promise<void>((resolve) => waiting.push(resolve));
      },
      poll: () => {
        for (let next; (next = receiveMessageOnPort(this.port));) this.#accept(next.message as Report);
      },
      stop: () => this.#order({ kind: "stop", id }),
      end: () => {
        this.#entries.delete(id);
        this.#order({ kind: "end", id });
        for (const resolve of waiting.splice(0)) resolve();
        if (this.#isClosed) this.close();
      },
    };
  };

  /**
   * Runs a receive, which passes the ID of each attempt to `sent`, and gives its messages to `accept` before a job can
   * start. If the event loop is blocked meanwhile, the thread withdraws the request, and another worker might have them.
   */
  async receiving<M>(
    signal: AbortSignal,
    receive: (signal: AbortSignal, sent: (requestId: string) => void) => Promise<M[]>,
    accept: (messages: M[], isWithdrawn: boolean) => void,
  ): Promise<void> {
    const [deadline, withdrawn] = [Deadline.at(now() + this.#unreadMs), new Linked(signal)];
    this.#request = { deadline, withdrawn };
    try {
      const messages = await receive(withdrawn.signal, (requestId) =>
        this.#order({ kind: "watch", requestId, deadline: deadline.memory }),
      );
      // This ends the watch in one atomic step, unless the deadline has passed.
      accept(messages, deadline.left(now() + NEVER_MS) === 0);
    } catch (error) {
      if (signal.aborted || !withdrawn.signal.aborted) throw error;
    } finally {
      this.#request = undefined;
      withdrawn.unlink();
    }
  }

  /** Ends after the last settlement. */
  close(): void {
    this.#isClosed = true;
    if (this.#entries.size === 0) this.port.close();
  }

  #beat(): void {
    Atomics.store(this.#pulse, 0, BigInt(Math.ceil(now())));
    if (this.#request?.deadline.left(now() + this.#unreadMs) === 0) this.#request.withdrawn.abort();
  }

  #order(order: Order): void {
    this.port.postMessage(order);
  }

  #accept(report: Report): void {
    const entry = this.#entries.get(report.id);
    if (!entry) return;
    if (report.result) {
      entry.received.receipt = report.receipt;
      entry.report(report.result);
    } else {
      entry.waiting.shift()?.();
    }
  }
}
