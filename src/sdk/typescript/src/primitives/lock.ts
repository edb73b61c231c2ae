// The types lock and semaphore, and the acquisition of several locks.

import { randomUUID } from "node:crypto";
import { canPass, isSynodError } from "../errors.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { type Event, Event_Reason, Mode } from "../gen/synod/lock/v1/lock_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { Plan } from "../protocol/core.js";
import { Hold, type Tenure } from "../protocol/holds.js";
import { camelCase, count, bounded, type Integer, invalid, present } from "../protocol/messages.js";
import { type CallOptions, checked, checkFunction, checkNames, type Limits } from "../protocol/options.js";
import { type Claim, hasEnded, type Reference, release, SAFE, serviceOf } from "../protocol/renewal.js";
import { now, pause } from "../protocol/waiting.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { Configurable, type Context, type Fence, Primitive } from "./primitive.js";

/** `write` is exclusive, and `read` is shared with other readers. */
export type LockMode = "write" | "read";

/** Options of every acquisition. */
export interface AcquireOptions extends CallOptions {
  /** The longest wait, after which the call fails with `EXPIRED`. Default: no limit. */
  waitMs?: number;
  /** Time until others can acquire it after this process has died: 100 to 86,400,000. Default: 15,000. */
  leaseMs?: number;
  /** A description of the holder for people, at most 1 KiB. */
  metadata?: string;
  /** The ID of an earlier acquisition, to recover it after a restart. Default: a random one. */
  requestId?: string;
}

/** Options for a lock. */
export interface LockOptions extends AcquireOptions {
  /** Default: `write`. */
  mode?: LockMode;
  /** How long the lock stays unavailable if it is lost instead of released, at most 600,000. */
  lockDelayMs?: number;
}

/** Options for a semaphore. */
export interface PermitOptions extends AcquireOptions {
  /** How many to acquire. Default: 1. */
  permits?: number;
  /** How many can be in use at once. Required unless the semaphore is configured with a limit. */
  limit?: number;
}

/** The holders of a lock or semaphore, and the requests that wait. */
export interface LockStatus {
  /** Empty if it is free. `leaseLeftMs` is the time until a lease ends without a renewal. */
  holders: {
    requestId: string;
    mode: LockMode;
    fence: bigint;
    metadata: string;
    permits: number;
    leaseLeftMs?: number;
  }[];
  /** In the order in which they get the lock. */
  waiters: { requestId: string; mode: LockMode; metadata: string }[];
  /** Every new fencing token is greater. */
  lastFence: bigint;
  /** The rest of the lock delay, if the lock is unavailable after a loss. */
  lockDelayLeftMs?: number;
}

/** A change of a lock or semaphore. */
export interface LockEvent {
  /** What has happened to the request. */
  type: NonNullable<Event["event"]["case"]>;
  /** The ID of the request. */
  requestId: string;
  /** Set unless the request is `queued` or `gaveUp`. */
  fence?: bigint;
  /** For `lost` and `gaveUp`, for example `leaseExpired`. */
  reason?: string;
}

/** One or more locks that are held together. If one is lost, all are. */
export class HeldLocks extends Hold {
  /** The fencing tokens, in the order of the request. */
  readonly fences: readonly { readonly lock: string; readonly fence: bigint }[];
  /** Recovers the locks after a restart, while their lease lasts. */
  readonly requestId: string;

  constructor({ tenure, requestId, fences }: Acquired) {
    super(tenure);
    this.fences = fences;
    this.requestId = requestId;
  }
}

/** A lock or permits of a semaphore. Pass it as `ifFence`, or its `fence` to the resource that it protects. */
export class HeldLock extends HeldLocks implements Fence {
  /** The name of the lock or semaphore. */
  readonly lock: string = present(this.fences[0]).lock;
  /** The fencing token, which is greater than all earlier tokens of the lock. */
  readonly fence: bigint = present(this.fences[0]).fence;
}

interface Acquired {
  tenure: Tenure;
  requestId: string;
  fences: HeldLocks["fences"];
}

type Type = "lock" | "semaphore";

/** `plan.attempt` provides the fields that all acquisitions have. */
type Send = (limits: Limits, plan: Plan) => Promise<{ fences: bigint[]; leaseMs?: bigint }>;

const NEW_ID_PAUSE_MS = 50;
const ACQUIRE = { waitMs: true, leaseMs: true, metadata: true, requestId: true } as const;
const LOCK = { ...ACQUIRE, mode: true, lockDelayMs: true } as const;

