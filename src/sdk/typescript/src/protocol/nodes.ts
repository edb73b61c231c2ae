// Finds the nodes of the group, keeps a connection to one of them, and renews the grant or loads renewed files.

import { ignore } from "../errors.js";
import * as controller from "../gen/synod/controller/v1/controller_pb.js";
import { type DescribeResponse, Group } from "../gen/synod/group/v1/group_pb.js";
import { Batch } from "./batch.js";
import { Connection } from "./connection.js";
import { Controller } from "./controller.js";
import { CredentialDirectory, type Credentials, RELOAD_MS } from "./credentials.js";
import { Backoff, replacement } from "./failover.js";
import { Failure } from "./failure.js";
import { Metadata } from "./grpc.js";
import type { Logger } from "./logging.js";
import { encode } from "./messages.js";
import { endpoint, type Endpoint, type Settings } from "./settings.js";
import { clearInterval, setInterval } from "./timers.js";
import type { Trace } from "./tracing.js";
import { now, type Pending, within } from "./waiting.js";

/** A node that responds with errors is used at least this long, so that they cause no flood of connections. */
const STAY_MS = 500;
/** The pause after a failed renewal of the grant. */
const RENEW_RETRY_MS = 1000;
/** A denied client asks for new permissions at most this often. */
const DENIED_RENEW_MS = 10_000;

interface Grant {
  bytes: Buffer;
  askedAt: number;
  /** The end of the first half of its lifetime. */
  readonly freshUntil: number;
  renewAt: number;
  expiresAt: number;
}

/** What one attempt uses. */
export interface Route {
  connection: Connection;
  grant: Grant | undefined;
}

export function metadataOf({ grant }: { grant: Grant | undefined }, trace?: Trace): Metadata {
  const metadata = new Metadata();
  if (trace?.parent) metadata.set("traceparent", trace.parent);
  if (grant?.bytes.length) metadata.set("synod-grant-bin", grant.bytes);
  return metadata;
}

export class Nodes {
  /** `namespace/name` after the first connection. */
  group: string;
  readonly #controller: Controller | undefined;
  readonly #connections = new Set<Connection>();
  readonly #batches = new WeakMap<Connection, Batch>();
  readonly #searches = new Backoff();
  #endpoints: Endpoint[];
  /** The nodes to try before the client asks the controller again. */
  #untried: Endpoint[] = [];
  #last: string | undefined;
  /** Why the group is not ready, as the controller has last reported. */
  #advice = "";
  #ca: string | undefined;
  #current: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  /** Set if the group requires grants. */
  #grantFor: { namespace: string; name: string } | undefined;
  #grant: Grant | undefined;
  #renewing: Promise<Grant> | undefined;
  #discovered = false;
  readonly #directory: CredentialDirectory | undefined;
  /** Those from which the endpoints are. */
  #applied: Credentials | undefined;
  #reloads: NodeJS.Timeout | undefined;

  constructor(
    private readonly settings: Settings,
    private readonly closed: AbortSignal,
    private readonly log: Logger,
  ) {
    const { namespace, group } = settings;
    this.group = namespace && group ? `${namespace}/${group}` : group;
    this.#controller = settings.controller && new Controller(settings.controller, closed);
    this.#endpoints = settings.addresses;
    this.#ca = settings.ca;
    this.#directory = settings.credentials && new CredentialDirectory(settings.credentials, log);
  }

  get resolved(): Settings {
    const named = this.#named;
    return {
      ...this.settings,
      credentials: this.#directory?.current,
      ...(named && { namespace: named.namespace, group: named.name }),
    };
  }

  /** Whether the client has moved on to another connection. */
  hasLeft({ connection }: Route): boolean {
    return this.#current !== undefined && this.#current !== connection;
  }

  /** The route, if it needs no waiting. */
  ready(): Route | undefined {
    const grant = this.#validGrant();
    return this.#current && (grant || !this.#grantFor) ? { connection: this.#current, grant } : undefined;
  }

