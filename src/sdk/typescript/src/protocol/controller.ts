// Calls to the controller, with its CA certificate and the token.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { existsSync, readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { messageOf } from "../errors.js";
import { Connection, type Method } from "./connection.js";
import { Failure } from "./failure.js";
import { Metadata } from "./grpc.js";
import { encode, type Init } from "./messages.js";
import { certificates, type ControllerSettings, type PublishedCa } from "./settings.js";
import { clearTimeout, setTimeout } from "./timers.js";
import { now, within } from "./waiting.js";

const TIMEOUT_MS = 5000;
/** The shortest time between two requests to the API server. */
const REREAD_MS = 2000;
const CONFIG_MAP = "synod-controller-ca";
const CONFIG_MAP_BYTES_MAX = 4 << 20;

export class Controller {
  #published: { ca: Promise<string>; readAt: number; suspect: boolean } | undefined;

  constructor(
    private readonly settings: ControllerSettings,
    private readonly closed: AbortSignal,
  ) {}

  /** Calls are rare, so each has its own connection. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: Init<MessageShape<I>> & object,
  ): Promise<MessageShape<O>> {
    const encoded = encode(method.input, request);
    const metadata = new Metadata();
    const token = this.#token();
    if (token !== undefined) metadata.set("authorization", `Bearer ${token}`);
    let connection: Connection | undefined;
    try {
      connection = new Connection(this.settings, await this.#ca(), `the controller at ${this.settings.target}`);
      return await within(connection.unary(method, metadata, encoded), TIMEOUT_MS, this.closed, connection.peer);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (this.#published && (error.facts.broken || !connection)) this.#published.suspect = true;
      throw new Failure(error.code, error.message, { final: !error.transient });
    } finally {
      connection?.close();
    }
  }

  #token(): string | undefined {
    const { token, tokenFile, podTokenFile } = this.settings;
    if (token !== undefined) return checkToken(token, "the token");
    if (tokenFile !== undefined) return readToken(tokenFile);
    return existsSync(podTokenFile) ? readToken(podTokenFile) : undefined;
  }

  async #ca(): Promise<string | undefined> {
    const { ca } = this.settings;
    if (typeof ca !== "object") return ca;
    if (!this.#published || (this.#published.suspect && now() - this.#published.readAt > REREAD_MS)) {
      this.#published = { ca: readPublished(ca, this.closed), readAt: now(), suspect: false };
    }
    return this.#published.ca;
  }
}

function readToken(path: string): string {
  let token;
  try {
    token = readFileSync(path, "utf8");
  } catch (error) {
    throw new Failure("UNAUTHENTICATED", `cannot read token file "${path}": ${messageOf(error)}`, { final: true });
  }
  return checkToken(token, `the token in "${path}"`);
}

function checkToken(token: string, what: string): string {
  if (/^[!-~]+$/.test(token.trim())) return token.trim();
  const next = "use one line of ASCII, as printed by `kubectl create token`";
  throw new Failure("UNAUTHENTICATED", `${what} is invalid: ${next}`, { final: true });
}

async function readPublished({ host, port, directory, namespace }: PublishedCa, signal: AbortSignal): Promise<string> {
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const request = get(
        {
          host,
          port,
          signal,
          agent: false,
          path: `/api/v1/namespaces/${namespace}/configmaps/${CONFIG_MAP}`,
          ca: readFileSync(join(directory, "ca.crt")),
          headers: { accept: "application/json", authorization: `Bearer ${readToken(join(directory, "token"))}` },
        },
        resolve,
      );
      const timer = setTimeout(() => request.destroy(new Error("no response in time")), TIMEOUT_MS);
      request.on("error", reject).on("close", () => clearTimeout(timer));
    });
    let body = "";
    for await (const chunk of response.setEncoding("utf8")) {
      body += chunk as string;
      if (body.length > CONFIG_MAP_BYTES_MAX) throw new Error("the response is too large");
    }
    if (response.statusCode !== 200) throw new Error(rejection(response.statusCode ?? 0, namespace));
    const { data } = JSON.parse(body) as { data?: Partial<Record<string, string>> };
    return certificates('its key "ca.crt"', data?.["ca.crt"] ?? "");
  } catch (error) {
    const what = `ConfigMap "${CONFIG_MAP}" in namespace "${namespace}" from the API server at ${host}:${port}`;
    throw new Failure("UNAVAILABLE", `cannot read the controller's CA certificate, ${what}: ${messageOf(error)}`);
  }
}

function rejection(status: number, namespace: string): string {
  switch (status) {
    case 401:
      return "the ServiceAccount token was rejected";
    case 403:
      return `permission denied: run \`kubectl create rolebinding ${CONFIG_MAP} --role=${CONFIG_MAP} --group=system:serviceaccounts --namespace=${namespace}\``;
    case 404:
      return "it does not exist: wait for the operator, or set SYNOD_CONTROLLER if the operator is in another namespace";
    default:
      return `HTTP status ${status}`;
  }
}
