/**
 * Tests the HTTP and Redis servers over TLS: popular clients, certificate reloads and client certificates.
 */
import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { copyFile, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { connect } from "node:tls";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { Redis as Redis6 } from "ioredis6";
import { Redis as Valkey } from "iovalkey";
import { createClient, createCluster } from "redis";
import { createClient as createClient4 } from "redis4";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type CertificatePaths, contentsOf, TestAuthority } from "../../support/certificates.ts";
import { HttpClient } from "../../support/clients/http-client.ts";
import { type NodeProcess, Program } from "../../support/processes/node-process.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";

const run = promisify(execFile);
const program = new URL("../../../dist/cli/main.js", import.meta.url).pathname;

let authority: TestAuthority;
/** The certificate files that the nodes read. */
let files: CertificatePaths;
let trusted: { readonly ca: Buffer };
let subject: RedisNodes;

beforeAll(async () => {
  authority = await TestAuthority.create();
  const folder = join(authority.dir, "node");
  await mkdir(folder);
  const made = await authority.make();
  files = { ca: made.ca, cert: join(folder, "cert.pem"), key: join(folder, "key.pem") };
  await replace(made);
  trusted = { ca: (await contentsOf(made)).ca };
  subject = await startRedisNodes(["--tls-cert", files.cert, "--tls-key", files.key, "--tls-ca", files.ca]);
});
afterAll(async () => {
  await subject?.end();
  await authority?.remove();
});

async function replace({ cert, key }: CertificatePaths): Promise<void> {
  await copyFile(cert, files.cert);
  await copyFile(key, files.key);
}

const large = "x".repeat(3 * 1024 * 1024);

describe.each([
  ["ioredis 5", Redis],
  ["ioredis 6", Redis6 as unknown as typeof Redis],
  ["iovalkey", Valkey as unknown as typeof Redis],
])("%s", (_, Client) => {
  test("works over TLS, at every node", async () => {
    const clients = subject.ports.map((port) => new Client(port, "127.0.0.1", { tls: trusted }));
    const [first, second, third] = clients as [Redis, Redis, Redis];
    expect(await first.set("greeting", "hello")).toBe("OK");
    expect(await second.get("greeting")).toBe("hello");
    expect(await third.set("large", large)).toBe("OK");
    expect(await first.get("large")).toBe(large);
    const answers = await second.pipeline(Array.from({ length: 1_000 }, () => ["incr", "count"])).exec();
    expect(answers?.at(-1)).toEqual([null, 1_000]);
    expect(await third.multi().set("a", 1).incr("a").exec()).toEqual([
      [null, "OK"],
      [null, 2],
    ]);
    const heard = new Promise((resolve) => second.once("message", (...args) => resolve(args)));
    await second.subscribe("news");
    await third.publish("news", "it works");
    expect(await heard).toEqual(["news", "it works"]);
    await first.flushall();
    for (const client of clients) client.disconnect();
  });
});

test.each([
  ["node-redis 6", createClient],
  ["node-redis 4", createClient4 as unknown as typeof createClient],
])("%s works over TLS", async (_, create) => {
  const client = create({ url: `rediss://localhost:${subject.ports[0]}`, socket: { tls: true, ...trusted } });
  await client.connect();
  expect(await client.set("greeting", large)).toBe("OK");
  expect(await client.get("greeting")).toBe(large);
  expect(await Promise.all(Array.from({ length: 100 }, () => client.incr("count")))).toContain(100);
  await client.flushAll();
  await client.disconnect();
});

test("Redis Cluster clients discover every node over TLS", async () => {
  const [port] = subject.clusterPorts;
  const ioredis = new Redis.Cluster([{ host: "127.0.0.1", port }], { redisOptions: { tls: trusted } });
  const nodeRedis = createCluster({
    rootNodes: [{ url: `rediss://127.0.0.1:${port}` }],
    defaults: { socket: { tls: true, ...trusted } },
  });
  await nodeRedis.connect();
  const keys = Array.from({ length: 60 }, (_, i) => `key:${i}`);
  await Promise.all(keys.map((key) => ioredis.set(key, key)));
  expect(await Promise.all(keys.map((key) => nodeRedis.get(key)))).toEqual(keys);
  expect(ioredis.nodes("master")).toHaveLength(3);
  await nodeRedis.close();
  ioredis.disconnect();
});

