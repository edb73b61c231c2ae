// The type election.

import { Election as Service } from "../gen/synod/election/v1/election_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checked, checkFunction } from "../protocol/options.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { type Candidacy, Candidate, type Leadership, type Term, toTerm } from "./candidacy.js";
import { Primitive } from "./primitive.js";
import { checkScope } from "./scope.js";

const rpc = Service.method;

/** Options of a campaign. */
export interface CampaignOptions extends CallOptions {
  /** Time until the next candidate leads after this process has died: 1,000 to 86,400,000. Default: 15,000. */
  leaseMs?: number;
}

/** Options of a leader loop. */
export interface LeadOptions extends CampaignOptions {
  /** Time after which the signal of the function aborts. The loop then resigns, and campaigns again. Default: no limit. */
  timeLimitMs?: number;
  /** Time that the function has to end after its signal has aborted. Then the loop continues without it. Default: no limit. */
  cleanupMs?: number;
}

/** A leader election. Candidates lead in the order in which they entered. */
export class Election extends Primitive {
  protected readonly kind = Kind.ELECTION;

  /**
   * Enters a candidate, and waits until it leads: through outages, and for the end of an earlier candidacy with the same
   * name. An abort of the signal before that withdraws it. Fails with `NOT_HELD` if it is evicted while it waits.
   */
  async campaign(candidate: string, options: CampaignOptions = {}): Promise<Leadership> {
    const limits = checked(options, { leaseMs: true });
    return this.#candidate(candidate, options).campaign(limits);
  }

  /** Enters a candidate without waiting until it leads. It waits only for the end of an earlier candidacy with its name. */
  async enter(candidate: string, options: CampaignOptions = {}): Promise<Candidacy> {
    const limits = checked(options, { leaseMs: true });
    return this.#candidate(candidate, options).enter(limits);
  }

  /**
   * Runs `work` whenever the candidate leads. At a loss, it aborts the signal of the leadership, waits for the end of
   * `work`, and campaigns again. An error of Synod that an outage or an outdated term can cause counts as a loss, also as
   * the `cause` of another. The loop resigns and returns after any other end of `work`, or after an abort of `signal`.
   */
  async lead(candidate: string, work: (leadership: Leadership) => unknown, options: LeadOptions = {}): Promise<void> {
    const limits = checked(options, { leaseMs: true, timeLimitMs: true, cleanupMs: true });
    checkFunction("the second argument", work);
    return this.#candidate(candidate, options).lead(work, checkScope(options), limits);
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

  #candidate(name: string, { leaseMs }: CampaignOptions): Candidate {
    return new Candidate(this.context, this.reference, (limits) => this.watch(limits), name, leaseMs);
  }
}
