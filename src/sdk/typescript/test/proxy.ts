// A gRPC proxy on loopback in front of the real node, which can lose replies, stall, and check grants.

import { once } from "node:events";
import * as http2 from "node:http2";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import { group, some } from "./group.js";

export class Proxy {
  address = "";
  /** How many connections it has accepted. */
  connections = 0;
  /** The calls in progress, with their paths. */
  readonly calls = new Map<http2.ServerHttp2Stream, string>();
  /** Decides about each reply. `cut` breaks all connections instead of sending it. */
  onReply: (path: string, bytes: number) => "pass" | "drop" | "cut" = () => "pass";
  /** Sees the bytes of all requests. */
  onRequest: (bytes: Buffer) => void = () => undefined;
  /** Returns false to reject a call as unauthenticated. */
  admit: (headers: http2.IncomingHttpHeaders) => boolean = () => true;
  readonly #sessions = new Set<http2.Http2Session>();
  #server: http2.Http2Server | undefined;

  static async start(context: TestContext, tls?: { key: string; cert: string }): Promise<Proxy> {
    const proxy = new Proxy();
    const server = (proxy.#server = tls ? http2.createSecureServer(tls) : http2.createServer());
    server.on("session", (session: http2.ServerHttp2Session) => proxy.#serve(session));
    await once(server.listen(0, "127.0.0.1"), "listening");
    proxy.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    context.after(() => proxy.stop());
    return proxy;
  }

  count(method: string): number {
    return [...this.calls.values()].filter((path) => path.endsWith(method)).length;
  }

  /** Loses the next reply of a method. */
  loseReply(method: string): void {
    this.onReply = (path) => {
      if (!path.endsWith(method)) return "pass";
      this.onReply = () => "pass";
      return "cut";
    };
  }

  cut(): void {
    for (const session of this.#sessions) session.destroy();
  }

  stop(): void {
    this.#server?.close();
    this.cut();
  }

  /** Returns when the clients have closed their idle connections. */
  async stopGracefully(): Promise<void> {
    const closed = new Promise((resolve) => this.#server?.close(resolve));
    for (const session of this.#sessions) session.close();
    await closed;
  }

  #serve(session: http2.ServerHttp2Session): void {
    const node = http2.connect(`http://${some(group.addresses[0])}`);
    this.#sessions.add(session);
    this.connections++;
    node.on("error", () => session.destroy());
    session.on("error", () => node.destroy());
    session.on("close", () => {
      this.#sessions.delete(session);
      node.destroy();
    });
    session.on("stream", (stream, headers) => {
      stream.on("error", () => stream.destroy());
      if (this.admit(headers)) this.#forward(stream, headers, node);
      else if (!stream.destroyed && !session.destroyed)
        stream.respond(
          { "content-type": "application/grpc", "grpc-status": 16, "grpc-message": "invalid grant" },
          { endStream: true },
        );
    });
  }

  #forward(stream: http2.ServerHttp2Stream, headers: http2.IncomingHttpHeaders, node: http2.ClientHttp2Session): void {
    const path = headers[":path"] ?? "";
    const cancel = new AbortController();
    const upstream = node.request({ ...headers, ":scheme": "http" }, { signal: cancel.signal });
    let trailers = {};
    this.calls.set(stream, path);
    stream.pipe(upstream);
    stream.on("data", (bytes: Buffer) => this.onRequest(bytes));
    stream.on("close", () => {
      this.calls.delete(stream);
      cancel.abort();
    });
    stream.on("wantTrailers", () => stream.sendTrailers(trailers));
    upstream.on("error", () => stream.destroy());
    upstream.on("trailers", (received: object) => (trailers = received));
    upstream.on("response", (response) => {
      if (stream.destroyed || stream.closed) return;
      stream.respond(response, "grpc-status" in response ? { endStream: true } : { waitForTrailers: true });
    });
    let dropped = false;
    upstream.on("data", (data: Buffer) => {
      const verdict = dropped ? "drop" : this.onReply(path, data.length);
      if (verdict === "cut") this.cut();
      if (verdict === "pass") stream.write(data);
      else dropped = true;
    });
    upstream.on("end", () => dropped || stream.end());
  }
}