  /** Makes one attempt to get a route. `stallMs` limits the wait for a node. */
  async open(stallMs: number): Promise<Route> {
    const connection =
      this.#current ?? (await (this.#opening ??= this.#connect(stallMs).finally(() => (this.#opening = undefined))));
    return { connection, grant: await this.#anyGrant() };
  }

  batch(route: Route): Batch {
    const batch = this.#batches.get(route.connection);
    if (batch?.usable && batch.grant === route.grant?.bytes) return batch;
    const next = new Batch(route.connection, metadataOf(route), route.grant?.bytes, (lasts) =>
      this.#replace(route, lasts),
    );
    this.#batches.set(route.connection, next);
    batch?.drain();
    return next;
  }

  /** Learns from a failed attempt. Returns whether a new grant or certificate can correct it. */
  failed({ connection, grant }: Route, failure: Failure): boolean {
    const { broken, stalled } = failure.facts;
    const isolated = failure.transient && failure.code !== "LOCKED";
    if (broken || stalled || (isolated && now() - connection.openedAt > STAY_MS)) this.#leave(connection);
    if (this.rejectsCertificate(failure)) return this.#reload() !== connection.identity;
    if (!grant) return false;
    if (failure.code === "FORBIDDEN") grant.renewAt = Math.min(grant.renewAt, grant.askedAt + DENIED_RENEW_MS);
    if (failure.code !== "UNAUTHENTICATED") return false;
    grant.expiresAt = 0;
    return true;
  }

  /** Whether a node has rejected the certificate of the client. Only renewed files can correct that. */
  rejectsCertificate({ code }: Failure): boolean {
    return code === "UNAUTHENTICATED" && this.#directory !== undefined && !this.#controller;
  }

  close(reason: Failure): void {
    clearInterval(this.#reloads);
    this.#current = undefined;
    for (const connection of this.#connections) connection.close(reason);
  }

  /** Gives later calls another connection. */
  #leave(connection: Connection): void {
    if (this.#current === connection) this.#current = undefined;
    this.#batches.get(connection)?.drain();
    connection.retire();
  }

  /** Applies renewed files, now and from now on. Returns those in effect. */
  #reload(): Credentials | undefined {
    if (!this.#directory || this.closed.aborted) return this.#applied;
    this.#reloads ??= setInterval(() => this.#reload(), RELOAD_MS).unref();
    const renewed = this.#directory.reload();
    if (renewed !== this.#applied) {
      this.#applied = renewed;
      this.#endpoints = renewed.addresses?.map((address) => endpoint("address", address)) ?? this.#endpoints;
      // The next node might be down. With a controller, the first connection must still ask it.
      const last = this.#last;
      if (last)
        this.#untried = this.#endpoints.toSorted((a, b) => Number(b.target === last) - Number(a.target === last));
    }
    if (this.#current && this.#current.identity !== renewed) this.#leave(this.#current);
    return renewed;
  }

  async #connect(stallMs: number): Promise<Connection> {
    const credentials = this.#reload();
    if (this.#untried.length === 0) await this.#discover(stallMs);
    const node = this.#untried.shift();
    if (!node)
      throw new Failure(
        "UNAVAILABLE",
        `group "${this.group}" has no nodes yet: ${this.#advice || "wait until it is ready"}`,
      );
    this.#last = node.target;
    const grant = await this.#anyGrant();
    const connection = this.#newConnection(node, credentials);
    try {
      const describe = this.#describe({ connection, grant });
      this.group = (await within(describe, stallMs, this.closed, connection.peer)).group;
      return (this.#current = connection);
    } catch (error) {
      connection.close();
      if (!(error instanceof Failure)) throw error;
      // After the first connection, a node that does not know the group is one that is starting.
      const passing = this.failed({ connection, grant }, error) || (error.code === "NOT_FOUND" && this.#discovered);
      throw passing ? new Failure("UNAVAILABLE", error.message) : error;
    }
  }

  #newConnection(node: Endpoint, credentials: Credentials | undefined): Connection {
    const connection: Connection = new Connection(
      node,
      credentials?.ca ?? this.#ca,
      `node ${node.target}`,
      () => this.#connections.delete(connection),
      credentials,
    );
    this.#connections.add(connection);
    return connection;
  }

  #describe(route: Route): Pending<DescribeResponse> {
    const request = encode(Group.method.describe.input, { group: this.group });
    return route.connection.unary(Group.method.describe, metadataOf(route), request);
  }

  /** Leaves a silent node if another one responds. */
  async #replace({ connection, grant }: Route, lasts: () => boolean): Promise<boolean> {
    const other = await replacement({
      connection,
      lasts,
      endpoints: this.#endpoints,
      searches: this.#searches,
      closed: this.closed,
      current: () => this.#current,
      connect: (node) => this.#newConnection(node, this.#applied),
      describe: (to) => this.#describe({ connection: to, grant: this.#validGrant() ?? grant }),
    });
    if (!other || other === this.#current) return other !== undefined;
    // Another call has left the node meanwhile, and chooses the next one.
    if (this.#current !== connection) {
      other.close();
      return true;
    }
    this.log.info(`no response from ${connection.peer}, moving to ${other.peer}`);
    this.#leave(connection);
    this.#current = other;
    this.#last = other.target;
    this.#untried = this.#untried.slice(this.#untried.findIndex(({ target }) => target === other.target) + 1);
    return true;
  }

  async #discover(stallMs: number): Promise<void> {
    if (this.#controller) {
      const { namespace, group: name } = this.settings;
      const request = this.#named ?? { namespace, name };
      const result = this.#controller.call(controller.Controller.method.getGroup, request);
      let group: controller.Group | undefined;
      if (this.#discovered) {
        // Known nodes stay usable without the controller.
        group = await within({ result }, stallMs, this.closed, "the controller").catch(() => undefined);
      } else {
        group = await result.catch((error: unknown) => {
          const hasNoGroup = error instanceof Failure && ["NOT_FOUND", "FORBIDDEN"].includes(error.code);
          if (!hasNoGroup || this.settings.addresses.length === 0) throw error;
          const advice = "for a node without TLS that the controller does not know, start its address with http://";
          throw new Failure(error.code, `${error.message}; ${advice}`, error.facts);
        });
      }
      if (group) this.#learn(group);
    }
    const last = this.#last;
    this.#untried = this.#endpoints.toSorted((a, b) => Number(a.target === last) - Number(b.target === last));
  }

  get #named(): { namespace: string; name: string } | undefined {
    const [namespace, name] = this.group.split("/");
    return namespace && name ? { namespace, name } : undefined;
  }

  #learn({ namespace, name, partitions, caPem, requiresGrant, message }: controller.Group): void {
    if (this.settings.needsCa && !(this.settings.ca ?? caPem))
      throw new Failure("INVALID", `group "${name}" does not use TLS: unset the controller, or pass the addresses`);
    this.#discovered = true;
    this.#advice = message;
    this.group = `${namespace}/${name}`;
    this.#ca = this.settings.ca ?? (caPem || undefined);
    this.#grantFor = requiresGrant ? { namespace, name } : undefined;
    if (this.settings.addresses.length > 0) return;
    // Leaders first, and at random among equals, so that clients spread.
    const ranked = partitions
      .flatMap(({ members, leader }) =>
        members.map(({ id, ready, endpoint }) => ({
          endpoint,
          rank: Number(id !== leader) + 2 * Number(!ready) + Math.random(),
        })),
      )
      .filter((member) => member.endpoint)
      .sort((a, b) => a.rank - b.rank);
    this.#endpoints = [...new Set(ranked.map((member) => member.endpoint))].map((address) =>
      endpoint("the address of a node", address),
    );
  }

  /** Starts a renewal that is due, without waiting for it. */
  #validGrant(): Grant | undefined {
    const grant = this.#grant;
    if (!grant || now() >= grant.expiresAt) return undefined;
    if (now() >= grant.renewAt) {
      grant.renewAt = now() + RENEW_RETRY_MS;
      this.#renew().catch(ignore);
    }
    return grant;
  }

  async #anyGrant(): Promise<Grant | undefined> {
    return this.#grantFor && (this.#validGrant() ?? this.#renew());
  }

  #renew(): Promise<Grant> {
    const ask = async (): Promise<Grant> => {
      const askedAt = now();
      const request = { ...this.#grantFor, applications: [this.settings.application] };
      const response = await this.#controller?.call(controller.Controller.method.getGrant, request);
      const lifetime = Number(response?.lifetimeMs) || Infinity;
      const bytes = Buffer.from(response?.grant ?? []);
      const freshUntil = askedAt + lifetime / 2;
      return (this.#grant = { bytes, askedAt, freshUntil, renewAt: freshUntil, expiresAt: askedAt + lifetime });
    };
    return (this.#renewing ??= ask().finally(() => (this.#renewing = undefined)));
  }
}
