// Candidates of an election: their entry, their leadership, and the leader loop.

import { isDeepStrictEqual } from "node:util";
import { canPass, isSynodError, messageOf, type SynodError } from "../errors.js";
import { Election as Service, type Term as WireTerm } from "../gen/synod/election/v1/election_pb.js";
import { Hold, type Tenure } from "../protocol/holds.js";
import { bounded } from "../protocol/messages.js";
import { type CallOptions, checked, checkNames, type Limits, limitsOf } from "../protocol/options.js";
import { type Claim, hasEnded, type Reference, release, renew, SAFE } from "../protocol/renewal.js";
import { Sessions } from "../protocol/session.js";
import { chainOf, reportOf, summaryOf } from "../protocol/thrown.js";
import { jittered, Linked, now, onAbort, pause, throwIfAborted, waitFor } from "../protocol/waiting.js";
import type { Watch } from "../protocol/watch.js";
import type { Context, Fence } from "./primitive.js";
import { CLEANUP_MS, Scope, type ScopeOptions } from "./scope.js";

/** The state of an election. */
export interface Term {
  /** Greater with each new leader. 0 without a leader. */
  term: bigint;
  /** The candidate that leads, if any. */
  leader: string | undefined;
  /** The other candidates. The first one leads next. */
  queue: string[];
}

export function toTerm({ term }: { term?: WireTerm }): Term {
  return { term: term?.id ?? 0n, leader: term?.leader === "" ? undefined : term?.leader, queue: term?.queue ?? [] };
}

/** One term as the leader. When it ends, the candidate leaves the election. Pass it as `ifFence`. */
export class Leadership extends Hold implements Fence {
  /** The same as `term`. */
  readonly fence: bigint;
  readonly #signal: AbortSignal | undefined;

  constructor(
    tenure: Tenure,
    /** The name of the election. */ readonly lock: string,
    /** The number of the term, which is the fencing token of the leader. */ readonly term: bigint,
    signal?: AbortSignal,
  ) {
    super(tenure);
    this.fence = tenure.term = term;
    this.#signal = signal;
  }

  /** Aborts when it is lost or released. In `lead`, it also aborts when the program stops the loop, and at the time limit. */
  override get signal(): AbortSignal {
    const ended = super.signal;
    return this.#signal ?? ended;
  }

  /** Lets the next candidate lead. The same as `release`. */
  resign(options?: CallOptions): Promise<boolean> {
    return this.release(options);
  }
}

/** A candidate that has entered. */
interface Entry {
  tenure: Tenure;
  /** Resolves to the term, or to `undefined` if the candidacy ends before it leads. */
  elected: Promise<bigint | undefined>;
  wasEvicted: boolean;
}

/** A place in an election. `release` withdraws the candidate, or ends its leadership. */
export class Candidacy extends Hold {
  readonly #entry: Entry;
  readonly #election: string;

  constructor(entry: Entry, election: string) {
    super(entry.tenure);
    this.#entry = entry;
    this.#election = election;
  }

