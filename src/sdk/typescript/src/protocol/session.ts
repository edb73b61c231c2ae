// Sessions, which let a retried write count once.

import { randomBytes } from "node:crypto";
import { Date } from "./timers.js";

/** The identity of a write. */
export interface Ticket {
  session: Session;
  sequence: bigint;
}

export class Session {
  /** A UUID of version 7. */
  readonly id = randomBytes(16);
  /** In ascending order. */
  readonly #inFlight = new Set<bigint>();
  #last = 0n;

  constructor(
    readonly timeMs: number,
    readonly timeoutMs: number,
  ) {
    this.id.writeUIntBE(timeMs, 0, 6);
    this.id.writeUInt8((this.id.readUInt8(6) & 0x0f) | 0x70, 6);
    this.id.writeUInt8((this.id.readUInt8(8) & 0x3f) | 0x80, 8);
  }

  get text(): string {
    return this.id.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  /** No write up to this number is sent again. */
  get acknowledged(): bigint {
    for (const lowest of this.#inFlight) return lowest - 1n;
    return this.#last;
  }

  begin(): Ticket {
    this.#inFlight.add(++this.#last);
    return { session: this, sequence: this.#last };
  }

  end(sequence: bigint): void {
    this.#inFlight.delete(sequence);
  }
}

/** The current session of a writer, which a new one replaces when it has ended. */
export class Sessions {
  /** Not set before the first write. */
  current: Session | undefined;
  #usedAt = 0;

  constructor(private readonly timeoutMs = 60_000) {}

  /** `time` is the present one. A session that might end during the retries of the write is replaced first. */
  begin(time: number): Ticket {
    if (!this.current || time - this.#usedAt > this.timeoutMs / 2)
      this.current = new Session(Math.max(Date.now(), (this.current?.timeMs ?? 0) + 1), this.timeoutMs);
    this.#usedAt = time;
    return this.current.begin();
  }

  replace(ended: Session, minTimeMs = 0): void {
    if (this.current === ended || (this.current?.timeMs ?? 0) < minTimeMs) {
      this.current = new Session(Math.max(Date.now(), minTimeMs), this.timeoutMs);
    }
  }
}
