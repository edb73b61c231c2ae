// The type election.

import { isDeepStrictEqual } from "node:util";
import { isSynodError, messageOf, type SynodError } from "../errors.js";
import { Election as Service, type Term as WireTerm } from "../gen/synod/election/v1/election_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checkOptions } from "../protocol/core.js";
import { Hold, type Tenure } from "../protocol/holds.js";
import { bounded, present } from "../protocol/messages.js";
import { type Claim, release, SAFE } from "../protocol/renewal.js";
import { Sessions } from "../protocol/session.js";
import { now, onAbort } from "../protocol/waiting.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { Primitive } from "./primitive.js";

const rpc = Service.method;

/** The state of an election. */
export interface Term {
  /** Greater with each new leader. 0 without a leader. */
  term: bigint;
  /** The candidate that leads, if any. */
  leader: string | undefined;
  /** The other candidates. The first one leads next. */
  queue: string[];
}

/** Options of a campaign. */
export interface CampaignOptions extends CallOptions {
  /** Time until the next candidate leads after this process has died: 1,000 to 86,400,000. Default: 15,000. */
  leaseMs?: number;
}

/** One term as the leader. When it ends, the candidate leaves the election. */
export class Leadership extends Hold {
  constructor(
    tenure: Tenure,
    /** The number of the term, which is the fencing token of the leader. */ readonly term: bigint,
  ) {
    super(tenure);
  }

  /** Lets the next candidate lead. The same as `release`. */
  resign(options?: CallOptions): Promise<boolean> {
    return this.release(options);
  }
}

function toTerm({ term }: { term?: WireTerm }): Term {
  return { term: term?.id ?? 0n, leader: term?.leader === "" ? undefined : term?.leader, queue: term?.queue ?? [] };
}

/** Calls `elected` when the candidate leads. Returns why it has stopped being the leader or a candidate. */
async function follow(
  terms: Watch<Term>,
  candidate: string,
  entered: Term,
  elected: (term: bigint) => void,
): Promise<string> {
  let leads = entered.leader === candidate ? entered.term : undefined;
  if (leads !== undefined) elected(leads);
  let hasEntered = false;
  for await (const { term, leader, queue } of terms) {
    // Earlier events can be about another candidate with the same name.
    hasEntered ||= isDeepStrictEqual({ term, leader, queue }, entered);
    if (!hasEntered) continue;
    if (leader !== candidate && !queue.includes(candidate)) return "it was removed from the election";
    if (leads !== undefined && term !== leads) return "another candidate leads";
    if (leads === undefined && leader === candidate) elected((leads = term));
  }
  return "the watch has ended";
}

/** A leader election. Candidates lead in the order in which they entered. */
export class Election extends Primitive {
  protected readonly kind = Kind.ELECTION;

  /**
   * Enters a candidate, and waits until it leads. An abort of the signal before that withdraws it. Fails with
   * `ALREADY_EXISTS` if the name is in use, and with `NOT_HELD` if the candidacy is lost while it waits.
   */
  async campaign(candidate: string, options: CampaignOptions = {}): Promise<Leadership> {
    checkOptions(options);
    const leaseMs = bounded("leaseMs", options.leaseMs ?? 15_000, 1000);
    await this.context.holds.prepare(options);
    const waiting = new AbortController();
    const forget = onAbort(options.signal, () => waiting.abort(options.signal?.reason));
    let terms: Watch<Term> | undefined;
    try {
      const watch = (terms = await this.watch({ signal: waiting.signal, timeoutMs: options.timeoutMs }));
      const { tenure, entered } = await this.#enter(candidate, leaseMs, options);
      return await new Promise((resolve, reject) => {
        onAbort(tenure.ended.signal, () => {
          reject(tenure.ended.signal.reason as SynodError);
          void watch.close();
        });
        follow(watch, candidate, entered, (term) => resolve(new Leadership(tenure, term))).then(
          (reason) => tenure.lose(reason),
          (error: unknown) => {
            if (isSynodError(error)) reject(error);
            tenure.lose(messageOf(error));
          },
        );
      });
    } catch (error) {
      await terms?.close();
      throw error;
    } finally {
      forget();
    }
  }

  /** Returns the leader and the queue. */
  async get(options: CallOptions = {}): Promise<Term> {
    return toTerm(await this.read(rpc.get, {}, options));
  }

  /** Makes a waiting candidate the leader. */
  async anoint(candidate: string, options: CallOptions = {}): Promise<Term> {
    return toTerm(await this.write(rpc.anoint, { candidate }, options));
  }

  /** Moves a candidate one place up. */
  async promote(candidate: string, options: CallOptions = {}): Promise<Term> {
    return toTerm(await this.write(rpc.promote, { candidate }, options));
  }

  /** Moves a candidate one place down. */
  async demote(candidate: string, options: CallOptions = {}): Promise<Term> {
    return toTerm(await this.write(rpc.demote, { candidate }, options));
  }

  /** Removes a candidate of any client. */
  async evict(candidate: string, options: CallOptions = {}): Promise<Term> {
    return toTerm(await this.write(rpc.evict, { candidate }, options));
  }

  /** Starts a watch, which yields the state after each change. */
  watch(options: WatchOptions = {}): Promise<Watch<Term>> {
    return this.changes("election", options, toTerm);
  }

  async #enter(candidate: string, leaseMs: number, options: CallOptions): Promise<{ tenure: Tenure; entered: Term }> {
    const { core, holds } = this.context;
    const primitive = this.reference;
    const sessions = new Sessions(leaseMs);
    const claims = (): Claim[] => [{ kind: "session", primitive, session: present(sessions.current).id }];
    const sentAt = now();
    let entered: Term | undefined;
    try {
      entered = toTerm(await core.call(rpc.enter, { primitive, candidate }, options, { write: sessions }));
      const what = `candidate "${candidate}" of election "${this.name}"`;
      return { entered, tenure: await holds.keep(what, claims(), leaseMs, sentAt + SAFE * leaseMs, options) };
    } catch (error) {
      if (entered || (isSynodError(error) && error.mayHaveHappened)) core.cleanUp(release(core, claims(), false));
      throw error;
    }
  }
}
