// `synod-client/testing`: a group for tests, without Kubernetes.

import { spawn } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Client, open } from "./client.js";
import { SynodError } from "./errors.js";
import { checkNames } from "./protocol/options.js";
import { type ConnectOptions, resolveSettings } from "./protocol/settings.js";

/** Options of `startGroup`. */
export interface GroupOptions {
  /** The program `synod`. Default: the variable `SYNOD`, or the one on the `PATH`. */
  program?: string;
  /** Default: 3. */
  partitions?: number;
  /** Default: 1. */
  replicas?: number;
  /** Time limit of the start. Default: 60,000. */
  timeoutMs?: number;
}

/** A running group with a temporary data directory. */
export interface TestGroup extends AsyncDisposable {
  /** `host:port` of the controller. */
  readonly controller: string;
  /** `host:port` of each node. */
  readonly addresses: readonly string[];
  /** The variables with which `connect()` in another process finds the group. */
  readonly env: Readonly<Record<string, string>>;
  /** Returns a new client, whatever the environment variables are. Give each test its own `application`. */
  connect(options?: ConnectOptions): Promise<Client>;
  /** Closes the clients, stops the group and removes its data. */
  stop(): Promise<void>;
}

const OUTPUT_MAX = 16 << 10;
const STOP_MS = 10_000;

/** Starts `synod dev` on free ports, and returns when the group is ready. */
export async function startGroup(options: GroupOptions = {}): Promise<TestGroup> {
  checkNames(options, { program: true, partitions: true, replicas: true, timeoutMs: true });
  const { program = process.env.SYNOD ?? "synod", partitions = 3, replicas = 1, timeoutMs = 60_000 } = options;
  const directory = await mkdtemp(join(tmpdir(), "synod-"));
  const manifest = join(directory, "group.json");
  await writeFile(
    manifest,
    JSON.stringify({
      apiVersion: "synod.dev/v1alpha1",
      kind: "PartitionGroup",
      metadata: { name: "test" },
      spec: { partitions, replicas },
    }),
  );
  const child = spawn(program, ["dev", "--ports", "auto", "--data-dir", join(directory, "data"), manifest], {
    stdio: ["ignore", "pipe", "pipe"],
  });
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
    const { nodes, controller } = await new Promise<{ nodes: string; controller: string }>((resolve, reject) => {
      let output = "";
      const read = (text: string): void => {
        output = (output + text).slice(-OUTPUT_MAX);
        const [, nodes, controller] = /^ +nodes +(.+)\n[^]*?^ +controller +(\S+)\n/m.exec(output) ?? [];
        if (nodes && controller) resolve({ nodes, controller });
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
    });
    const env = { SYNOD_CONTROLLER: `http://${controller}`, SYNOD_NAMESPACE: "default", SYNOD_GROUP: "test" };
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