async function acquire(
  { core, holds }: Context,
  kind: Type,
  locks: Reference[],
  options: AcquireOptions,
  outer: Limits,
  send: Send,
): Promise<Acquired> {
  const leaseMs = bounded("leaseMs", options.leaseMs ?? 15_000, 100);
  const waitMs =
    options.waitMs === undefined ? Infinity : bounded("waitMs", options.waitMs, 0, Number.MAX_SAFE_INTEGER);
  const what = `${kind} ${locks.map(({ name }) => `"${name}"`).join(", ")}`;
  // An ID of the program can hold the lock from an earlier call, so it is neither released nor replaced.
  const ownsId = options.requestId === undefined;
  return core.guard(outer, async (limits) => {
    await holds.prepare(limits);
    const waitUntil = now() + waitMs;
    const giveUpAt = waitUntil + (limits.timeoutMs ?? core.settings.timeoutMs);
    for (;;) {
      const requestId = options.requestId ?? randomUUID();
      const claims = (fences: bigint[]): Claim[] =>
        locks.map((primitive, at) => ({ kind, primitive, requestId, fence: fences[at] ?? 0n }));
      let sentAt = 0;
      let granted: Claim[] | undefined;
      const attempt = (): object => {
        sentAt = now();
        const maxWaitMs = waitMs === Infinity ? undefined : Math.max(0, Math.ceil(waitUntil - sentAt));
        return { requestId, leaseMs, maxWaitMs, metadata: options.metadata };
      };
      try {
        const response = await send(limits, { write: true, waitUntil, attempt });
        granted = claims(response.fences);
        const fences = locks.map(({ name }, at) => ({ lock: name, fence: present(response.fences[at]) }));
        const safeUntil = sentAt + SAFE * Math.min(Number(response.leaseMs ?? leaseMs), leaseMs);
        return { tenure: await holds.keep({ what, claims: granted, leaseMs }, safeUntil, limits), requestId, fences };
      } catch (error) {
        // A request can stay in the queue although its call has ended without an effect.
        const isOpen = isSynodError(error) && (error.mayHaveHappened || error.retryable || error.code === "CANCELLED");
        if (ownsId && (granted || (isOpen && sentAt > 0)))
          void release(core, { what, claims: granted ?? claims([]), leaseMs });
        const unconfirmed = granted !== undefined && (hasEnded(error) || canPass(error));
        const withdrawn = unconfirmed || isSynodError(error, "NOT_HELD", "CANCELLED");
        if (!withdrawn || !ownsId || limits.signal.aborted || now() > giveUpAt) throw error;
        await pause(NEW_ID_PAUSE_MS, limits.signal);
      }
    }
  });
}

function toMode(mode: LockMode = "write"): Mode {
  const found = ({ write: Mode.WRITE, read: Mode.READ } as Partial<Record<string, Mode>>)[mode];
  if (found === undefined) throw invalid("mode", mode, '"write" or "read"');
  return found;
}

function fromMode(mode: Mode): LockMode {
  return mode === Mode.READ ? "read" : "write";
}

export async function acquireAll(
  context: Context,
  wanted: readonly (string | { name: string; mode: LockMode })[],
  options: LockOptions,
): Promise<HeldLocks> {
  if (!(wanted instanceof Array)) throw invalid("locks", wanted, "an array of names");
  const limits = checked(options, LOCK);
  const { core } = context;
  const primitive = { group: core.group, application: core.settings.application };
  const locks = wanted.map((lock) => {
    if (typeof lock === "string") return { name: lock, mode: toMode(options.mode) };
    checkNames(lock, { name: true, mode: true });
    return { name: lock.name, mode: toMode(lock.mode) };
  });
  const references = locks.map(({ name }) => ({ ...primitive, name }));
  const request = { primitive, locks, lockDelayMs: options.lockDelayMs };
  const send: Send = (limits, plan) => core.call(Group.method.acquireAll, request, limits, plan);
  return new HeldLocks(await acquire(context, "lock", references, options, limits, send));
}

/** What locks and semaphores share. Requests are granted in the order of their arrival. */
export abstract class Acquirable<O extends AcquireOptions> extends Primitive {
  protected abstract readonly type: Type;

  protected abstract limits(options: O): Limits;

  protected abstract fields(options: O): { mode?: Mode; lockDelayMs?: number; permits?: number; limit?: number };

  /** Waits for the lock. Release it with `await using`, or with `release`. */
  async acquire(options: O = {} as O): Promise<HeldLock> {
    const limits = this.limits(options);
    const primitive = this.reference;
    const request = { primitive, ...this.fields(options) };
    const send: Send = async (limits, plan) => {
      const { outcome } = await this.context.core.call(serviceOf(this.type).acquire, request, limits, plan);
      const { fence, leaseMs } = present(outcome.case === "granted" ? outcome.value : undefined);
      return { fences: [fence], leaseMs };
    };
    return new HeldLock(await acquire(this.context, this.type, [primitive], options, limits, send));
  }

