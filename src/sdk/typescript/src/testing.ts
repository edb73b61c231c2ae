// `synod-client/testing`: a group for tests, without Kubernetes.

import { spawn } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Client, open } from "./client.js";
import { isText } from "./codecs.js";
import { SynodError } from "./errors.js";
import { invalid } from "./protocol/messages.js";
import { checkNames } from "./protocol/options.js";
import { type ConnectOptions, resolveSettings } from "./protocol/settings.js";
import { clearTimeout, setTimeout } from "./protocol/timers.js";

/** Options of `startGroup`. */
export interface GroupOptions {
  /** The program `synod`. Default: the variable `SYNOD`, or the one on the `PATH`. */
  program?: string;
  /** Default: 3. */
  partitions?: number;
  /** Default: 1. */
  replicas?: number;
  /** YAML texts with PartitionGroups and Primitives, instead of `partitions` and `replicas`. Clients use the first group. */
  manifests?: readonly string[];
  /** Time limit of the start. Default: 60,000. */
  timeoutMs?: number;
}

/** A running group with a temporary data directory. */
export interface TestGroup extends AsyncDisposable {
  /** `host:port` of the controller. */
  readonly controller: string;
  /** `host:port` of each node. */
  readonly addresses: readonly string[];
  /** The variables with which `connect()` and `createClient()` find the group. */
  readonly env: Readonly<Record<string, string>>;
  /** Returns a new client, whatever the environment variables are. Give each test its own `application`. */
  connect(options?: ConnectOptions): Promise<Client>;
  /** Closes the clients, stops the group and removes its data. */
  stop(): Promise<void>;
}

const OUTPUT_MAX = 16 << 10;
const STOP_MS = 10_000;
const SUMMARY = /^ +group +(\S+)\/(\S+):[^]*?^ +nodes +(.+)\n[^]*?^ +controller +(\S+)\n/m;

function manifestsOf({ manifests = [], partitions, replicas }: GroupOptions): readonly string[] {
  if (!(manifests instanceof Array) || !manifests.every(isText))
    throw invalid("manifests", manifests, "an array of YAML texts");
  if (manifests.length === 0) {
    const spec = { partitions: partitions ?? 3, replicas: replicas ?? 1 };
    return [
      JSON.stringify({ apiVersion: "synod.dev/v1alpha1", kind: "PartitionGroup", metadata: { name: "test" }, spec }),
    ];
  }
  if ((partitions ?? replicas) === undefined) return manifests;
  throw new SynodError("INVALID", "manifests replace partitions and replicas: set those in the PartitionGroup");
}

/** Starts `synod dev` on free ports, and returns when the group is ready. It ends with this process at the latest. */
export async function startGroup(options: GroupOptions = {}): Promise<TestGroup> {
  checkNames(options, { program: true, partitions: true, replicas: true, manifests: true, timeoutMs: true });
  const { program = process.env.SYNOD ?? "synod", timeoutMs = 60_000 } = options;
  const manifests = manifestsOf(options);
  const directory = await mkdtemp(join(tmpdir(), "synod-"));
  const manifest = join(directory, "group.yaml");
  await writeFile(manifest, manifests.join("\n---\n"));
  const dataDir = join(directory, "data");
  const child = spawn(program, ["dev", "--ports", "auto", "--until-stdin-closes", "--data-dir", dataDir, manifest]);
  const ended = new Promise((resolve) => child.on("close", resolve));
  const interrupt = (): boolean => child.kill("SIGINT");
  process.on("exit", interrupt);

  const clients: Client[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all(clients.map((client) => client.close()));
    process.off("exit", interrupt);
    if (child.pid !== undefined) interrupt();
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS);
    await ended;
    clearTimeout(timer);
    await rm(directory, { recursive: true, force: true });
  };

  let timer: NodeJS.Timeout | undefined;
  try {
    const [, namespace = "", name = "", nodes = "", controller = ""] = await new Promise<string[]>(
      (resolve, reject) => {
        let output = "";
        const read = (text: string): void => {
          output = (output + text).slice(-OUTPUT_MAX);
          const summary = SUMMARY.exec(output);
          if (summary) resolve(summary);
        };
        child.stdout.setEncoding("utf8").on("data", read);
        child.stderr.setEncoding("utf8").on("data", read);
        child.on("error", (cause) => {
          const message = `cannot run "${program}": ${cause.message}: put synod on the PATH, or set SYNOD to the program`;
          reject(new SynodError("INVALID", message, { cause }));
        });
        void ended.then(() => reject(new SynodError("INVALID", `synod dev has stopped: ${output.trim()}`)));
        timer = setTimeout(
          () => reject(new SynodError("TIMEOUT", `synod dev is not ready after ${timeoutMs} ms: ${output.trim()}`)),
          timeoutMs,
        );
      },
    );
    const env = { SYNOD_CONTROLLER: `http://${controller}`, SYNOD_NAMESPACE: namespace, SYNOD_GROUP: name };
    const connect = async (options: ConnectOptions = {}): Promise<Client> => {
      const client = await open(resolveSettings(options, env, directory), options);
      clients.push(client);
      return client;
    };
    return { controller, addresses: nodes.match(/[\d.]+:\d+/g) ?? [], env, connect, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}
