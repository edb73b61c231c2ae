// Runs `synod dev` and its client commands for the tests.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const SYNOD = process.env["SYNOD"] ?? "synod";

/** @typedef {import("node:child_process").ChildProcess} ChildProcess */

/**
 * @param {ChildProcess} child
 * @returns {Promise<void>}
 */
export async function stop(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill();
  await once(child, "exit");
}

export class Dev {
  directory = "";
  /** The URL of the console. */
  url = "";
  #controller = "";
  /** @type {ChildProcess[]} */
  #children = [];

  /**
   * Returns when the groups are ready.
   * @param {(directory: string) => Record<string, object>} groups The spec of each group.
   * @returns {Promise<void>}
   */
  async start(groups) {
    this.directory = await mkdtemp(join(tmpdir(), "synod-console-"));
    const manifests = Object.entries(groups(this.directory)).map(([name, spec]) =>
      JSON.stringify({ apiVersion: "synod.dev/v1alpha1", kind: "PartitionGroup", metadata: { name }, spec }),
    );
    await writeFile(join(this.directory, "groups.yaml"), manifests.join("\n---\n"));
    const child = spawn(SYNOD, ["dev", "--ports=auto", "--data-dir=data", "groups.yaml"], {
      cwd: this.directory,
    });
    this.#children.push(child);
    let warnings = "";
    child.stderr.on("data", (text) => (warnings += String(text)));
    let output = "";
    await new Promise((resolve, reject) => {
      child.on("error", reject).on("exit", () => reject(new Error(`synod dev has ended: ${warnings}`)));
      child.stdout.on("data", (text) => {
        output += String(text);
        if (output.includes("Press Ctrl-C")) resolve(undefined);
      });
    });
    this.url = /^ {2}console +(\S+)$/m.exec(output)?.[1] ?? "";
    this.#controller = /^ {2}controller +(\S+)$/m.exec(output)?.[1] ?? "";
  }

  /** @returns {{cwd: string, env: NodeJS.ProcessEnv}} */
  get #options() {
    const env = { PATH: process.env["PATH"], SYNOD_CONTROLLER: this.#controller, SYNOD_GROUP: "sample" };
    return { cwd: this.directory, env };
  }

  /**
   * Runs a command for the group "sample".
   * @param {string} line Words with spaces between them.
   * @param {string[]} more
   * @returns {Promise<string>}
   */
  async run(line, ...more) {
    return (await promisify(execFile)(SYNOD, [...line.split(" "), ...more], this.#options)).stdout;
  }

  /**
   * Starts a command that runs until it is stopped.
   * @param {string} line
   * @returns {ChildProcess}
   */
  background(line) {
    const child = spawn(SYNOD, line.split(" "), { ...this.#options, stdio: "ignore" });
    this.#children.push(child);
    return child;
  }

  /**
   * @param {string} kind
   * @param {string} name
   * @param {Record<string, string>[]} entries
   * @returns {Promise<void>}
   */
  async import(kind, name, entries) {
    await writeFile(join(this.directory, "entries.jsonl"), entries.map((it) => `${JSON.stringify(it)}\n`).join(""));
    await this.run(`${kind} import ${name} entries.jsonl`);
  }

  /**
   * @param {string} node Of the group "sample".
   * @param {NodeJS.Signals} signal
   * @returns {Promise<void>}
   */
  async signal(node, signal) {
    process.kill(Number(await readFile(join(this.directory, `data/default/sample/${node}.pid`), "utf8")), signal);
  }

  /** @returns {Promise<void>} */
  async stop() {
    for (const child of this.#children.toReversed()) await stop(child);
    await rm(this.directory, { recursive: true, force: true });
  }
}