  /** Returns `undefined` if it is not free at once, or within `waitMs`. */
  async tryAcquire(options: O = {} as O): Promise<HeldLock | undefined> {
    this.limits(options);
    try {
      return await this.acquire({ ...options, waitMs: options.waitMs ?? 0 });
    } catch (error) {
      if (isSynodError(error, "EXPIRED")) return undefined;
      throw error;
    }
  }

  /** Holds it while `work` runs, and returns the result. Fails with `NOT_HELD` if it was lost before the end. */
  async run<T>(work: (held: HeldLock) => T | Promise<T>, options?: O): Promise<T> {
    checkFunction("the first argument", work);
    const held = await this.acquire(options);
    let result: T, wasHeld: boolean;
    try {
      result = await work(held);
    } finally {
      wasHeld = held.held;
      // The outcome of the work matters more. A release that fails continues in the background.
      if (!(await held.release().catch(() => true))) wasHeld = false;
    }
    if (wasHeld) return result;
    throw Hold.endedEarly(held);
  }

  /** Returns the holders and the requests that wait. */
  async status(options: CallOptions = {}): Promise<LockStatus> {
    const { holders, queue, lastFence, unavailableMs } = await this.read(serviceOf(this.type).get, {}, options);
    return {
      holders: holders.map(({ requestId, mode, fence, metadata, permits, leaseLeftMs }) => ({
        requestId,
        mode: fromMode(mode),
        fence,
        metadata,
        permits: count(permits),
        ...(leaseLeftMs !== undefined && { leaseLeftMs: count(leaseLeftMs) }),
      })),
      waiters: queue.map(({ requestId, mode, metadata }) => ({ requestId, mode: fromMode(mode), metadata })),
      lastFence,
      ...(unavailableMs > 0n && { lockDelayLeftMs: count(unavailableMs) }),
    };
  }

  /** Returns whether a current holder has this fencing token. */
  async checkFence(fence: Integer, options: CallOptions = {}): Promise<boolean> {
    return (await this.read(serviceOf(this.type).checkFence, { fence }, options)).current;
  }

  /** Ends the ownership of any client, which notices that only with its next renewal or its release. */
  async forceRelease(fence: Integer, options: CallOptions = {}): Promise<void> {
    await this.write(serviceOf(this.type).forceRelease, { fence }, options);
  }

  /** Starts a watch. */
  watch(options: WatchOptions = {}): Promise<Watch<LockEvent>> {
    return this.changes(
      "lock",
      options,
      ({ requestId, event: { case: type, value } }) =>
        type && {
          type,
          requestId,
          ...("fence" in value && { fence: value.fence }),
          ...("reason" in value && value.reason in Event_Reason && { reason: camelCase(Event_Reason[value.reason]) }),
        },
    );
  }
}

/** A read-write lock with fencing tokens. */
export class Lock extends Acquirable<LockOptions> {
  protected readonly kind = Kind.LOCK;
  protected readonly type = "lock";

  protected limits(options: LockOptions): Limits {
    return checked(options, LOCK);
  }

  protected fields({ mode, lockDelayMs }: LockOptions): { mode: Mode; lockDelayMs?: number } {
    return { mode: toMode(mode), lockDelayMs };
  }
}

/** Options of a semaphore. */
export interface SemaphoreOptions {
  /** How many permits can be in use at once. Replaces the limits of the requests. */
  limit?: Integer;
}

class SemaphoreSettings extends Configurable<SemaphoreOptions> {
  protected readonly kind = Kind.SEMAPHORE;
  protected readonly optionsCase = "semaphore";
}

/** A number of permits that clients share. */
export class Semaphore extends Acquirable<PermitOptions> {
  protected readonly kind = Kind.SEMAPHORE;
  protected readonly type = "semaphore";

  /** Creates the semaphore with these options, or replaces them. Returns whether it is new. */
  configure(settings: SemaphoreOptions, options?: CallOptions): Promise<boolean> {
    return new SemaphoreSettings(this.context, this.name).configure(settings, options);
  }

  /** Returns the options. Fails with `NOT_FOUND` if the semaphore does not exist. */
  options(options?: CallOptions): Promise<SemaphoreOptions> {
    return new SemaphoreSettings(this.context, this.name).options(options);
  }

  protected limits(options: PermitOptions): Limits {
    return checked(options, { ...ACQUIRE, permits: true, limit: true });
  }

  protected fields({ permits, limit }: PermitOptions): { permits?: number; limit?: number } {
    if (permits === 0) throw invalid("permits", permits, "at least 1");
    return { permits, limit };
  }
}
