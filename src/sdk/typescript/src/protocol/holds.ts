// Ownership that lasts while it is renewed, as the program's thread sees it.

import { type MessagePort, Worker } from "node:worker_threads";
import { ignore, isSynodError, messageOf, SynodError } from "../errors.js";
import type { Mandate } from "../primitives/deputy-thread.js";
import type { Core } from "./core.js";
import { type CallOptions, checked, type Limits } from "./options.js";
import { source } from "./renewal-source.js";
import type { Attachment, Order, Report } from "./renewal-thread.js";
import { Deadline, type Ownership, release, renew, SAFE } from "./renewal.js";
import { now, waitFor } from "./waiting.js";

/** The state behind a {@link Hold}. */
export class Tenure {
  readonly ended = new AbortController();
  readonly lost: Promise<SynodError>;
  /** Set after a loss. */
  loss: SynodError | undefined;
  /** Whether the program has called `release`, and so knows of a loss. */
  isSettled = false;
  /** Set when a candidate leads. */
  term: bigint | undefined;
  #reportLoss: (error: SynodError) => void = () => undefined;
  #released: Promise<void> | undefined;

  constructor(
    private readonly core: Core,
    readonly ownership: Ownership,
    private readonly deadline: Deadline,
    private readonly stop: () => void,
  ) {
    this.lost = new Promise((resolve) => (this.#reportLoss = resolve));
  }

  left(): number {
    const left = this.deadline.left();
    if (left === 0) this.lose("it was not renewed in time");
    return left;
  }

  lose(reason: string): void {
    if (this.ended.signal.aborted) return;
    const loss = this.#recordLoss(reason);
    this.#end(loss);
    this.#reportLoss(loss);
  }

  /** Starts the release, which nothing can cancel. */
  giveUp(): void {
    if (this.left() > 0) this.#end(new SynodError("CANCELLED", `${this.ownership.what} was released`));
  }

  async release({ signal, timeoutMs = this.core.settings.timeoutMs }: Limits): Promise<boolean> {
    const wasHeld = this.left() > 0;
    this.isSettled = true;
    this.giveUp();
    if (wasHeld && this.#released) await waitFor(this.#released, signal, true, timeoutMs);
    return !this.loss;
  }

  #recordLoss(reason: string): SynodError {
    this.loss = new SynodError("NOT_HELD", `${this.ownership.what} is lost: ${reason}`);
    this.core.log.warn(this.loss.message);
    return this.loss;
  }

  #end(reason: SynodError): void {
    this.stop();
    this.deadline.end();
    this.ended.abort(reason);
    // Only the program's own release has a result.
    const isAwaited = this.isSettled && !this.loss;
    const released = release(this.core, this.ownership, this.loss !== undefined, isAwaited ? this.term : undefined);
    this.#released = released.then((wasHeld) => {
      if (isAwaited && !wasHeld) this.#recordLoss("the group had ended it before its release");
    });
    this.#released.catch(ignore);
  }
}

/**
 * A lock, permit, lease or leadership. A worker thread renews it, also while the event loop is blocked, and keeps the
 * process alive until it ends.
 */
export class Hold implements AsyncDisposable {
  readonly #tenure: Tenure;

  constructor(tenure: Tenure) {
    this.#tenure = tenure;
  }

  /** The error for work that has relied on something that has ended. The work might have had effects. */
  static endedEarly(hold: Hold): SynodError {
    const { message } = hold.#tenure.loss ?? (hold.signal.reason as SynodError);
    return new SynodError("NOT_HELD", message, { mayHaveHappened: true });
  }

  /** Whether it is still held. Compares with the clock, so it is right after a pause, too. `false` is final. */
  get held(): boolean {
    return this.#tenure.left() > 0;
  }

