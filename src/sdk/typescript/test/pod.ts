// A client in a pod. The API server, the controller and the TLS port of the node are servers on loopback.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import type { Client, ConnectOptions } from "synod-client";
import { open, openLater } from "#internal/client.js";
import {
  Controller,
  GetGrantRequestSchema,
  GetGrantResponseSchema,
  GroupSchema,
} from "#internal/gen/synod/controller/v1/controller_pb.js";
import { resolveSettings } from "#internal/protocol/settings.js";
import { fails, group, Log, PATIENCE_MS, pluck, some, take, unavailable, until } from "./group.js";
import { Proxy } from "./proxy.js";

const ACCOUNT = "kubernetes.io/serviceaccount";
const TOKEN = "synod.dev/token";

class Pod {
  readonly secrets = mkdtempSync(join(tmpdir(), "synod-pod-"));
  readonly env: Record<string, string> = {};
  readonly identity = this.certificate("DNS:synod-controller.synod-system");
  /** The CA certificates that the ConfigMap has at its next reads. The last one stays. */
  published = [this.identity.cert];
  apiStatus = 200;
  readonly apiRequests: string[] = [];
  readonly tokens: string[] = [];
  readonly grants: string[] = [];
  grantMs = 3_600_000;
  /** The answer of the controller to a good token, instead of the group. */
  rejection: grpc.status | undefined;
  node = new Proxy();
  /** What the controller reports instead of the node and its CA. */
  reported: { endpoint?: string; caPem?: string } = {};
  readonly log = new Log();
  #port = 0;

  constructor(private readonly context: TestContext) {
    context.after(() => rmSync(this.secrets, { recursive: true }));
  }

  write(path: string, content: string): void {
    mkdirSync(dirname(join(this.secrets, path)), { recursive: true });
    writeFileSync(join(this.secrets, path), content);
  }

  /** A certificate that is its own CA. */
  certificate(name: string): { key: string; cert: string } {
    const key = join(this.secrets, "key.pem");
    const command = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=${name}`;
    const cert = execFileSync("openssl", [...command.split(" "), "-keyout", key], { encoding: "utf8", stdio: "pipe" });
    return { key: readFileSync(key, "utf8"), cert };
  }

  async start(nodeName = "IP:127.0.0.1"): Promise<this> {
    const api = this.certificate("IP:127.0.0.1");
    this.write(`${ACCOUNT}/namespace`, "default\n");
    this.write(`${ACCOUNT}/token`, "for-api-server");
    this.write(`${ACCOUNT}/ca.crt`, api.cert);
    this.write(TOKEN, "good-1\n");
    const server = createServer(api, ({ url, headers }, response) => {
      this.apiRequests.push(`${String(url)} ${String(headers.authorization)}`);
      const ca = this.published.length > 1 ? this.published.shift() : this.published[0];
      response.writeHead(this.apiStatus).end(JSON.stringify({ data: { "ca.crt": ca } }));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    this.context.after(() => server.close());
    this.env.KUBERNETES_SERVICE_HOST = "127.0.0.1";
    this.env.KUBERNETES_SERVICE_PORT = String((server.address() as AddressInfo).port);

    const tls = this.certificate(nodeName);
    this.node = await Proxy.start(this.context, tls);
    this.node.admit = (headers) =>
      !headers.authorization && this.grants.includes(atob(String(headers["synod-grant-bin"] ?? "")));
    await this.#startController(tls.cert);
    return this;
  }

  /** Connects with the defaults of a pod. Only the name of the controller's Service is resolved here. */
  async connect(options: ConnectOptions = {}, isLazy = false): Promise<Client> {
    const settings = resolveSettings(
      { application: this.context.name, timeoutMs: PATIENCE_MS, ...options },
      this.env,
      this.secrets,
    );
    assert.equal(settings.controller?.target, "synod-controller.synod-system:5679");
    settings.controller.target = `127.0.0.1:${this.#port}`;
    return isLazy ? openLater(() => settings, { logger: this.log }) : open(settings, { logger: this.log });
  }

  async #startController(caPem: string): Promise<void> {
    const server = new grpc.Server();
    const serve = (method: string, respond: (request: Buffer) => Uint8Array): void => {
      const handler: grpc.handleUnaryCall<Buffer, Uint8Array> = ({ metadata, request }, done) => {
        const token = String(metadata.get("authorization")[0]);
        this.tokens.push(token);
        if (this.rejection) done({ code: this.rejection, details: "no such group" });
        else if (token.startsWith("Bearer good")) done(null, respond(request));
        else done({ code: grpc.status.UNAUTHENTICATED, details: "invalid token" });
      };
      server.register(
        `/${Controller.typeName}/${method}`,
        handler,
        (bytes) => Buffer.from(bytes),
        (bytes) => bytes,
        "unary",
      );
    };
    const partitions = () => [{ members: [{ endpoint: this.reported.endpoint ?? this.node.address }] }];
    serve("GetGroup", () =>
      toBinary(
        GroupSchema,
        create(GroupSchema, {
          namespace: "default",
          name: "test",
          caPem: this.reported.caPem ?? caPem,
          requiresGrant: true,
          partitions: partitions(),
        }),
      ),
    );
    serve("GetGrant", (request) => {
      const { namespace, name, applications } = fromBinary(GetGrantRequestSchema, request);
      assert.deepEqual([namespace, name, applications], ["default", "test", [this.context.name]]);
      const grant = `grant-${this.tokens.length}`;
      this.grants.push(grant);
      return toBinary(
        GetGrantResponseSchema,
        create(GetGrantResponseSchema, { grant: Buffer.from(grant), lifetimeMs: BigInt(this.grantMs) }),
      );
    });
    const pair = { private_key: Buffer.from(this.identity.key), cert_chain: Buffer.from(this.identity.cert) };
    this.#port = await promisify(server.bindAsync.bind(server))(
      "127.0.0.1:0",
      grpc.ServerCredentials.createSsl(null, [pair]),
    );
    this.context.after(() => server.forceShutdown());
  }
}

