// The types lock and semaphore, and the acquisition of several locks.

import { randomUUID } from "node:crypto";
import { isSynodError, SynodError } from "../errors.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { type Event, Event_Reason, Mode } from "../gen/synod/lock/v1/lock_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checkOptions, type Plan } from "../protocol/core.js";
import { Hold, type Tenure } from "../protocol/holds.js";
import { camelCase, count, bounded, type Integer, invalid, present } from "../protocol/messages.js";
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
  /** Empty if it is free. */
  holders: { requestId: string; mode: LockMode; fence: bigint; metadata: string; permits: number }[];
  /** In the order of the next grants. */
  waiters: { requestId: string; mode: LockMode; metadata: string }[];
  /** Every later grant has a greater fencing token. */
  lastFence: bigint;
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
  /** The fencing token, which is greater than those of all earlier grants. */
  readonly fence: bigint = present(this.fences[0]).fence;
}

interface Acquired {
  tenure: Tenure;
  requestId: string;
  fences: HeldLocks["fences"];
}

type Type = "lock" | "semaphore";

/** Builds the common fields of one attempt. */
type Attempt = () => { requestId: string; leaseMs: number; maxWaitMs?: number; metadata?: string };
type Send = (attempt: Attempt, plan: Plan) => Promise<{ fences: bigint[]; leaseMs?: bigint }>;

const NEW_ID_PAUSE_MS = 50;

async function acquire(
  { core, holds }: Context,
  kind: Type,
  locks: Reference[],
  options: AcquireOptions,
  send: Send,
): Promise<Acquired> {
  checkOptions(options);
  const leaseMs = bounded("leaseMs", options.leaseMs ?? 15_000, 100);
  const waitMs =
    options.waitMs === undefined ? Infinity : bounded("waitMs", options.waitMs, 0, Number.MAX_SAFE_INTEGER);
  await holds.prepare(options);
  const waitUntil = now() + waitMs;
  const giveUpAt = waitUntil + (options.timeoutMs ?? core.settings.timeoutMs);
  for (;;) {
    const requestId = options.requestId ?? randomUUID();
    const claims = (fences: bigint[]): Claim[] =>
      locks.map((primitive, at) => ({ kind, primitive, requestId, fence: fences[at] ?? 0n }));
    let sentAt = 0;
    let granted: Claim[] | undefined;
    const attempt: Attempt = () => {
      sentAt = now();
      const maxWaitMs = waitMs === Infinity ? undefined : Math.max(0, Math.ceil(waitUntil - sentAt));
      return { requestId, leaseMs, maxWaitMs, metadata: options.metadata };
    };
    try {
      const response = await send(attempt, { write: true, waitUntil });
      granted = claims(response.fences);
      const safeUntil = sentAt + SAFE * Math.min(Number(response.leaseMs ?? leaseMs), leaseMs);
      const what = `${kind} ${locks.map(({ name }) => `"${name}"`).join(", ")}`;
      const tenure = await holds.keep(what, granted, leaseMs, safeUntil, options);
      return {
        tenure,
        requestId,
        fences: locks.map(({ name }, at) => ({ lock: name, fence: present(response.fences[at]) })),
      };
    } catch (error) {
      if (granted || (isSynodError(error) && error.mayHaveHappened))
        core.cleanUp(release(core, granted ?? claims([]), false));
      const withdrawn = isSynodError(error, "NOT_HELD", "CANCELLED") || (granted !== undefined && hasEnded(error));
      const stopped = options.signal?.aborted || holds.closed || options.requestId !== undefined;
      if (!withdrawn || stopped || now() > giveUpAt) throw error;
      await pause(NEW_ID_PAUSE_MS, options.signal);
    }
  }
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
  const { core } = context;
  const primitive = { group: core.group, application: core.settings.application };
  const locks = wanted.map((lock) =>
    typeof lock === "string"
      ? { name: lock, mode: toMode(options.mode) }
      : { name: lock.name, mode: toMode(lock.mode) },
  );
  const references = locks.map(({ name }) => ({ ...primitive, name }));
  const send: Send = (attempt, plan) =>
    core.call(
      Group.method.acquireAll,
      () => ({ primitive, locks, lockDelayMs: options.lockDelayMs, ...attempt() }),
      options,
      plan,
    );
  return new HeldLocks(await acquire(context, "lock", references, options, send));
}

/** What locks and semaphores share. Requests are granted in the order of their arrival. */
export abstract class Acquirable<O extends AcquireOptions> extends Primitive {
  protected abstract readonly type: Type;

  protected abstract fields(options: O): { mode?: Mode; lockDelayMs?: number; permits?: number; limit?: number };

  /** Waits for the grant. Release it with `await using`, or with `release`. */
  async acquire(options: O = {} as O): Promise<HeldLock> {
    const primitive = this.reference;
    const send: Send = async (attempt, plan) => {
      const fields = this.fields(options);
      const request = () => ({ primitive, ...fields, ...attempt() });
      const { outcome } = await this.context.core.call(serviceOf(this.type).acquire, request, options, plan);
      const { fence, leaseMs } = present(outcome.case === "granted" ? outcome.value : undefined);
      return { fences: [fence], leaseMs };
    };
    return new HeldLock(await acquire(this.context, this.type, [primitive], options, send));
  }

  /** Returns `undefined` if it is not free at once, or within `waitMs`. */
  async tryAcquire(options: O = {} as O): Promise<HeldLock | undefined> {
    try {
      return await this.acquire({ ...options, waitMs: options.waitMs ?? 0 });
    } catch (error) {
      if (isSynodError(error, "EXPIRED")) return undefined;
      throw error;
    }
  }

  /** Holds it while `work` runs, and returns the result. Fails with `NOT_HELD` if it was lost before the end. */
  async run<T>(work: (held: HeldLock) => T | Promise<T>, options?: O): Promise<T> {
    const held = await this.acquire(options);
    try {
      const result = await work(held);
      if (held.held) return result;
      const { message } = held.signal.reason as SynodError;
      throw new SynodError("NOT_HELD", message, { mayHaveHappened: true });
    } finally {
      // The outcome of the work matters more. If the release fails, the lease ends the grant.
      await held.release().catch(() => false);
    }
  }

  /** Returns the holders and the requests that wait. */
  async status(options: CallOptions = {}): Promise<LockStatus> {
    const { holders, queue, lastFence } = await this.read(serviceOf(this.type).get, {}, options);
    return {
      holders: holders.map(({ requestId, mode, fence, metadata, permits }) => ({
        requestId,
        mode: fromMode(mode),
        fence,
        metadata,
        permits: count(permits),
      })),
      waiters: queue.map(({ requestId, mode, metadata }) => ({ requestId, mode: fromMode(mode), metadata })),
      lastFence,
    };
  }

  /** Returns whether a current grant has this fencing token. */
  async checkFence(fence: Integer, options: CallOptions = {}): Promise<boolean> {
    return (await this.read(serviceOf(this.type).checkFence, { fence }, options)).current;
  }

  /** Ends the grant of any client. Its holder notices that only with its next renewal. */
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

  protected fields({ permits, limit }: PermitOptions): { permits?: number; limit?: number } {
    if (permits === 0) throw invalid("permits", permits, "at least 1");
    return { permits, limit };
  }
}
