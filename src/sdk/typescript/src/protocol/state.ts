// Whether the client is connected.

import { ignore, type SynodError } from "../errors.js";
import type { Failure } from "./failure.js";
import type { Logger } from "./logging.js";
import { setTimeout } from "./timers.js";

const PROBE_PAUSE_MS = 250;

export class State {
  connected = false;
  /** Called with the cause of a disconnection, or without one at its end. */
  onChange: (cause?: SynodError) => void = ignore;
  wasConnected = false;
  #probing = false;

  /** `probe` makes a call that needs a leader. */
  constructor(
    private readonly log: Logger,
    private readonly closed: AbortSignal,
    private readonly probe: () => Promise<unknown>,
  ) {
    closed.addEventListener("abort", () => (this.connected = false));
  }

  responded(): void {
    if (this.connected || this.closed.aborted) return;
    this.connected = true;
    if (this.wasConnected) {
      this.log.info("connected again");
      this.onChange();
    }
    this.wasConnected = true;
  }

  failed(failure: Failure): void {
    if (!this.connected) return;
    this.connected = false;
    this.log.warn(`disconnected, will retry: ${failure.message}`);
    this.onChange(failure.toError());
    if (!this.#probing) void this.#search();
  }

  async #search(): Promise<void> {
    this.#probing = true;
    for (;;) {
      // The search alone does not keep the process alive.
      await new Promise((resolve) => setTimeout(resolve, PROBE_PAUSE_MS).unref());
      if (this.connected || this.closed.aborted) break;
      await this.probe().catch(ignore);
    }
    this.#probing = false;
  }
}
