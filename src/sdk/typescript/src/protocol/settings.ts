// The settings of a client, from its options, the environment and the pod.

import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf, SynodError } from "../errors.js";
import { type Credentials, openCredentials, type OptionalFile } from "./credentials.js";
import type { Logger } from "./logging.js";
import { bounded, invalid } from "./messages.js";
import { checkNames } from "./options.js";
import type { Tracer } from "./tracing.js";

/** Captures the group and the namespace. The name of a group never ends like that of a partition. */
const SERVICE_OR_POD = /^(?:[^.]+\.(?=[^.]+-p\d+-peers\.))?([^.]+?)(?:-p\d+(?:-peers)?)?\.([^.]+)\.svc(?:\.|$)/;

/** Options of `connect`. An option overrides its environment variable. */
export interface ConnectOptions {
  /**
   * A directory with `ca.crt`, `tls.crt`, `tls.key` and `addresses`, such as a mounted Secret. The client then needs no
   * controller, token or group, and loads renewed files while it runs. `addresses` and `ca` replace their files. Default:
   * `SYNOD_CREDENTIALS`, unless an option sets addresses, a controller, a token or `tlsDir`.
   */
  credentials?: string;
  /**
   * `host:port` of one node or several. The port is 5678 by default. The client then asks a controller for the CA and for
   * grants only in a pod with a token, unless the addresses start with `http://`, or if `controller`, `token` or
   * `tokenFile` is set. Default: `SYNOD_ADDRESSES`. If a controller is set, that applies only if the group uses TLS and
   * the nodes that the controller names do not respond first.
   */
  addresses?: string | readonly string[];
  /** `https://host:port` or `http://host:port`. Default: `SYNOD_CONTROLLER`, the operator in a pod, or `synod dev`. */
  controller?: string;
  /** CA certificates of the controller, in PEM. Default: the file `SYNOD_CONTROLLER_CA`, or those of the operator. */
  controllerCa?: string;
  /** CA certificates of the nodes, in PEM. Default: the file `SYNOD_CA`, or those that the controller provides. */
  ca?: string;
  /** A directory with `ca.crt`, `tls.crt` and `tls.key`, for a group on plain machines. Default: `SYNOD_TLS_DIR`. */
  tlsDir?: string;
  /** The token for the controller. Default: `SYNOD_TOKEN`. */
  token?: string;
  /** A file with the token, read for each use. Default: `SYNOD_TOKEN_FILE`, or the pod's token for Synod. */
  tokenFile?: string;
  /** Default: `SYNOD_NAMESPACE`, the namespace of the pod, or `default`. */
  namespace?: string;
  /** Default: `SYNOD_GROUP`, or the only group of the namespace. */
  group?: string;
  /** A separate set of names within the group. Default: `SYNOD_APPLICATION`, or `default`. */
  application?: string;
  /** Time limit of an operation, with its retries. Default: `SYNOD_TIMEOUT`, or 10,000. */
  timeoutMs?: number;
  /** Aborts `connect`. It has no effect on the client afterward. */
  signal?: AbortSignal;
  /** Default: warnings go to `console.warn`, and the rest to standard error with `NODE_DEBUG=synod`. */
  logger?: Logger;
  /** A tracer of OpenTelemetry, which gets a span for each operation. */
  tracer?: Tracer;
}

export interface Endpoint {
  /** `host:port` to connect to. */
  target: string;
  /** The name that the certificate must have. */
  host: string;
  /** Whether the address starts with `https://`. */
  tls: boolean;
  /** Whether it starts with `http://`. */
  plainText: boolean;
}

export interface ControllerSettings extends Endpoint {
  /** The CA in PEM, or where the operator publishes it. */
  ca?: string | PublishedCa;
  token?: string;
  tokenFile?: string;
  /** Used if it exists. */
  podTokenFile: string;
}

export interface PublishedCa {
  host: string;
  port: number;
  /** Has `token` and `ca.crt` for the API server. */
  directory: string;
  namespace: string;
}

/** Plain data, so that the renewal thread can get a copy. */
export interface Settings {
  addresses: Endpoint[];
  /** `SYNOD_ADDRESSES`, if it is only an alternative to the nodes that the controller names. */
  listed?: string;
  /** Only TLS shows that the addresses are those of the controller's group. */
  needsCa?: boolean;
  controller?: ControllerSettings;
  ca?: string;
  tlsDir?: string;
  /** The content of the directory of `credentials` or `tlsDir`. */
  credentials?: Credentials;
  namespace?: string;
  group: string;
  application: string;
  timeoutMs: number;
  /** A problem to log. */
  warning?: string;
}