test("redis-cli and redis-benchmark work over TLS", async () => {
  const args = ["-p", String(subject.ports[1]), "--tls", "--cacert", files.ca];
  expect((await run("redis-cli", [...args, "SET", "a", "1"])).stdout).toBe("OK\n");
  expect((await run("redis-cli", [...args, "GET", "a"])).stdout).toBe("1\n");
  const { stdout } = await run("redis-benchmark", [...args, "-t", "set,get", "-n", "5000", "-P", "8", "-q"]);
  expect(stdout.match(/requests per second/g)).toHaveLength(2);
});

test("CLI commands reach a node over TLS, and explain TLS failures", async () => {
  const url = `https://localhost:${subject.nodes[0].httpPort}`;
  const ask = (...args: readonly string[]): Promise<{ stdout: string }> =>
    run(process.execPath, [program, ...args], { env: { ...process.env, RINGCACHE_URL: url } });
  const trust = ["--tls-ca", files.ca];
  await ask("set", "k", "v", ...trust);
  expect((await ask("get", "k", ...trust)).stdout).toBe("v\n");
  expect((await ask("status", ...trust)).stdout).toMatch(/^state +healthy$/m);
  await expect(ask("get", "k")).rejects.toThrow(
    "its certificate is not signed by a trusted CA; check --tls-ca",
  );
  const plain = ask("get", "k", "--url", url.replace("https", "http"));
  await expect(plain).rejects.toThrow("if the node uses TLS, use an https:// URL");
});

test("with TLS, a node accepts any Host header, because its certificate proves its identity", async () => {
  const socket = connect({ port: subject.nodes[0].httpPort, host: "127.0.0.1", ...trusted });
  socket.write("GET /stats HTTP/1.1\r\nHost: cache.example.com\r\nConnection: close\r\n\r\n");
  expect((await buffer(socket)).toString("latin1")).toMatch(/^HTTP\/1.1 200 OK\r\n/);
});

test("a TLS client that half-closes after sending still gets its responses", async () => {
  const [node] = subject.nodes;
  const ask = async (port: number, request: string): Promise<string> => {
    // The type definitions lack `allowHalfOpen`, so the options aren't passed as a literal.
    const options = { port, host: "127.0.0.1", allowHalfOpen: true, ...trusted };
    const socket = connect(options);
    socket.end(request);
    return (await buffer(socket)).toString("latin1");
  };
  expect(await ask(subject.ports[0], "SET half open\r\nGET half\r\n")).toBe("+OK\r\n$4\r\nopen\r\n");
  expect(await ask(node.httpPort, "GET /health HTTP/1.1\r\nHost: a\r\n\r\n")).toMatch(
    /^HTTP\/1.1 200 OK\r\n/,
  );
});

/** The serial number of the certificate that a new connection is given. */
async function certificateAt(port: number): Promise<string> {
  const socket = connect({ port, host: "127.0.0.1", ...trusted });
  await new Promise((resolve) => socket.once("secureConnect", resolve));
  const certificate = socket.getPeerX509Certificate()!;
  socket.destroy();
  return certificate.serialNumber;
}

const serialOf = async (made: CertificatePaths): Promise<string> =>
  new X509Certificate((await contentsOf(made)).cert).serialNumber;

