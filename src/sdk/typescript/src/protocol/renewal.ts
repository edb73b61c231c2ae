// What keeps a lock, a lease or a candidacy alive. Both the program's thread and the renewal thread use this.

import { ignore, isSynodError, SynodError } from "../errors.js";
import { Election } from "../gen/synod/election/v1/election_pb.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { Keyspace } from "../gen/synod/keyspace/v1/keyspace_pb.js";
import { Lock } from "../gen/synod/lock/v1/lock_pb.js";
import { Semaphore } from "../gen/synod/semaphore/v1/semaphore_pb.js";
import type { Core, Plan } from "./core.js";
import { STALL_MS } from "./failover.js";
import { type Limits, limitsOf } from "./options.js";
import { now } from "./waiting.js";

/** The share of a lease during which its holder is safe, from the time of sending. */
export const SAFE = 0.9;

export interface Reference {
  group: string;
  application: string;
  name: string;
  existing?: true;
}

/** Something that the server ends unless it is renewed. */
export type Claim = { primitive: Reference } & (
  | { kind: "lock" | "semaphore"; requestId: string; fence: bigint }
  | { kind: "lease"; id: bigint }
  | { kind: "session"; session: Uint8Array }
);

/** Claims that are held together. */
export interface Ownership {
  /** Their name in errors and log messages. */
  what: string;
  claims: Claim[];
  leaseMs: number;
}

/** The time until which claims are safe, shared between threads. Once it has passed, it never moves again. */
export class Deadline {
  readonly #microseconds: BigInt64Array;

  constructor(readonly memory: SharedArrayBuffer) {
    this.#microseconds = new BigInt64Array(memory);
  }

  static at(time: number): Deadline {
    const deadline = new Deadline(new SharedArrayBuffer(8));
    Atomics.store(deadline.#microseconds, 0, BigInt(Math.floor(time * 1000)));
    return deadline;
  }

  /** The milliseconds that are left, after an extension to `time` if that is later. 0 is final. */
  left(time = 0): number {
    for (;;) {
      const stored = Atomics.load(this.#microseconds, 0);
      const [at, current] = [Number(stored) / 1000, now()];
      const next = at <= current ? 0n : time > at ? BigInt(Math.floor(time * 1000)) : stored;
      if (Atomics.compareExchange(this.#microseconds, 0, stored, next) === stored) {
        return next === 0n ? 0 : Math.max(at, time) - current;
      }
    }
  }

  end(): void {
    Atomics.store(this.#microseconds, 0, 0n);
  }
}

/** Renews all claims, and returns their new deadline. */
export async function renew(core: Core, claims: Claim[], leaseMs: number, limits: Limits): Promise<number> {
  // An attempt ends early enough to try another node.
  const stallMs = Math.min(Math.max(leaseMs / 5, 250), 3000);
  const renewals = claims.map(async (claim) => {
    const { primitive } = claim;
    let sentAt = 0;
    const plan = { alone: true, stallMs, attempt: () => ((sentAt = now()), {}) };
    if (claim.kind === "session") {
      await core.call(Group.method.keepAlive, { primitive, session: claim.session }, limits, plan);
    } else if (claim.kind === "lease") {
      const { ttlsMs } = await core.call(Keyspace.method.renewLeases, { primitive, ids: [claim.id] }, limits, plan);
      if (!ttlsMs[0]) throw new SynodError("NOT_HELD", `lease ${claim.id} has ended`);
    } else {
      const { requestId, fence } = claim;
      await core.call(serviceOf(claim.kind).renew, { primitive, requestId, fence, leaseMs }, limits, plan);
    }
    return sentAt + SAFE * leaseMs;
  });
  return Math.min(...(await Promise.all(renewals)));
}

/**
 * Ends all claims, as a cleanup: the caller need not wait. With `lost`, the lock delay applies. Resolves to `false` if one
 * of them had ended before. For the session of a leader, that needs its `term`.
 */
export function release(
  core: Core,
  { what, claims, leaseMs }: Ownership,
  lost = false,
  term?: bigint,
): Promise<boolean> {
  let wasHeld = true;
  const releases = claims.map((claim) => {
    // After an attempt that might have been executed, the end of the claim proves no loss.
    let isFirst = true;
    const plan: Plan = { write: true, onAmbiguous: () => (isFirst = false) };
    return async (limits: Limits): Promise<void> => {
      if (term !== undefined && isFirst && (await hasPassed(core, claim.primitive, term))) wasHeld = false;
      if (!(await releaseOnce(core, claim, lost, limits, plan)) && isFirst) wasHeld = false;
      isFirst = false;
    };
  });
  const attempt = async (limits: Limits): Promise<void> => {
    // The next round must not overlap with a call of this one.
    for (const result of await Promise.allSettled(releases.map((each) => each(limits))))
      if (result.status === "rejected") throw result.reason;
  };
  const result = core.cleanups.run(`release ${what}`, leaseMs, attempt).then(() => wasHeld);
  result.catch(ignore);
  return result;
}

/** Returns `false` if the response says that the claim had ended. */
async function releaseOnce(core: Core, claim: Claim, lost: boolean, limits: Limits, plan: Plan): Promise<boolean> {
  const { primitive } = claim;
  try {
    if (claim.kind === "session") {
      await core.call(Group.method.closeSession, { primitive, session: claim.session }, limits, plan);
    } else if (claim.kind === "lease") {
      await core.call(Keyspace.method.revokeLease, { primitive, id: claim.id }, limits, plan);
    } else {
      const request = { primitive, requestId: claim.requestId, fence: claim.fence, lost };
      return (await core.call(serviceOf(claim.kind).release, request, limits, plan)).wasHeld;
    }
    return true;
  } catch (error) {
    if (hasEnded(error)) return false;
    throw error;
  }
}

/** Whether an election has left a term. The end of a session does not tell, and an outage must not delay it for long. */
async function hasPassed(core: Core, primitive: Reference, term: bigint): Promise<boolean> {
  try {
    return (await core.call(Election.method.get, { primitive }, limitsOf(undefined, STALL_MS))).term?.id !== term;
  } catch (error) {
    return isSynodError(error, "NOT_FOUND");
  }
}

/** Whether an error says that a claim no longer exists. */
export function hasEnded(error: unknown): boolean {
  return error instanceof SynodError && ["NOT_HELD", "NOT_FOUND", "SESSION_NOT_FOUND"].includes(error.code);
}

export function serviceOf(kind: "lock" | "semaphore"): typeof Lock.method {
  return kind === "lock" ? Lock.method : Semaphore.method;
}
