// The group of the tests, and their assertions.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { after, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  type Client,
  type ConnectOptions,
  type ErrorCode,
  isSynodError,
  type Queue,
  type SynodError,
} from "synod-client";
import { startGroup } from "synod-client/testing";

/** Generous, for a busy machine. */
export const PATIENCE_MS = 60_000;

export const group = await startGroup();
after(() => group.stop());

/** A logger that keeps its messages, each after its level. */
export class Log {
  readonly #lines: string[] = [];
  readonly debug = (message: string): void => void this.#lines.push(`debug ${message}`);
  readonly info = (message: string): void => void this.#lines.push(`info ${message}`);
  readonly warn = (message: string): void => void this.#lines.push(`warn ${message}`);

  has(pattern: RegExp): boolean {
    return this.#lines.some((line) => pattern.test(line));
  }
}

export async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, "abort");
}

export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

export type Connect = (options?: ConnectOptions) => Promise<Client>;

/** A test with an application of its own. `connect` returns further clients of it. */
export function scenario(
  name: string,
  body: (client: Client, connect: Connect, context: TestContext) => Promise<void>,
): void {
  test(name, { timeout: 2 * PATIENCE_MS }, async (context) => {
    const application = randomUUID();
    const clients: Client[] = [];
    const connect: Connect = async (options) => {
      const client = await group.connect({ application, timeoutMs: PATIENCE_MS, logger: new Log(), ...options });
      clients.push(client);
      return client;
    };
    try {
      await body(await connect(), connect, context);
    } finally {
      await Promise.all(clients.map((client) => client.close()));
    }
  });
}

export async function fails(code: ErrorCode, promise: Promise<unknown>, message = /./): Promise<SynodError> {
  const error = await promise.then(
    () => assert.fail(`no error ${code}`),
    (error: unknown) => error,
  );
  if (!isSynodError(error, code)) throw error;
  assert.match(error.message, message);
  return error;
}

/** Expects `UNAVAILABLE` at the time limit. That starts short, and grows while the machine is too slow to find the cause. */
export async function unavailable(
  attempt: (timeoutMs: number) => Promise<unknown>,
  message: RegExp,
): Promise<SynodError> {
  for (let timeoutMs = 300; ; timeoutMs *= 2) {
    try {
      return await fails("UNAVAILABLE", attempt(timeoutMs), message);
    } catch (error) {
      if (!isSynodError(error, "TIMEOUT") || timeoutMs > PATIENCE_MS) throw error;
    }
  }
}

/** Returns the first items, and ends the iteration. */
export async function take<T>(items: AsyncIterable<T>, count = Infinity): Promise<T[]> {
  const taken = [];
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `never true: ${condition.toString()}`);
    await setTimeout(20);
  }
}

export function equal(actual: unknown, expected: unknown): void {
  assert.deepEqual(actual, expected);
}

export function some<T>(value: T | undefined): T {
  assert.notEqual(value, undefined);
  return value as T;
}

export function pluck<T, K extends keyof T>(items: T[], key: K): T[K][] {
  return items.map((item) => item[key]);
}

/** The numbers of jobs and of waiting requests, except those that are 0. */
export async function counts<T>(queue: Queue<T>): Promise<Record<string, number>> {
  const { ready, delayed, running, retrying, dead, waiting } = await queue.status();
  const all = Object.entries({ ready, delayed, running, retrying, dead, waiting });
  return Object.fromEntries(all.filter(([, number]) => number > 0));
}
