// The settings of a client, from its options, the environment and the pod.

import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf, SynodError } from "../errors.js";
import { bounded, invalid } from "./messages.js";

/** Options of `connect`. An option overrides its environment variable. */
export interface ConnectOptions {
  /**
   * `host:port` of one node or several. The client then asks a controller for the CA and for grants only if
   * `controller`, `token` or `tokenFile` is set. Default: the nodes that the controller names.
   */
  addresses?: string | readonly string[];
  /** `https://host:port` or `http://host:port`. Default: `SYNOD_CONTROLLER`, the operator in a pod, or `synod dev`. */
  controller?: string;
  /** CA certificates of the controller, in PEM. Default: the file `SYNOD_CONTROLLER_CA`, or those of the operator. */
  controllerCa?: string;
  /** CA certificates of the nodes, in PEM. Default: those that the controller provides. */
  ca?: string;
  /** A directory with `ca.crt`, `tls.crt` and `tls.key`, for the nodes of a group on plain machines. */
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
  /** Time limit of an operation, with its retries. Default: 10,000. */
  timeoutMs?: number;
  /** Aborts `connect`. It has no effect on the client afterward. */
  signal?: AbortSignal;
}

export interface Endpoint {
  /** `host:port` to connect to. */
  target: string;
  /** The name that the certificate must have. */
  host: string;
  tls: boolean;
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
  controller?: ControllerSettings;
  ca?: string;
  tlsDir?: string;
  namespace?: string;
  group: string;
  application: string;
  timeoutMs: number;
}

const OPTIONS =
  "addresses controller controllerCa ca tlsDir token tokenFile namespace group application timeoutMs signal".split(" ");

export function endpoint(name: string, address: string): Endpoint {
  const [, scheme, host, port] = /^(?:(https?):\/\/)?([\w.-]+|\[[\da-f:.]+\]):(\d{1,5})\/?$/i.exec(address) ?? [];
  if (!host || !port || Number(port) < 1 || Number(port) > 65_535)
    throw invalid(name, address, "host:port, optionally after https://");
  return { target: `${host}:${port}`, host: host.replace(/^\[|\]$/g, ""), tls: scheme?.toLowerCase() === "https" };
}

export function certificates(name: string, pem: string): string {
  try {
    new X509Certificate(pem);
    return pem;
  } catch (cause) {
    throw new SynodError("INVALID", `${name} has no valid certificate: provide PEM-encoded certificates`, { cause });
  }
}

/** `secrets` is the directory below which Kubernetes mounts tokens. */
export function resolveSettings(options: ConnectOptions, env = process.env, secrets = "/var/run/secrets"): Settings {
  const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name));
  if (unknown) throw new SynodError("INVALID", `unknown option "${unknown}": use ${OPTIONS.join(", ")}`);
  const variables = Object.fromEntries(Object.entries(env).filter(([, value]) => value));
  const addresses = [options.addresses ?? []].flat().map((address) => endpoint("address", address));
  if (options.addresses !== undefined && addresses.length === 0)
    throw invalid("addresses", [], "at least one host:port");
  const direct = addresses.length > 0 && (options.controller ?? options.token ?? options.tokenFile) === undefined;
  const account = join(secrets, "kubernetes.io/serviceaccount");
  const namespaceFile = join(account, "namespace");
  const pod = existsSync(namespaceFile) ? readFileSync(namespaceFile, "utf8").trim() : undefined;
  const podTokenFile = join(secrets, "synod.dev/token");
  const { tlsDir } = options;
  identity(tlsDir);
  const ca = options.ca ?? (tlsDir === undefined ? undefined : readTlsFile(tlsDir, "ca.crt").toString());
  return {
    addresses,
    controller: direct
      ? undefined
      : controller(options, variables, { account, podTokenFile, inPod: pod !== undefined }),
    ca: ca === undefined ? undefined : certificates("ca", ca),
    tlsDir,
    namespace: options.namespace ?? variables.SYNOD_NAMESPACE ?? pod,
    group: options.group ?? variables.SYNOD_GROUP ?? "",
    application: options.application ?? variables.SYNOD_APPLICATION ?? "default",
    timeoutMs: bounded("timeoutMs", options.timeoutMs ?? 10_000, 1),
  };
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

  const pem = options.controllerCa ?? (env.SYNOD_CONTROLLER_CA && readCa(env.SYNOD_CONTROLLER_CA));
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

export interface Identity {
  key: Buffer;
  certificate: Buffer;
}

/** The certificate of the client for a new connection, if there is a directory. */
export function identity(tlsDir: string | undefined): Identity | undefined {
  if (tlsDir === undefined) return undefined;
  return { key: readTlsFile(tlsDir, "tls.key"), certificate: readTlsFile(tlsDir, "tls.crt") };
}

function readTlsFile(directory: string, name: string): Buffer {
  try {
    return readFileSync(join(directory, name));
  } catch (cause) {
    throw new SynodError("INVALID", `cannot read ${name} in tlsDir: ${messageOf(cause)}`, { cause });
  }
}

function readCa(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (cause) {
    throw new SynodError("INVALID", `cannot read "${path}" (set by SYNOD_CONTROLLER_CA): ${messageOf(cause)}`, {
      cause,
    });
  }
}
