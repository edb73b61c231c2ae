// A group on plain machines, which requires a client certificate.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { connect } from "synod-client";
import { PATIENCE_MS } from "./group.js";

test("tlsDir connects to a group on plain machines", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "synod-"));
  const host = ["127.102", randomInt(256), randomInt(1, 255)].join(".");
  const program = process.env.SYNOD ?? "synod";
  const words = (line: string): string[] => `${line} --config=group.yaml`.split(" ");
  writeFileSync(join(cwd, "group.yaml"), `group: main\nnodes:\n  a: ${host}:4678\n`);
  await promisify(execFile)(program, words("group certificates --allow=write --client=shop"), { cwd });
  const start = `node --name=a --data-dir=data --tls-dir=nodes/a --wal-segment-bytes=8Mi --listen=${host}`;
  const node = spawn(program, words(`${start} --exit-with-parent`), { cwd });
  const exited = once(node, "exit");
  t.after(async () => {
    node.kill();
    await exited;
    rmSync(cwd, { recursive: true });
  });
  await promisify(execFile)(program, words("group init --timeout=60s"), { cwd });

  await assert.rejects(connect(`${host}:4678`, { tlsDir: cwd }), { code: "INVALID" });
  const client = await connect(`${host}:4678`, { tlsDir: join(cwd, "credentials/shop"), timeoutMs: PATIENCE_MS });
  assert.equal(await client.lock("deploy").run(() => client.counter("hits").increment()), 1n);
  await client.close();
});