/** Sends requests over both persistent and new connections, until the returned function is called. */
function load({ httpPort }: NodeProcess, redisPort: number): () => Promise<number> {
  let isOver = false;
  let count = 0;
  const kept = new HttpClient(httpPort, 4, "127.0.0.1", trusted.ca);
  const redis = new Redis(redisPort, "127.0.0.1", { tls: trusted, retryStrategy: null });
  const loops = [
    async () => expect((await kept.get("load")).status).toBe(200),
    async () => expect(await redis.get("load")).toBe("on"),
    async () => {
      const fresh = new HttpClient(httpPort, 1, "127.0.0.1", trusted.ca);
      expect((await fresh.get("load")).status).toBe(200);
      fresh.close();
    },
    async () => {
      const fresh = new Redis(redisPort, "127.0.0.1", { tls: trusted, retryStrategy: null });
      expect(await fresh.get("load")).toBe("on");
      fresh.disconnect();
    },
  ].map(async (ask) => {
    while (!isOver) {
      await ask();
      count++;
    }
  });
  const ended = Promise.all(loops);
  ended.catch(() => {});
  return async () => {
    isOver = true;
    await ended;
    kept.close();
    redis.disconnect();
    return count;
  };
}

test("certificates are replaced under load without an error, when files change and on SIGHUP", async () => {
  const [node] = subject.nodes;
  const [redisPort] = subject.ports;
  expect((await node.http.set("load", "on")).status).toBe(200);
  const end = load(node, redisPort);
  let serial = "";
  for (const bySignal of [false, true, false]) {
    const made = await authority.make();
    serial = await serialOf(made);
    await replace(made);
    if (bySignal) node.signal("SIGHUP");
    for (const port of [node.httpPort, redisPort, subject.clusterPorts[0]]) {
      await expect.poll(() => certificateAt(port), { timeout: 10_000 }).toBe(serial);
    }
  }
  await writeFile(files.cert, "torn");
  const refused = await node.logged("file-refused");
  expect(refused).toMatchObject({ level: "error", what: "the TLS certificate" });
  expect(await certificateAt(redisPort)).toBe(serial);
  expect(await end()).toBeGreaterThan(100);
});

describe("client certificates", () => {
  const programs: Program[] = [];
  afterAll(async () => {
    for (const one of programs) await one.kill();
  });

  async function start(clientAuth: string): Promise<{ http: number; redis: number }> {
    const files = await authority.make();
    const tls = ["--tls-cert", files.cert, "--tls-key", files.key, "--tls-ca", files.ca];
    const endpoints = ["--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
    const node = new Program(["dev", "--nodes", "1", ...endpoints, ...tls, "--tls-client-auth", clientAuth]);
    programs.push(node);
    const pattern = /node-1 {2}https:\/\/127.0.0.1:(\d+) {2}rediss:\/\/127.0.0.1:(\d+)/;
    const [, http, redis] = await node.until(
      () => pattern.exec(node.stdout) ?? undefined,
      "the server is ready",
      30_000,
    );
    return { http: Number(http), redis: Number(redis) };
  }

  /** Whether a client with that certificate is answered. */
  async function isAdmitted(port: number, request: string, own: object = {}): Promise<boolean> {
    const socket = connect({ port, host: "127.0.0.1", ...trusted, ...own });
    socket.write(request);
    const answer = new Promise<boolean>((resolve) => {
      socket.once("data", () => resolve(true));
      socket.once("error", () => resolve(false));
      socket.once("close", () => resolve(false));
    });
    return answer.finally(() => socket.destroy());
  }

  test.each([
    ["require", { none: false, own: true, foreign: false }],
    ["request", { none: true, own: true, foreign: false }],
  ])("--tls-client-auth %s admits only the expected clients", async (clientAuth, expected) => {
    const ports = await start(clientAuth);
    const { cert, key } = await contentsOf(await authority.make("client"));
    const strangers = await TestAuthority.create();
    const foreign = await contentsOf(await strangers.make("client"));
    await strangers.remove();
    for (const [port, request] of [
      [ports.http, "GET /health HTTP/1.1\r\nHost: a\r\n\r\n"],
      [ports.redis, "PING\r\n"],
    ] as const) {
      expect({
        none: await isAdmitted(port, request),
        own: await isAdmitted(port, request, { cert, key }),
        foreign: await isAdmitted(port, request, { cert: foreign.cert, key: foreign.key }),
      }).toEqual(expected);
    }
  });
});
