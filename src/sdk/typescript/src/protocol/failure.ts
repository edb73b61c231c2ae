// The failure of one attempt, with the facts that decide about a retry.

import { fromBinary } from "@bufbuild/protobuf";
import { type ErrorCode, SynodError, UnknownPrimitive } from "../errors.js";
import * as wire from "../gen/synod/types/v1/types_pb.js";
import { status, type StatusObject } from "./grpc.js";

interface Facts {
  /** The request might have been executed. */
  ambiguous?: boolean;
  /** The result of a write, or another error that a retry does not change. */
  final?: boolean;
  /** The connection is unusable. */
  broken?: boolean;
  /** There was no connection, so nothing was sent. */
  refused?: boolean;
  /** No response has arrived in time. */
  stalled?: boolean;
  /** The whole primitive does not exist. */
  unknownPrimitive?: boolean;
  minSessionTimeMs?: number;
}

/** Never reaches the program, which gets {@link Failure.toError}. */
export class Failure extends Error {
  constructor(
    readonly code: ErrorCode,
    message: string,
    readonly facts: Facts = {},
  ) {
    super(message);
  }

  /** Whether another attempt can succeed without a change of the request. */
  get transient(): boolean {
    return !this.facts.final && (this.code === "UNAVAILABLE" || this.code === "TIMEOUT" || this.code === "LOCKED");
  }

  /** The reason of `signal` becomes the cause of an abort. */
  toError(mayHaveHappened = false, signal?: AbortSignal): SynodError {
    const cause: unknown =
      this.code === "CANCELLED" && !(signal?.reason instanceof Failure) ? signal?.reason : undefined;
    return new (this.facts.unknownPrimitive ? UnknownPrimitive : SynodError)(this.code, this.message, {
      mayHaveHappened,
      cause,
    });
  }
}

const RENAMED: Partial<Record<string, ErrorCode>> = {
  NOT_LEADER: "UNAVAILABLE",
  UNKNOWN_PRIMITIVE: "NOT_FOUND",
  UNSPECIFIED: "INTERNAL",
};

/** Ends each `NOT_SUPPORTED`. The client has no other form of a request for an old node. */
export const VERSION_ADVICE = " (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)";

export function fromWire(error: wire.Error): Failure {
  const name = wire.ErrorCode[error.code] ?? "INTERNAL";
  const message = name === "NOT_SUPPORTED" ? error.message + VERSION_ADVICE : error.message;
  return new Failure(RENAMED[name] ?? (name as ErrorCode), message, {
    ambiguous: error.mayHaveHappened,
    final: error.isFinal,
    unknownPrimitive: name === "UNKNOWN_PRIMITIVE",
    minSessionTimeMs: Number(error.minSessionTimeMs),
  });
}

const REJECTIONS: Partial<Record<status, ErrorCode>> = {
  [status.INVALID_ARGUMENT]: "INVALID",
  [status.OUT_OF_RANGE]: "INVALID",
  [status.NOT_FOUND]: "NOT_FOUND",
  [status.PERMISSION_DENIED]: "FORBIDDEN",
  [status.UNAUTHENTICATED]: "UNAUTHENTICATED",
};

/** `peer` names the server, for example `node 10.0.0.7:5678`. */
export function fromStatus({ code, details, metadata }: StatusObject, peer: string): Failure {
  const [encoded] = metadata.get("synod-error-bin");
  if (encoded instanceof Buffer) return fromWire(fromBinary(wire.ErrorSchema, encoded));
  if (code === status.UNIMPLEMENTED) {
    const next = `check the address (nodes use port 5678, the controller 5679)${VERSION_ADVICE}`;
    return new Failure("NOT_SUPPORTED", `${peer} does not serve this call${details && ` (${details})`}: ${next}`);
  }
  const rejection = REJECTIONS[code];
  if (rejection) return new Failure(rejection, `${peer} rejected the call: ${details}`);
  const cause = details.replace(/\.? Resolution note: *$/, "");
  // grpc-js reports only in words that a call has never got a connection.
  const refused = /^(No connection established|Name resolution failed)/.test(details);
  return new Failure("UNAVAILABLE", `no connection to ${peer}: ${cause}`, {
    ambiguous: !refused,
    broken: true,
    refused,
  });
}

export function noResponse(peer: string): Failure {
  return new Failure("TIMEOUT", `no response from ${peer} in time`, { ambiguous: true, stalled: true });
}