test("pod: connects without settings, and sends each token only to its server", async (context) => {
  const pod = await new Pod(context).start();
  await using client = await pod.connect();
  assert.equal(await client.counter("hits").increment(), 1n);
  assert.deepEqual(pod.apiRequests, [
    "/api/v1/namespaces/synod-system/configmaps/synod-controller-ca Bearer for-api-server",
  ]);
  const held = await client.lock("deploy").acquire({ leaseMs: 6000 });
  const expiry = held.expiresAt.getTime();
  await until(() => held.expiresAt.getTime() > expiry + 1000 && held.held);
  assert.deepEqual(new Set(pod.tokens), new Set(["Bearer good-1"]));
});

test("pod: addresses get the CA and a grant", async (context) => {
  const pod = await new Pod(context).start();
  await using client = await pod.connect({ addresses: pod.node.address });
  const held = await client.lock("deploy").acquire({ leaseMs: 3000 });
  const expiry = held.expiresAt.getTime();
  await until(() => held.expiresAt.getTime() > expiry + 500 && held.held);
  assert.equal(await client.counter("hits").increment(), 1n);
});

test("pod: addresses never fall back to plain text", async (context) => {
  const pod = await new Pod(context).start();
  await unavailable((timeoutMs) => pod.connect({ addresses: group.addresses, timeoutMs }), /node/);
  pod.rejection = grpc.status.NOT_FOUND;
  await fails("NOT_FOUND", pod.connect({ addresses: group.addresses }), /start its address with http:/);
  pod.rejection = grpc.status.PERMISSION_DENIED;
  await fails("FORBIDDEN", pod.connect({ addresses: group.addresses, group: "test" }), /start its address/);
});

test("pod: an address with http:// needs no controller, and takes no CA", async (context) => {
  const pod = await new Pod(context).start();
  const addresses = group.addresses.map((address) => `http://${address}`);
  const options = { addresses, application: context.name, timeoutMs: PATIENCE_MS };
  const env = { ...pod.env, SYNOD_CA: "missing", SYNOD_TLS_DIR: "missing" };
  await using client = await open(resolveSettings(options, env, pod.secrets), {});
  assert.deepEqual([await client.counter("hits").increment(), pod.tokens], [1n, []]);
  assert.throws(() => resolveSettings({ addresses, ca: pod.identity.cert }, pod.env, pod.secrets), /use https:/);
});

