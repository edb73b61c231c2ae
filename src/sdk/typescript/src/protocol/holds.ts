// Ownership that lasts while it is renewed, as the program's thread sees it.

import { Worker } from "node:worker_threads";
import { messageOf, SynodError } from "../errors.js";
import type { CallOptions, Core } from "./core.js";
import { Failure } from "./failure.js";
import type { Order, Report } from "./renewal-thread.js";
import { type Claim, Deadline, release, renew, SAFE } from "./renewal.js";
import { now, within } from "./waiting.js";

/** The state behind a {@link Hold}. */
export class Tenure {
  readonly ended = new AbortController();
  readonly lost: Promise<SynodError>;
  #reportLoss: (error: SynodError) => void = () => undefined;
  #wasLost = false;

  constructor(
    private readonly core: Core,
    private readonly what: string,
    private readonly claims: Claim[],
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
    const error = new SynodError("NOT_HELD", `${this.what} is lost: ${reason}`);
    this.#wasLost = true;
    this.#end(error);
    this.#reportLoss(error);
    this.core.cleanUp(release(this.core, this.claims, true));
  }

  async release(options?: CallOptions): Promise<boolean> {
    if (this.left() > 0) {
      this.#end(new SynodError("CANCELLED", `${this.what} was released`));
      await release(this.core, this.claims, false, options);
    }
    return !this.#wasLost;
  }

  #end(reason: SynodError): void {
    this.stop();
    this.deadline.end();
    this.ended.abort(reason);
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

  /** Gives it up. Returns `false` if it was lost before. After an error, it ends with its lease. */
  release(options?: CallOptions): Promise<boolean> {
    return this.#tenure.release(options);
  }

  /** Releases it at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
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
  async prepare({ signal }: CallOptions): Promise<void> {
    const { ready } = this.#start();
    this.#use(1);
    try {
      await within({ result: ready }, Infinity, signal, "the renewal thread");
    } catch (error) {
      throw error instanceof Failure ? error.toError(false, signal?.reason) : error;
    } finally {
      this.#use(-1);
    }
  }

  /** Keeps claims that are safe until `safeUntil`. Renews them first if that is due. */
  async keep(what: string, claims: Claim[], leaseMs: number, safeUntil: number, options: CallOptions): Promise<Tenure> {
    const due = safeUntil - now() < (SAFE - 1 / 3) * leaseMs;
    const deadline = Deadline.at(due ? await renew(this.core, claims, leaseMs, options) : safeUntil);
    const { worker } = this.#start();
    const id = ++this.#last;
    const tenure = new Tenure(this.core, what, claims, deadline, () => {
      worker.postMessage({ id } satisfies Order);
      this.#tenures.delete(id);
      this.#use(-1);
    });
    this.#tenures.set(id, tenure);
    this.#use(1);
    worker.postMessage({ id, job: { claims, leaseMs, deadline: deadline.memory } } satisfies Order);
    return tenure;
  }

  /** Starts to release all holds, and stops the thread. */
  async close(): Promise<void> {
    this.closed = true;
    for (const tenure of this.#tenures.values()) this.core.cleanUp(tenure.release());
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
    const [namespace, group] = this.core.group.split("/");
    // Options of the program, such as --input-type, can be invalid for a worker.
    const worker = new Worker(new URL("./renewal-thread.js", import.meta.url), {
      workerData: { ...this.core.settings, namespace, group },
      execArgv: [],
    });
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
