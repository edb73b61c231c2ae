// The earlier tests have sent every method of the services, except those that omitted.txt lists.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { Batch } from "#internal/protocol/batch.js";
import { Connection } from "#internal/protocol/connection.js";
import { some } from "./group.js";

const sent = new Set<string>();
const { start } = Connection.prototype as unknown as { start: (this: Connection, ...all: unknown[]) => never };
const { send } = Batch.prototype as unknown as { send: (this: Batch, ...all: unknown[]) => never };
Connection.prototype.start = function (method, ...rest) {
  sent.add(`${method.parent.name}/${method.name}`);
  return start.call(this, method, ...rest);
};
Batch.prototype.send = function (request, ...rest) {
  sent.add(some(request.method).replace(/.*\./, ""));
  return send.call(this, request, ...rest);
};

test("the client has every method that omitted.txt does not list", () => {
  const sdks = new URL("../../../", import.meta.url);
  const protos = new URL("../proto/proto/synod/", sdks);
  const read = (path: string, base: URL): string => readFileSync(new URL(path, base), "utf8");
  const omitted: string[] = read("omitted.txt", sdks).match(/^[\w*]+\/\w+/gm) ?? [];
  const kinds = read("types/v1/types.proto", protos).match(/(?<=KIND_)\w+(?= = [1-9])/g) ?? [];
  const services = ["GROUP", ...kinds].map((kind) => kind.replaceAll("_", ""));
  const found = readdirSync(protos, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".proto"))
    .flatMap((path) => [...read(path, protos).matchAll(/^service (\w+) \{([^]*?)^\}/gm)])
    .filter(([, service]) => services.includes(some(service).toUpperCase()));
  assert.equal(found.length, services.length);
  const missing = found.flatMap(([, service = "", body = ""]) =>
    (body.match(/(?<=^ +rpc )\w+/gm) ?? [])
      .filter((name) => service === "Group" || !omitted.includes(`*/${name}`))
      .map((name) => `${service}/${name}`)
      .filter((method) => !omitted.includes(method) && !sent.has(method)),
  );
  assert.deepEqual(missing, []);
});