  /** Waits until the candidate leads. An abort ends only the wait. Fails with `NOT_HELD` if the candidacy is lost. */
  async elected(options: Pick<CallOptions, "signal"> = {}): Promise<Leadership> {
    checkNames(options, { signal: true });
    const term = await termOf(this.#entry, checked(options).signal);
    if (term === undefined) throw this.signal.reason as SynodError;
    return new Leadership(this.#entry.tenure, this.#election, term);
  }
}

async function termOf({ elected, tenure }: Entry, signal: AbortSignal | undefined): Promise<bigint | undefined> {
  const term = await waitFor(elected, signal);
  return tenure.left() > 0 ? term : undefined;
}

const REENTER_MS = 50;
/** Keeps a leader whose function fails at once from campaigning without a break. */
const LEAD_PAUSE_MS = 250;

/** A name that runs in an election, in one candidacy after another. */
export class Candidate {
  readonly #leaseMs: number;
  readonly #what: string;

  constructor(
    private readonly context: Context,
    private readonly primitive: Reference,
    private readonly watch: (limits: Limits) => Promise<Watch<Term>>,
    private readonly name: string,
    leaseMs = 15_000,
  ) {
    this.#leaseMs = bounded("leaseMs", leaseMs, 1000);
    this.#what = `candidate "${name}" of election "${primitive.name}"`;
  }

  enter(limits: Limits): Promise<Candidacy> {
    return this.context.core.guard(
      limits,
      async (limits) => new Candidacy(await this.#enter(limits), this.primitive.name),
    );
  }

  campaign(limits: Limits): Promise<Leadership> {
    return this.context.core.guard(limits, async (limits) => {
      const { tenure, term } = await this.#campaign(limits, true);
      return new Leadership(tenure, this.primitive.name, term);
    });
  }

  async lead(work: (leadership: Leadership) => unknown, options: ScopeOptions, outer: Limits): Promise<void> {
    const { core } = this.context;
    if (outer.signal?.aborted) return;
    await core.guard(outer, async (limits) => {
      const isStopped = (): boolean => limits.signal.aborted;
      while (!isStopped()) {
        const won = await this.#campaign(limits, false).catch((error: unknown) => {
          if (!isStopped()) throw error;
        });
        if (!won) return;
        const { tenure, term } = won;
        const scope = new Scope(limits.signal, tenure.ended.signal);
        core.log.info(`${this.#what} leads in term ${term}`);
        let isInterrupted: boolean, isLost: boolean;
        try {
          if (isStopped()) return;
          const leadership = new Leadership(tenure, this.primitive.name, term, scope.signal);
          const thrown = await this.#call(scope, () => work(leadership), options);
          tenure.left();
          isLost = tenure.loss !== undefined;
          isInterrupted = this.#isInterrupted(scope, isStopped() || isLost, thrown);
        } finally {
          // A release that fails continues in the background.
          await tenure.release(limitsOf(undefined, limits.timeoutMs)).catch(() => false);
          scope.unlink();
        }
        if (isInterrupted) await pause(jittered(LEAD_PAUSE_MS), limits.signal);
        else if (!isLost) return;
      }
    });
  }

  async #call(scope: Scope, work: () => unknown, options: ScopeOptions): Promise<{ error: unknown } | undefined> {
    const warn = (next: string): void =>
      this.context.core.log.warn(`the function of ${this.#what} ignores its signal: ${next}`);
    if (options.cleanupMs === undefined)
      scope.after(scope.signal, CLEANUP_MS, () => warn("the loop waits for it, unless you set cleanupMs"));
    const { thrown, abandoned } = await scope.run(work, options);
    if (abandoned) warn("it is abandoned");
    return thrown;
  }

