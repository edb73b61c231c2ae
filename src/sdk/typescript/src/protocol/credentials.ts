// The directory with the certificate of a client, whose files are renewed while it runs.
// No error quotes a file, because any of them might have the key by mistake.

import { createHash, createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { messageOf, SynodError } from "../errors.js";
import type { Logger } from "./logging.js";

/** The time between two checks for renewed files. Mounted volumes have no reliable notifications. */
export const RELOAD_MS = 2000;
const FILE_BYTES_MAX = 1 << 20;
const READS_MAX = 4;

/** The files that no setting replaces, besides the certificate and its key. */
export type OptionalFile = "ca.crt" | "addresses";
type Files = Partial<Record<OptionalFile | "tls.crt" | "tls.key", string>>;

/** A valid content of a directory. The renewal thread gets a copy, so it starts even while the files are broken. */
export interface Credentials {
  directory: string;
  optional: OptionalFile[];
  digest: string;
  certificate: string;
  /** No debug print shows its content. */
  key: KeyObject;
  ca?: string;
  addresses?: string[];
}

export function openCredentials(directory: string, optional: OptionalFile[]): Credentials {
  try {
    return load(resolve(directory), optional);
  } catch (cause) {
    throw new SynodError("INVALID", `invalid credentials in "${directory}": ${messageOf(cause)}`, { cause });
  }
}

/** Keeps the last valid content of a directory. */
export class CredentialDirectory {
  #problem: string | undefined;

  constructor(
    public current: Credentials,
    private readonly log: Logger,
  ) {}

  /** Returns the same object until the files are renewed. Logs each problem once. */
  reload(): Credentials {
    const [before, reported] = [this.current, this.#problem];
    const what = `credentials in "${before.directory}"`;
    try {
      this.current = load(before.directory, before.optional, before);
      this.#problem = undefined;
      if (reported !== undefined) this.log.info(`the ${what} are valid again`);
      else if (this.current !== before) this.log.debug(`reloaded the ${what}`);
    } catch (error) {
      this.#problem = messageOf(error);
      if (this.#problem !== reported) this.log.warn(`invalid ${what}, keeping the previous ones: ${this.#problem}`);
    }
    return this.current;
  }
}

function load(directory: string, optional: OptionalFile[], known?: Credentials): Credentials {
  let files: Files = {};
  let digest = known?.digest ?? "";
  // Kubernetes can swap the directory between two files, so a change counts when a second read has confirmed it.
  for (let previous, reads = 0; digest !== previous && reads < READS_MAX; reads++) {
    files = Object.fromEntries(["tls.key", "tls.crt", ...optional].map((name) => [name, read(directory, name)]));
    [previous, digest] = [digest, createHash("sha256").update(Object.values(files).join("\0")).digest("hex")];
  }
  if (digest === known?.digest) return known;
  const { "ca.crt": ca, "tls.crt": certificate = "", "tls.key": key = "", addresses } = files;
  if (ca !== undefined) firstCertificate("ca.crt", ca);
  return {
    directory,
    optional,
    digest,
    certificate,
    key: keyOf(firstCertificate("tls.crt", certificate), key),
    ca,
    addresses: addresses === undefined ? undefined : lines(addresses),
  };
}

function read(directory: string, name: string): string {
  const path = join(directory, name);
  try {
    // Opening a pipe would block.
    const status = statSync(path);
    if (status.isFile() && status.size <= FILE_BYTES_MAX) return readFileSync(path, "utf8");
  } catch (cause) {
    throw new Error(`cannot read ${name}: ${messageOf(cause)}`, { cause });
  }
  throw new Error(`${name} is not a regular file of at most 1 MiB`);
}

/** Checks the other certificates, too: a bundle can end within its second one. */
function firstCertificate(name: string, pem: string): X509Certificate {
  try {
    const blocks = pem.split(/(?=-----BEGIN)/).filter((block) => /^-----BEGIN(?![A-Z ]+KEY-----)/.test(block));
    const [first] = blocks.map((block) => new X509Certificate(block));
    if (first) return first;
  } catch {
    // The next line reports it.
  }
  throw new Error(`${name} is incomplete or invalid: provide PEM-encoded certificates`);
}

function keyOf(certificate: X509Certificate, pem: string): KeyObject {
  if (/(BEGIN |4,)ENCRYPTED/.test(pem)) throw new Error("tls.key has a passphrase: remove it with `openssl pkey`");
  try {
    const key = createPrivateKey(pem);
    if (certificate.checkPrivateKey(key)) return key;
  } catch {
    // The next line reports it.
  }
  throw new Error("tls.key is not the key of tls.crt: provide both from the same renewal, in PEM");
}

function lines(content: string): string[] {
  const all = content.split("\n").map((line) => line.trim());
  for (const [index, line] of all.entries()) {
    const port = Number(/^(?:[\w.-]+|\[[\da-f:.]+\]):(\d{1,5})$/i.exec(line)?.[1]);
    if (line && !(port >= 1 && port <= 65_535))
      throw new Error(`line ${index + 1} of addresses is invalid: use one HOST:PORT in each line`);
  }
  const addresses = all.filter(Boolean);
  if (addresses.length === 0) throw new Error("addresses is empty: use one HOST:PORT in each line");
  return addresses;
}
