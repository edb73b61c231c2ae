// What the function of a worker can throw instead of an error.

import { bounded } from "../protocol/messages.js";

const DELAY_MAX_MS = 10 * 365 * 86_400_000;

/** Postpones a job. Its delivery does not count. It also works as the `cause` of another error. */
export class Later extends Error {
  override readonly name = "Later";
  /** Time until the job is delivered again, up to 10 years. */
  readonly delayMs: number;

  constructor(delayMs: number) {
    super(`the job is postponed by ${delayMs} ms`);
    this.delayMs = bounded("delayMs", Math.max(Math.ceil(delayMs), 0), 0, DELAY_MAX_MS);
  }
}

/** Makes a job a dead letter at once, with this text. It also works as the `cause` of another error. */
export class Never extends Error {
  override readonly name = "Never";
}