/** The address of a server that closes each connection. */
async function deadEnd(context: TestContext, onConnection?: () => void): Promise<string> {
  const server = createTcpServer((socket) => {
    socket.destroy();
    onConnection?.();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** The controller is set, and names a node that the client cannot reach. */
async function outside(context: TestContext): Promise<Pod> {
  const pod = await new Pod(context).start();
  pod.env.SYNOD_CONTROLLER = "https://synod-controller.synod-system:5679";
  pod.reported.endpoint = await deadEnd(context);
  return pod;
}

test("outside: calls and renewals use the addresses in the variable", async (context) => {
  const pod = await outside(context);
  pod.env.SYNOD_ADDRESSES = pod.node.address;
  await using client = await pod.connect();
  const held = await client.lock("deploy").acquire({ leaseMs: 6000 });
  const expiry = held.expiresAt.getTime();
  await until(() => held.expiresAt.getTime() > expiry + 1000 && held.held);
});

test("outside: a lazy client and its renewals use the addresses in the variable", async (context) => {
  const pod = await outside(context);
  pod.env.SYNOD_ADDRESSES = pod.node.address;
  await using client = await pod.connect({}, true);
  const held = await client.lock("deploy").acquire({ leaseMs: 3000 });
  const expiry = held.expiresAt.getTime();
  await until(() => held.expiresAt.getTime() > expiry + 500 && held.held);
});

test("outside: a variable for another group does not fail a client with slow nodes", async (context) => {
  const pod = await outside(context);
  pod.env.SYNOD_ADDRESSES = await deadEnd(context, () => (pod.reported = {}));
  pod.env.SYNOD_TLS_DIR = "missing";
  await using client = await pod.connect();
  assert.equal(await client.counter("hits").increment(), 1n);
});

test("outside: the variable never replaces the nodes of a group without TLS", async (context) => {
  const pod = await outside(context);
  pod.reported.caPem = "";
  pod.env.SYNOD_ADDRESSES = group.addresses.join();
  await until(async () => {
    await assert.rejects(pod.connect({ timeoutMs: 1000 }), { code: /UNAVAILABLE|TIMEOUT/ });
    return pod.log.has(/SYNOD_ADDRESSES.*does not use TLS/);
  });
});

test("pod: a rejected grant is renewed with the current token, and streams continue", async (context) => {
  const pod = await new Pod(context).start();
  await using client = await pod.connect();
  const events = take(await client.counter("hits").watch(), 2);
  await client.counter("hits").increment();
  pod.write(TOKEN, "good-2");
  pod.grants.length = 0;
  pod.node.cut();
  await client.counter("hits").increment();
  assert.deepEqual([pluck(await events, "value"), pod.tokens.at(-1)], [[1n, 2n], "Bearer good-2"]);
});

test("pod: a grant is renewed although no node has rejected it", async (context) => {
  const pod = await new Pod(context).start();
  pod.grantMs = 400;
  await using client = await pod.connect();
  const before = pod.grants.length;
  await until(async () => (await client.counter("hits").get()) === 0n && pod.grants.length > before + 1);
});

test("pod: the CA is read again after a failed handshake", async (context) => {
  const pod = await new Pod(context).start();
  pod.published.unshift(pod.certificate("DNS:synod-controller.synod-system").cert);
  await using client = await pod.connect();
  assert.deepEqual([client.group, pod.apiRequests.length], ["default/test", 2]);
});

test("pod: a server that cannot be verified gets nothing", async (context) => {
  const pod = await new Pod(context).start("DNS:another-node");
  const controllerCa = pod.certificate("DNS:synod-controller.synod-system").cert;
  await unavailable((timeoutMs) => pod.connect({ controllerCa, timeoutMs }), /controller.*certificate/);
  assert.deepEqual(pod.tokens, []);
  await unavailable((timeoutMs) => pod.connect({ timeoutMs }), /node.*certificate/);
});

test("pod: errors name a wrong token and a missing permission", async (context) => {
  const pod = await new Pod(context).start();
  assert.equal((await fails("UNAUTHENTICATED", pod.connect({ token: "bad" }), /invalid token/)).retryable, false);
  assert.doesNotMatch(
    (await fails("UNAUTHENTICATED", pod.connect({ token: "two words" }), /one line/)).message,
    /two words/,
  );
  await fails("UNAUTHENTICATED", pod.connect({ tokenFile: join(pod.secrets, "absent") }), /cannot read token file/);
  rmSync(join(pod.secrets, TOKEN));
  await fails("UNAUTHENTICATED", pod.connect());
  assert.equal(pod.tokens.at(-1), "undefined");
  pod.apiStatus = 403;
  await unavailable((timeoutMs) => pod.connect({ timeoutMs }), /kubectl create rolebinding/);
});

test("settings come from options, then variables, then the pod", (context) => {
  const pod = new Pod(context);
  const resolve = (options: ConnectOptions, env = {}) => resolveSettings(options, env, pod.secrets);
  assert.equal(resolve({}, { SYNOD_CONTROLLER: "" }).controller?.target, "127.0.0.1:5679");
  pod.write(TOKEN, "good");
  assert.throws(() => resolve({}), /no ServiceAccount files/);
  pod.write(`${ACCOUNT}/namespace`, "shop");
  assert.throws(() => resolve({}), /SYNOD_CONTROLLER_CA/);
  const env = { SYNOD_CONTROLLER: "[::1]:1", SYNOD_GROUP: "a", SYNOD_TOKEN: "secret" };
  const { namespace, group, controller } = resolve({ tokenFile: "file" }, env);
  assert.deepEqual([namespace, group, some(controller).host, some(controller).token], ["shop", "a", "::1", undefined]);
  assert.equal(resolve({ group: "b" }, env).group, "b");
  assert.throws(() => resolve({ controllerCa: pod.identity.cert }, env), /https/);
});

test("settings have the variables of the command line", (context) => {
  const pod = new Pod(context);
  const resolve = (env: Record<string, string>, options = {}) => resolveSettings(options, env, pod.secrets);
  const { cert, key } = pod.identity;
  for (const [name, content] of Object.entries({ "ca.crt": cert, "tls.crt": cert, "tls.key": key }))
    pod.write(name, content);
  const env = {
    SYNOD_ADDRESSES: "a, b:1",
    SYNOD_TLS_DIR: pod.secrets,
    SYNOD_TIMEOUT: "1m30s",
    SYNOD_GROUP: "shop/main",
  };
  const { addresses, controller, ca, tlsDir, timeoutMs, namespace, group } = resolve(env);
  assert.deepEqual(
    [pluck(addresses, "target"), controller, ca, tlsDir, timeoutMs, namespace, group],
    [["a:5678", "b:1"], undefined, cert, pod.secrets, 90_000, "shop", "main"],
  );
  assert.deepEqual(resolve({ ...env, SYNOD_CONTROLLER: "c:1" }).addresses, []);
  assert.deepEqual(pluck(resolve(env, { addresses: "c" }).addresses, "target"), ["c:5678"]);
  assert.equal(resolve({ SYNOD_CA: join(pod.secrets, "ca.crt") }).ca, cert);
  assert.throws(() => resolve({ SYNOD_TIMEOUT: "5" }), /SYNOD_TIMEOUT is '5'/);
  assert.match(some(resolve({ SYNOD_CONFIG: "group.yaml" }).warning), /set SYNOD_ADDRESSES/);
  assert.equal(resolve({ ...env, SYNOD_CONFIG: "group.yaml" }).warning, undefined);

  pod.write(TOKEN, "good");
  pod.write(`${ACCOUNT}/namespace`, "default");
  const inPod = { SYNOD_ADDRESSES: "main.shop.svc", KUBERNETES_SERVICE_HOST: "api", KUBERNETES_SERVICE_PORT: "443" };
  for (const service of ["main", "main-p0", "main-p12-peers", "main-p0-2.main-p0-peers"]) {
    const found = resolve({ ...inPod, SYNOD_ADDRESSES: `${service}.shop.svc.cluster.local` });
    assert.deepEqual([found.namespace, found.group], ["shop", "main"], service);
  }
  assert.equal(resolve(inPod, { ca: cert }).controller, undefined);
});
