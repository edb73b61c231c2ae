// Work that continues after its caller is gone, and that the program cannot cancel.

import { canPass, ignore, messageOf } from "../errors.js";
import type { Logger } from "./logging.js";
import { type Limits, limitsOf } from "./options.js";
import { now, pause, within } from "./waiting.js";

const RETRY_MS = 100;
const SETTLE_MS = 5000;

export class Cleanups {
  readonly #running = new Set<Promise<unknown>>();

  constructor(
    private readonly log: Logger,
    private readonly parent?: Cleanups,
  ) {}

  /** Returns a part of the cleanups, for which one can wait separately. */
  scope(): Cleanups {
    return new Cleanups(this.log, this);
  }

  /** Includes work in `settled`, and handles its rejection. */
  track(work: Promise<unknown>): void {
    const done = work.catch(ignore).finally(() => this.#running.delete(done));
    this.#running.add(done);
    this.parent?.track(done);
  }

  /** Starts an idempotent cleanup, and repeats it until the lease would end anyway. `what` follows "cannot" in a warning. */
  start(what: string, leaseMs: number, attempt: (limits: Limits) => Promise<unknown>): void {
    void this.run(what, leaseMs, attempt);
  }

  /** As `start`, and returns the outcome. */
  run(what: string, leaseMs: number, attempt: (limits: Limits) => Promise<unknown>): Promise<void> {
    const deadline = now() + leaseMs;
    const repeat = async (): Promise<void> => {
      for (;;) {
        try {
          await attempt(limitsOf());
          return;
        } catch (error) {
          if (!canPass(error) || now() >= deadline) {
            this.log.warn(`cannot ${what}: ${messageOf(error)}`);
            throw error;
          }
        }
        await pause(RETRY_MS);
      }
    };
    const result = repeat();
    this.track(result);
    return result;
  }

  /** Waits a few seconds, or `ms` if that is longer, for all work, including the work that it starts. */
  async settled(ms = 0): Promise<void> {
    const deadline = now() + Math.max(ms, SETTLE_MS);
    while (this.#running.size > 0 && now() < deadline)
      await within({ result: Promise.all(this.#running) }, deadline - now(), undefined, "the group").catch(ignore);
  }
}