  /** Until when it is safe without another renewal. The present time if it has ended. */
  get expiresAt(): Date {
    return new Date(Date.now() + this.#tenure.left());
  }

  /** Aborts when it is lost or released. Pass it to the work that depends on it. */
  get signal(): AbortSignal {
    this.#tenure.left();
    return this.#tenure.ended.signal;
  }

  /** Resolves to the cause when it is lost. Never settles after a release. */
  get lost(): Promise<SynodError> {
    return this.#tenure.lost;
  }

  /** Gives it up. Returns `false` if it was lost before. After an abort or an error, the release continues. */
  async release(options: CallOptions = {}): Promise<boolean> {
    return this.#tenure.release(checked(options));
  }

  /** Releases it at the end of `await using`. Throws `NOT_HELD` if it was lost, unless `release` has reported that. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#tenure.isSettled) return;
    const wasHeld = await this.release().catch((error: unknown) => {
      // The block has run, so a retry would repeat its writes.
      throw isSynodError(error) ? new SynodError(error.code, error.message, { mayHaveHappened: true }) : error;
    });
    if (!wasHeld) throw Hold.endedEarly(this);
  }
}

/** All holds of a client, and their thread. */
export class Holds {
  readonly #tenures = new Map<number, Tenure>();
  #thread: { worker: Worker; ready: Promise<void> } | undefined;
  #users = 0;
  #last = 0;
  closed = false;

  constructor(private readonly core: Core) {}

  /** Starts the thread. Call it before an acquisition, because the start can take longer than a lease. */
  async prepare(limits: Limits): Promise<void> {
    // The thread must use the same group.
    if (!this.core.state.wasConnected) await this.core.connect(limits);
    const { ready } = this.#start();
    this.#use(1);
    try {
      await waitFor(ready, limits.signal);
    } finally {
      this.#use(-1);
    }
  }

  /** Keeps claims that are safe until `safeUntil`. Renews them first if that is due. */
  async keep(ownership: Ownership, safeUntil: number, limits: Limits): Promise<Tenure> {
    const { claims, leaseMs } = ownership;
    const due = safeUntil - now() < (SAFE - 1 / 3) * leaseMs;
    const deadline = Deadline.at(due ? await renew(this.core, claims, leaseMs, limits) : safeUntil);
    const { worker } = this.#start();
    const id = ++this.#last;
    const tenure = new Tenure(this.core, ownership, deadline, () => {
      worker.postMessage({ id } satisfies Order);
      this.#tenures.delete(id);
      this.#use(-1);
    });
    this.#tenures.set(id, tenure);
    this.#use(1);
    worker.postMessage({ id, job: { claims, leaseMs, deadline: deadline.memory } } satisfies Order);
    return tenure;
  }

  /** Lets the thread act for a worker. If it has ended since `prepare`, the port closes. */
  attach(port: MessagePort, mandate: Mandate): void {
    if (this.#thread) this.#thread.worker.postMessage({ port, mandate } satisfies Attachment, [port]);
    else port.close();
  }

  /** Starts to release all holds, and stops the thread when the workers have settled their messages. */
  async close(): Promise<void> {
    this.closed = true;
    for (const tenure of this.#tenures.values()) tenure.giveUp();
    await this.core.cleanups.settled();
    await this.#thread?.worker.terminate();
  }

  #use(change: number): void {
    this.#users += change;
    if (this.#users > 0) this.#thread?.worker.ref();
    else if (!this.closed) this.#thread?.worker.unref();
  }

  #start(): { worker: Worker; ready: Promise<void> } {
    const closed = (): SynodError => new SynodError("CANCELLED", "the client is closed");
    if (this.closed) throw closed();
    if (this.#thread) return this.#thread;
    // Options of the program, such as --input-type, can be invalid for a worker.
    const worker = new Worker(source, { eval: true, workerData: this.core.resolved, execArgv: [] });
    const ready = new Promise<void>((resolve, reject) => {
      let problem = "the renewal thread has stopped";
      worker.on("message", (report: Report) => {
        if (report === "ready") resolve();
        else this.#tenures.get(report.id)?.lose(report.lost);
      });
      worker.on("error", (error) => (problem += `: ${messageOf(error)}`));
      worker.on("exit", () => {
        this.#thread = undefined;
        reject(this.closed ? closed() : new SynodError("INTERNAL", problem));
        for (const tenure of this.#tenures.values()) tenure.lose(problem);
      });
    });
    ready.catch(() => undefined);
    return (this.#thread = { worker, ready });
  }
}