  /** Returns whether the end of a function counts as a loss. Throws its error if that ends the loop. */
  #isInterrupted({ timeout }: Scope, isCanceled: boolean, thrown: { error: unknown } | undefined): boolean {
    const { log } = this.context.core;
    if (isCanceled) {
      if (thrown) log.debug(`the canceled function of ${this.#what} has failed: ${summaryOf(thrown.error)}`);
      return false;
    }
    if (!timeout && !thrown) return false;
    const cause = timeout ?? chainOf(thrown?.error).find((each) => canPass(each) || isSynodError(each, "NOT_HELD"));
    if (!cause) {
      log.warn(`the function of ${this.#what} has failed: ${reportOf(thrown?.error)}`);
      throw thrown?.error;
    }
    log.warn(`${this.#what} resigns, and campaigns again: ${messageOf(cause)}`);
    return true;
  }

  async #campaign(limits: Limits, endsAtEviction: boolean): Promise<{ tenure: Tenure; term: bigint }> {
    for (;;) {
      const entry = await this.context.core.persist(`enter ${this.#what}`, limits.signal, () => this.#enter(limits));
      const { tenure } = entry;
      try {
        const term = await termOf(entry, limits.signal);
        if (term !== undefined) return { tenure, term };
      } catch (error) {
        tenure.giveUp();
        throw error;
      }
      if (entry.wasEvicted && endsAtEviction) throw tenure.ended.signal.reason as SynodError;
      await pause(jittered(REENTER_MS), limits.signal);
    }
  }

  async #enter(limits: Limits): Promise<Entry> {
    await this.context.holds.prepare(limits);
    for (;;) {
      throwIfAborted(limits.signal);
      // The watch outlives the call that enters, and its signal.
      const starting = new Linked(limits.signal);
      let terms: Watch<Term> | undefined;
      try {
        terms = await this.watch(limitsOf(starting.signal, limits.timeoutMs));
        const entered = await this.#register(limits);
        if (entered) {
          starting.unlink();
          if (starting.signal.aborted) entered.tenure.giveUp();
          throwIfAborted(starting.signal);
          return this.#follow(terms, entered.tenure, entered.term);
        }
        this.context.core.log.info(`${this.#what} waits for the end of an earlier candidacy with its name`);
        for await (const term of terms) if (!this.#isIn(term)) break;
      } catch (error) {
        await terms?.close();
        if (!isSynodError(error, "COMPACTED")) throw error;
      } finally {
        starting.unlink();
      }
    }
  }

  /** Enters in a new session. Returns `undefined` if another session has the name. */
  async #register(limits: Limits): Promise<{ tenure: Tenure; term: Term } | undefined> {
    const { core, holds } = this.context;
    const [{ primitive }, what, leaseMs] = [this, this.#what, this.#leaseMs];
    const sessions = new Sessions(leaseMs);
    const claims = (): Claim[] =>
      sessions.current ? [{ kind: "session", primitive, session: sessions.current.id }] : [];
    const safeUntil = now() + SAFE * leaseMs;
    try {
      const request = { primitive, candidate: this.name };
      const term = toTerm(await core.call(Service.method.enter, request, limits, { write: sessions }));
      return { term, tenure: await holds.keep({ what, claims: claims(), leaseMs }, safeUntil, limits) };
    } catch (error) {
      if (!isSynodError(error, "INVALID", "FORBIDDEN")) void release(core, { what, claims: claims(), leaseMs });
      if (isSynodError(error, "ALREADY_EXISTS")) return undefined;
      throw error;
    }
  }

  #isIn({ leader, queue }: Term): boolean {
    return leader === this.name || queue.includes(this.name);
  }

  #follow(terms: Watch<Term>, tenure: Tenure, entered: Term): Entry {
    const { promise: elected, resolve: elect } = Promise.withResolvers<bigint | undefined>();
    const entry = { tenure, elected, wasEvicted: false };
    onAbort(tenure.ended.signal, () => {
      elect(undefined);
      void terms.close();
    });
    const untilLoss = async (): Promise<string> => {
      let leads = entered.leader === this.name ? entered.term : undefined;
      if (leads !== undefined) elect(leads);
      let hasEntered = false;
      for await (const { term, leader, queue } of terms) {
        // Earlier events can be about another candidate with the same name.
        hasEntered ||= isDeepStrictEqual({ term, leader, queue }, entered);
        if (!hasEntered) continue;
        if (!this.#isIn({ term, leader, queue })) {
          entry.wasEvicted = leads === undefined && (await this.#hasSession(tenure));
          return "it was removed from the election";
        }
        if (leads !== undefined && term !== leads) return "another candidate leads";
        if (leads === undefined && leader === this.name) elect((leads = term));
      }
      return "the watch has ended";
    };
    void untilLoss()
      .catch(messageOf)
      .then((reason) => tenure.lose(reason));
    return entry;
  }

  /** An eviction leaves the session alive. */
  async #hasSession({ ownership: { claims, leaseMs }, ended }: Tenure): Promise<boolean> {
    try {
      await renew(this.context.core, claims, leaseMs, limitsOf(ended.signal, leaseMs));
      return true;
    } catch (error) {
      if (hasEnded(error) || canPass(error)) return false;
      throw error;
    }
  }
}
