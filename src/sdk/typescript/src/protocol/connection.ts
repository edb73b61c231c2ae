// One gRPC connection, and the calls on it.

import { type DescMessage, type DescMethod, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import type { Credentials } from "./credentials.js";
import { Failure, fromStatus } from "./failure.js";
import * as grpc from "./grpc.js";
import type { Endpoint } from "./settings.js";
import { now, type Pending, TIMER_MAX_MS } from "./waiting.js";
import { PING_MS, Watchdog } from "./watchdog.js";

export type Method<I extends DescMessage = DescMessage, O extends DescMessage = DescMessage> = Omit<
  DescMethod,
  "input" | "output"
> & { input: I; output: O };

export function pathOf(method: Method): string {
  return `/${method.parent.typeName}/${method.name}`;
}

/** Calls that wait without a limit are smaller than this. */
const SMALL_BYTES = 32 << 10;

const same = (bytes: Buffer): Buffer => bytes;

/** A call. On the wire, unary and streaming calls differ only in their number of messages. */
export class Call<O extends DescMessage> {
  /** The server has ended it without an error, and all its messages were read. */
  isComplete = false;
  /** Returns the size of its requests that wait for a response within a time limit. */
  unansweredBytes = (): number => 0;
  #end: Failure | "ok" | undefined;
  #wake: (() => void) | undefined;
  #canceled = false;

  constructor(
    private readonly stream: grpc.ClientDuplexStream<Buffer, Buffer>,
    private readonly output: O,
    peer: string,
    private readonly ended: () => void,
  ) {
    stream.on("readable", () => this.#wake?.());
    stream.on("error", () => this.#wake?.());
    stream.on("status", (status: grpc.StatusObject) => {
      this.#finish(status.code === grpc.status.OK ? "ok" : fromStatus(status, peer));
    });
  }

  get running(): boolean {
    return !this.#end;
  }

  write(message: Buffer): void {
    if (!this.#end) this.stream.write(message);
  }

  /** Returns the next message, or `undefined` after the last. Unread messages slow the server down. */
  async read(): Promise<MessageShape<O> | undefined> {
    for (;;) {
      const bytes = this.#canceled ? null : (this.stream.read() as Buffer | null);
      if (bytes !== null) return fromBinary(this.output, bytes);
      if (this.#end === "ok") {
        this.isComplete = true;
        return undefined;
      }
      if (this.#end) throw this.#end;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  /** Ends the call. Reads then fail with `reason`. */
  cancel(reason = new Failure("CANCELLED", "the operation was aborted", { ambiguous: true })): void {
    const running = !this.#end;
    this.#canceled = true;
    this.#finish(reason);
    this.#end = reason;
    if (running) this.stream.cancel();
  }

  #finish(end: Failure | "ok"): void {
    if (this.#end) return;
    this.#end = end;
    this.ended();
    this.#wake?.();
  }
}

export class Connection {
  readonly openedAt = now();
  readonly target: string;
  readonly #client: grpc.Client;
  readonly #calls = new Set<Call<DescMessage>>();
  readonly #watchdog: Watchdog;
  #retired = false;
  #closed: Failure | undefined;

  /** Uses TLS if the endpoint requires it or there is a CA. `peer` names the server in errors. */
  constructor(
    { target, host, tls }: Endpoint,
    ca: string | undefined,
    readonly peer: string,
    private readonly onClose?: () => void,
    readonly identity?: Credentials,
  ) {
    this.target = target;
    const secure = tls || ca !== undefined;
    const key = identity ? Buffer.from(identity.key.export({ type: "pkcs8", format: "pem" })) : null;
    const own = identity ? Buffer.from(identity.certificate) : null;
    const credentials = secure
      ? grpc.credentials.createSsl(ca === undefined ? null : Buffer.from(ca), key, own, {
          checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
        })
      : grpc.credentials.createInsecure();
    this.#watchdog = new Watchdog(credentials, () =>
      this.#calls.size > 0 ? this.#calls.values().reduce((sum, call) => sum + call.unansweredBytes(), 0) : undefined,
    );
    this.#client = new grpc.Client(`dns:${target}`, credentials, {
      // TLS allows no IP address as the server name. The certificate is still verified for `host`.
      ...(secure && { "grpc.ssl_target_name_override": isIP(host) ? "synod" : host }),
      "grpc.max_receive_message_length": 256 << 20,
      "grpc.keepalive_time_ms": PING_MS,
      "grpc.keepalive_timeout_ms": TIMER_MAX_MS,
      // A connection of its own, so that a Service can choose another node.
      "grpc.use_local_subchannel_pool": 1,
      "grpc.enable_retries": 0,
      "grpc.enable_channelz": 0,
      "grpc.enable_http_proxy": 0,
      "grpc.service_config_disable_resolution": 1,
    });
  }

  /** Starts a call. With a request, it is the only one unless the method takes a stream. */
  start<O extends DescMessage>(method: Method<DescMessage, O>, metadata: grpc.Metadata, request?: Buffer): Call<O> {
    if (this.#closed) throw new Failure(this.#closed.code, this.#closed.message);
    const stream = this.#client.makeBidiStreamRequest(pathOf(method), same, same, metadata);
    const call = new Call(stream, method.output, this.peer, () => {
      this.#calls.delete(call);
      if (this.#retired) this.retire();
    });
    this.#calls.add(call);
    this.#watchdog.start();
    if (request) stream.write(request);
    if (method.methodKind !== "bidi_streaming") stream.end();
    return call;
  }

  unary<O extends DescMessage>(
    method: Method<DescMessage, O>,
    metadata: grpc.Metadata,
    request: Buffer,
  ): Pending<MessageShape<O>> {
    const call = this.start(method, metadata, request);
    if (request.length > SMALL_BYTES) call.unansweredBytes = () => request.length;
    const result = (async () => {
      const response = await call.read();
      if (response && !(await call.read())) return response;
      call.cancel();
      throw new Failure("UNAVAILABLE", `invalid response from ${this.peer}`, { ambiguous: true, broken: true });
    })();
    return { result, cancel: () => call.cancel() };
  }

  /** Closes the connection when its calls have ended. */
  retire(): void {
    this.#retired = true;
    if (this.#calls.size === 0) this.close();
  }

  /** Closes the connection now. Its calls fail with `reason`. */
  close(reason = new Failure("UNAVAILABLE", `the connection to ${this.peer} has ended`, { ambiguous: true })): void {
    if (this.#closed) return;
    this.#closed = reason;
    for (const call of this.#calls) call.cancel(reason);
    this.#client.close();
    this.onClose?.();
  }
}
