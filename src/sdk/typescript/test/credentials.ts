// The directory with a certificate and addresses, and its renewal.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test } from "node:test";
import { inspect, promisify } from "node:util";
import { connect } from "synod-client";
import { resolveSettings } from "#internal/protocol/settings.js";
import { equal, fails, PATIENCE_MS, until } from "./group.js";

type Files = Record<"ca.crt" | "tls.crt" | "tls.key" | "addresses", string>;

/** Replaces the files as the kubelet does. */
function mount(directory: string, files: Files): string {
  const version = mkdtempSync(join(directory, "..version"));
  for (const [name, content] of Object.entries(files)) {
    writeFileSync(join(version, name), content);
    if (!existsSync(join(directory, name))) symlinkSync(`..data/${name}`, join(directory, name));
  }
  symlinkSync(basename(version), join(directory, "..next"));
  renameSync(join(directory, "..next"), join(directory, "..data"));
  return directory;
}

test("credentials", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "synod-"));
  const host = ["127.102", randomInt(256), randomInt(1, 255)].join(".");
  const program = process.env.SYNOD ?? "synod";
  const words = (line: string): string[] => `${line} --config=group.yaml`.split(" ");
  writeFileSync(join(cwd, "group.yaml"), `group: shop/main\nnodes:\n  a: ${host}:4678\n`);
  const issue = async (name: string): Promise<Files> => {
    await promisify(execFile)(program, words(`group certificates --allow=write --client=${name}`), { cwd });
    const read = (file: string): string => readFileSync(join(cwd, "credentials", name, file), "utf8");
    const addresses = `\r\n${host}:4678\r\n`;
    return { "ca.crt": read("ca.crt"), "tls.crt": read("tls.crt"), "tls.key": read("tls.key"), addresses };
  };
  const [shop, other] = [await issue("shop"), await issue("next")];
  const secret = shop["tls.key"].split("\n")[1] ?? "";
  const mounted = (changes: Partial<Files> = {}): string =>
    mount(mkdtempSync(join(cwd, "secret")), { ...shop, ...changes });
  const start = `node --name=a --data-dir=data --tls-dir=nodes/a --wal-segment-bytes=8Mi --listen=${host}`;
  const node = spawn(program, words(`${start} --exit-with-parent`), { cwd });
  const exited = once(node, "exit");
  t.after(async () => {
    node.kill();
    await exited;
    rmSync(cwd, { recursive: true });
  });
  await promisify(execFile)(program, words("group init --timeout=60s"), { cwd });

  await t.test("the variable replaces other variables, and options replace it", () => {
    const env = { SYNOD_CREDENTIALS: mounted(), SYNOD_CONTROLLER: "a:1", SYNOD_TOKEN: "a", SYNOD_CA: "missing" };
    const settings = resolveSettings({}, env, cwd);
    equal([settings.controller, settings.credentials?.addresses], [undefined, [`${host}:4678`]]);
    assert.ok(!inspect(settings, { depth: null, showHidden: true }).includes(secret));
    const listed = resolveSettings({}, { SYNOD_CREDENTIALS: mounted({ addresses: "" }), SYNOD_ADDRESSES: "b" }, cwd);
    equal(listed.addresses[0]?.target, "b:5678");
    equal(resolveSettings({ credentials: mounted() }, { SYNOD_ADDRESSES: "b" }, cwd).addresses, []);
    for (const options of [{ addresses: "a" }, { controller: "a:1" }])
      equal(resolveSettings(options, { SYNOD_CREDENTIALS: "missing" }, cwd).credentials, undefined);
    assert.throws(() => resolveSettings({ credentials: mounted(), token: "a" }, {}, cwd), /set only one/);
  });

  await t.test("an invalid file is named and not quoted", async () => {
    const broken: [keyof Files, string][] = [
      ["tls.key", other["tls.key"]],
      ["tls.key", shop["tls.key"].slice(0, 100)],
      ["tls.crt", shop["tls.key"]],
      ["ca.crt", shop["ca.crt"] + shop["ca.crt"].slice(0, 100)],
      ["ca.crt", shop["ca.crt"].repeat(3000)],
      ["addresses", "\n"],
      ["addresses", `${shop.addresses}host`],
      ["addresses", secret],
    ];
    for (const [name, content] of broken) {
      const connecting = connect({ credentials: mounted({ [name]: content }) });
      const error = await fails("INVALID", connecting, new RegExp(`: (line . of )?${name}`));
      assert.ok(!inspect(error).includes(secret));
    }
  });

  await t.test("broken files keep the last valid ones, also for a renewal thread that starts later", async () => {
    let logged = "";
    const log = (message: string): void => void (logged += `${message}\n`);
    const credentials = mounted();
    await using client = await connect({
      credentials,
      timeoutMs: PATIENCE_MS,
      logger: { debug: log, info: log, warn: log },
    });
    equal(client.group, "shop/main");
    mount(credentials, { ...shop, "tls.crt": other["tls.crt"] });
    await until(() => logged.includes("tls.key is not the key of tls.crt"));
    equal(await client.lock("deploy").run(() => client.counter("hits").increment()), 1n);

    mount(credentials, { ...other, addresses: `${host}:1` });
    await until(() => logged.includes("valid again"));
    await fails("UNAVAILABLE", client.counter("hits").get({ timeoutMs: 2000 }), new RegExp(`${host}:1`));
    mount(credentials, other);
    equal(await client.counter("hits").increment(), 2n);
    equal(logged.match(/invalid credentials/g)?.length, 1);
    assert.ok(!logged.includes(secret));
  });
});
