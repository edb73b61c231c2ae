// Ends a connection whose server is silent. A paused node keeps its connections open.

import type { Socket } from "node:net";
import type { ChannelCredentials } from "./grpc.js";
import { clearInterval, setInterval } from "./timers.js";

/** The pause between two pings, whose responses keep an idle connection from being silent. */
export const PING_MS = 1000;
const SILENCE_MAX_MS = PING_MS + 3000;
const TICK_MS = 250;
/** A ping waits behind the requests, so each of their bytes allows more silence. This is for 64 kbit/s. */
const MS_PER_BYTE = 1 / 8;

/** Replaces the ping timeout of grpc-js, which also ends a connection that is busy with a large message. */
export class Watchdog {
  #socket: Socket | undefined;
  #timer: NodeJS.Timeout | undefined;
  #bytesRead = 0;
  #silentMs = 0;

  /** `unansweredBytes` returns the size of the requests that wait for a response, or `undefined` without any call. */
  constructor(
    credentials: ChannelCredentials,
    private readonly unansweredBytes: () => number | undefined,
  ) {
    // This is the only place at which grpc-js shows its sockets.
    const create = credentials._createSecureConnector.bind(credentials);
    credentials._createSecureConnector = (...all) => {
      const connector = create(...all);
      const connect = connector.connect.bind(connector);
      connector.connect = async (socket) => {
        const result = await connect(socket);
        [this.#socket, this.#bytesRead, this.#silentMs] = [result.socket, 0, 0];
        return result;
      };
      return connector;
    };
  }

  /** Watches until the connection has no calls. */
  start(): void {
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  /** Counting ticks, and not the time, keeps a blocked event loop from looking like a silent server. */
  #tick(): void {
    const bytesRead = this.#socket?.bytesRead ?? 0;
    // Until the first response, only the limit of an attempt applies.
    this.#silentMs = bytesRead > 0 && bytesRead === this.#bytesRead ? this.#silentMs + TICK_MS : 0;
    this.#bytesRead = bytesRead;
    const unanswered = this.unansweredBytes();
    if (unanswered === undefined) {
      clearInterval(this.#timer);
      [this.#timer, this.#silentMs] = [undefined, 0];
    } else if (this.#silentMs >= SILENCE_MAX_MS + unanswered * MS_PER_BYTE) {
      this.#socket?.destroy();
      this.#socket = undefined;
    }
  }
}