const NODE_PORT = "5678";
const UNITS_MS: Partial<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export function endpoint(name: string, address: string, defaultPort?: string): Endpoint {
  const [, scheme, host, port = defaultPort] =
    (typeof address === "string" && /^(?:(https?):\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d{1,5}))?\/?$/i.exec(address)) ||
    [];
  if (!host || !port || Number(port) < 1 || Number(port) > 65_535)
    throw invalid(name, address, "host:port, optionally after https://");
  return {
    target: `${host}:${port}`,
    host: host.replace(/^\[|\]$/g, ""),
    tls: scheme?.toLowerCase() === "https",
    plainText: scheme?.toLowerCase() === "http",
  };
}

export function certificates(name: string, pem: string): string {
  try {
    new X509Certificate(pem);
    return pem;
  } catch (cause) {
    throw new SynodError("INVALID", `${name} has no valid certificate: provide PEM-encoded certificates`, { cause });
  }
}

export function checkConnectOptions(options: ConnectOptions): void {
  checkNames(options, {
    credentials: true,
    addresses: true,
    controller: true,
    controllerCa: true,
    ca: true,
    tlsDir: true,
    token: true,
    tokenFile: true,
    namespace: true,
    group: true,
    application: true,
    timeoutMs: true,
    signal: true,
    logger: true,
    tracer: true,
  });
}

/** `secrets` is the directory below which Kubernetes mounts tokens. */
export function resolveSettings(options: ConnectOptions, env = process.env, secrets = "/var/run/secrets"): Settings {
  checkConnectOptions(options);
  const variables = Object.fromEntries(Object.entries(env).filter(([, value]) => value));
  const needsOthers =
    (options.controller ?? options.controllerCa ?? options.token ?? options.tokenFile ?? options.tlsDir) !== undefined;
  if (options.credentials !== undefined) {
    if (!needsOthers) return withCredentials(options.credentials, nodes(options.addresses), options, variables);
    throw new SynodError("INVALID", "credentials replaces the controller, the token and tlsDir: set only one");
  }
  if (variables.SYNOD_CREDENTIALS && options.addresses === undefined && !needsOthers)
    return withCredentials(
      variables.SYNOD_CREDENTIALS,
      nodes(undefined, variables.SYNOD_ADDRESSES),
      options,
      variables,
    );
  const hasController = (options.controller ?? variables.SYNOD_CONTROLLER) !== undefined;
  const addresses = nodes(options.addresses, hasController ? undefined : variables.SYNOD_ADDRESSES);
  const account = join(secrets, "kubernetes.io/serviceaccount");
  const namespaceFile = join(account, "namespace");
  const namespace = existsSync(namespaceFile) ? readFileSync(namespaceFile, "utf8").trim() : undefined;
  const pod = { account, podTokenFile: join(secrets, "synod.dev/token"), inPod: namespace !== undefined };
  const isPlainText = addresses.some(({ plainText }) => plainText);
  if ((options.ca ?? options.tlsDir) !== undefined) rejectPlainText(addresses);
  const tlsDir = options.tlsDir ?? (addresses.length > 0 && !isPlainText ? variables.SYNOD_TLS_DIR : undefined);
  const givenCa = isPlainText ? undefined : nodeCa(options, variables);
  const credentials =
    tlsDir === undefined ? undefined : openCredentials(tlsDir, givenCa === undefined ? ["ca.crt"] : []);
  const ca = givenCa ?? credentials?.ca;
  let common = commonSettings(options, variables);
  const { group } = common;

  let found: ControllerSettings | undefined;
  const hasToken = (variables.SYNOD_TOKEN ?? variables.SYNOD_TOKEN_FILE) !== undefined || existsSync(pod.podTokenFile);
  if (addresses.length === 0 || (options.controller ?? options.token ?? options.tokenFile) !== undefined) {
    found = controller(options, variables, pod);
  } else if (pod.inPod && hasToken && ca === undefined && !isPlainText) {
    found = controller(options, variables, pod);
    const [, name, space] = SERVICE_OR_POD.exec(addresses[0]?.host ?? "") ?? [];
    if (name && !group) common = { ...common, namespace: space, group: name };
  }
  const ignoresConfig = variables.SYNOD_CONFIG !== undefined && addresses.length === 0 && !hasController && !group;
  return {
    ...common,
    addresses,
    listed: addresses.length === 0 ? variables.SYNOD_ADDRESSES : undefined,
    controller: found,
    ca: ca === undefined ? undefined : certificates("ca", ca),
    tlsDir,
    credentials,
    namespace: common.namespace ?? namespace,
    warning: ignoresConfig
      ? "only the command line reads SYNOD_CONFIG: set SYNOD_ADDRESSES and SYNOD_TLS_DIR"
      : undefined,
  };
}

/** The settings that do not depend on how the client finds the nodes. */
function commonSettings(
  options: ConnectOptions,
  env: NodeJS.ProcessEnv,
): Pick<Settings, "namespace" | "group" | "application" | "timeoutMs"> {
  const named = options.group ?? env.SYNOD_GROUP ?? "";
  const [, groupNamespace, group = named] = /^([^/]+)\/(.+)$/.exec(named) ?? [];
  return {
    namespace: groupNamespace ?? options.namespace ?? env.SYNOD_NAMESPACE,
    group,
    application: options.application ?? env.SYNOD_APPLICATION ?? "default",
    timeoutMs: bounded("timeoutMs", options.timeoutMs ?? timeout(env.SYNOD_TIMEOUT), 1),
  };
}

function withCredentials(
  directory: string,
  addresses: Endpoint[],
  options: ConnectOptions,
  env: NodeJS.ProcessEnv,
): Settings {
  if (typeof directory !== "string")
    throw new SynodError("INVALID", "invalid credentials: use the path of a directory");
  rejectPlainText(addresses);
  const ca = options.ca === undefined ? undefined : certificates("ca", options.ca);
  const files: OptionalFile[] = ca === undefined ? ["ca.crt"] : [];
  if (addresses.length === 0) files.push("addresses");
  return { ...commonSettings(options, env), addresses, ca, credentials: openCredentials(directory, files) };
}

function rejectPlainText(addresses: Endpoint[]): void {
  const address = addresses.find(({ plainText }) => plainText);
  if (address)
    throw new SynodError("INVALID", `a CA is configured, but "${address.target}" is plain text: use https://`);
}

export function throughListed(settings: Settings): Settings {
  return { ...settings, addresses: nodes(undefined, settings.listed), listed: undefined, needsCa: true };
}

function nodes(given: ConnectOptions["addresses"], variable?: string): Endpoint[] {
  if (given === undefined)
    return (
      variable?.split(",").map((address) => endpoint("an address in SYNOD_ADDRESSES", address.trim(), NODE_PORT)) ?? []
    );
  const addresses = [given].flat().map((address) => endpoint("address", address, NODE_PORT));
  if (addresses.length === 0) throw invalid("addresses", [], "at least one host:port");
  return addresses;
}

function nodeCa(options: ConnectOptions, env: NodeJS.ProcessEnv): string | undefined {
  if (options.ca !== undefined) return options.ca;
  return options.tlsDir === undefined && env.SYNOD_CA ? readCa("SYNOD_CA", env.SYNOD_CA) : undefined;
}

function timeout(text = "10s"): number {
  let ms = 0;
  const rest = text.replace(/(\d+(?:\.\d+)?) *(ms|[smhd]) */g, (_, number: string, unit: string) => {
    ms += Number(number) * (UNITS_MS[unit] ?? NaN);
    return "";
  });
  if (rest === "" && ms >= 1 && ms <= 86_400_000) return Math.round(ms);
  throw invalid("SYNOD_TIMEOUT", text, 'a duration from 1ms to 24h, such as "10s" or "1m30s"');
}

function controller(
  options: ConnectOptions,
  env: NodeJS.ProcessEnv,
  { account, podTokenFile, inPod }: { account: string; podTokenFile: string; inPod: boolean },
): ControllerSettings {
  const given = options.controller ?? env.SYNOD_CONTROLLER;
  if (given === undefined && !inPod && existsSync(podTokenFile)) {
    const next =
      "set automountServiceAccountToken to true, or set SYNOD_CONTROLLER, SYNOD_CONTROLLER_CA and SYNOD_NAMESPACE";
    throw new SynodError(
      "INVALID",
      `the pod has a token for Synod, but no ServiceAccount files in ${account}: ${next}`,
    );
  }
  const address = given ?? (inPod ? "https://synod-controller.synod-system:5679" : "http://127.0.0.1:5679");
  const found = endpoint("controller", address);
  const { token, tokenFile } =
    (options.token ?? options.tokenFile) === undefined
      ? { token: env.SYNOD_TOKEN, tokenFile: env.SYNOD_TOKEN_FILE }
      : options;
  const settings = { ...found, token, tokenFile, podTokenFile };

  const pem =
    options.controllerCa ?? (env.SYNOD_CONTROLLER_CA && readCa("SYNOD_CONTROLLER_CA", env.SYNOD_CONTROLLER_CA));
  if (pem !== undefined) {
    if (!found.tls) throw invalid("controller", address, "an https:// address, because it has a CA certificate");
    return { ...settings, ca: certificates("the CA of the controller", pem) };
  }
  if (!found.tls) return settings;
  const namespace = /^synod-controller\.([^.]+)(\.svc(\..*)?)?$/.exec(found.host)?.[1];
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env;
  if (namespace && host && port)
    return { ...settings, ca: { host, port: Number(port), directory: account, namespace } };
  const next = "set SYNOD_CONTROLLER_CA to a PEM file, or in a pod use https://synod-controller.NAMESPACE:5679";
  throw new SynodError("INVALID", `no CA certificate for the controller at "${address}": ${next}`);
}

function readCa(variable: string, path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (cause) {
    throw new SynodError("INVALID", `cannot read "${path}" (set by ${variable}): ${messageOf(cause)}`, {
      cause,
    });
  }
}
