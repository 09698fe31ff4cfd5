import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { startHoldableNode } from "../../../tests/support/redis/holdable-node.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { encode } from "../../../tests/support/redis/resp.ts";
import { certificate, privateKey } from "../../../tests/support/tls-certificate.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import type { ServerTls } from "../../net/tls/secure-port.ts";
import { silentLog as log } from "../../telemetry/log.ts";
import { tlsServer } from "../resp/socket-servers.ts";
import { RedisConnection } from "./connection.ts";
import { type RedisOptions, type RedisServer, startRedis } from "./server.ts";

const pollOptions = { timeout: 20_000 };
const holdable = await startHoldableNode();
let cluster: MemoryCluster;
let reader: Redis;
const servers: RedisServer[] = [];
let runs = 0;

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 16 });
  reader = cluster.client(2);
});
afterAll(async () => {
  await Promise.all(servers.map((server) => server.close()));
  await cluster.close();
});

/** Another server on the first node. */
async function serve(options: Partial<RedisOptions> = {}): Promise<RedisServer> {
  const service = cluster.nodes[0]!;
  const base = { host: "127.0.0.1", port: 0, service, ring: () => service.ring, log, runtime, debug: true };
  servers.push(await startRedis({ ...base, ...options }));
  return servers.at(-1)!;
}

function pipeline(count: number, commands: (i: number) => string[][]): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, i) => commands(i).map(encode)).flat());
}

function renames(prefix: string, count = 20): Buffer {
  return pipeline(count, (i) => [
    ["SET", `temporary:${prefix}${i}`, "1"],
    ["RENAME", `temporary:${prefix}${i}`, `${prefix}${i}`],
  ]);
}

async function open(port: number): Promise<Socket> {
  const socket = connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
  await once(socket, "connect");
  return socket.pause();
}

function send(socket: Socket, bytes: Buffer): Promise<unknown> {
  return new Promise((resolve) => socket.write(bytes, resolve));
}

async function countOf(prefix: string): Promise<number> {
  return (await reader.keys(`${prefix}*`)).length;
}

/** Resolves when the server has accepted `accepted` other connections, and has none of them left. */
async function untilAlone({ port }: RedisServer, accepted = 1): Promise<void> {
  const observer = new Redis(port, "127.0.0.1");
  const expected = new RegExp(`connected_clients:1\\s.*total_connections_received:${accepted + 1}\\s`, "s");
  await vi.waitFor(async () => expect(await observer.info()).toMatch(expected), pollOptions);
  observer.disconnect();
}

const departures: Record<string, (socket: Socket) => void> = {
  closes: (socket) => socket.destroy(),
  resets: (socket) => socket.resetAndDestroy(),
  "half-closes": (socket) => socket.end().resume(),
};

describe.each(Object.entries(departures))("a client that %s without waiting for replies", (_, depart) => {
  const script = "redis.call('SET', KEYS[1], 1) return redis.call('SET', KEYS[2], 1)";
  const cases: Record<string, [keys: number, bytes: (prefix: string) => Buffer]> = {
    "SET and RENAME": [20, renames],
    "transactions of two keys": [
      40,
      (p) => pipeline(20, (i) => [["MULTI"], ["SET", `${p}a${i}`, "1"], ["SET", `${p}b${i}`, "1"], ["EXEC"]]),
    ],
    scripts: [40, (p) => pipeline(20, (i) => [["EVAL", script, "2", `${p}a${i}`, `${p}b${i}`]])],
    "writes before QUIT": [20, (p) => Buffer.concat([renames(p), encode(["QUIT"]), renames(`${p}late`)])],
    "writes before an unfinished transaction": [
      20,
      (p) => Buffer.concat([renames(p), encode(["MULTI"]), encode(["SET", `${p}queued`, "1"])]),
    ],
    "writes before an unfinished request": [
      20,
      (p) => Buffer.concat([renames(p), encode(["SET", `${p}cut`, "value"]).subarray(0, -4)]),
    ],
    "writes behind large replies": [
      20,
      (p) => Buffer.concat([pipeline(20, () => [["GET", "large"]]), renames(p)]),
    ],
  };

  test.each(Object.entries(cases))("has its %s executed", async (_name, [keys, bytes]) => {
    await reader.set("large", "x".repeat(1_000_000));
    const prefix = `run${++runs}:`;
    const server = await serve();
    const socket = await open(server.port);
    await send(socket, bytes(prefix));
    depart(socket);
    await untilAlone(server);
    expect(await countOf(prefix)).toBe(keys);
  });

  test("has its messages published in order", async () => {
    const [subscriber, received] = [cluster.client(1), [] as string[]];
    const channel = `run${++runs}`;
    await subscriber.on("message", (_channel, message) => received.push(message)).subscribe(channel);
    const socket = await open(cluster.servers[0]!.port);
    await send(
      socket,
      pipeline(20, (i) => [
        ["MSET", `a${i}`, "1", `b${i}`, "1"],
        ["PUBLISH", channel, String(i)],
      ]),
    );
    depart(socket);
    await vi.waitFor(
      () => expect(received).toEqual(Array.from({ length: 20 }, (_, i) => `${i}`)),
      pollOptions,
    );
  });

  test("has requests executed that arrived behind a slow one", async () => {
    const prefix = `run${++runs}:`;
    const server = await serve();
    const socket = await open(server.port);
    await send(socket, Buffer.concat([encode(["DEBUG", "SLEEP", "0.2"]), renames(`${prefix}first`)]));
    const value = "x".repeat(1_000);
    // More than Node buffers for a paused socket.
    for (let part = 0; part < 30; part++) {
      await reader.ping();
      await send(
        socket,
        pipeline(10, (i) => [["SET", `${prefix}${part}:${i}`, value]]),
      );
    }
    depart(socket);
    await untilAlone(server);
    expect(await countOf(prefix)).toBe(320);
  });
});

test.each(["closes", "resets"])("a TLS client that %s has its requests executed", async (how) => {
  const certificates = { value: { key: privateKey, cert: certificate }, onChange() {} };
  const tls = { certificates, clientAuth: "none" } as unknown as ServerTls;
  const { port } = await serve({ createServer: tlsServer({ tls, runtime, log }) });
  const raw = connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
  const socket = connectTls({ socket: raw, ca: certificate, servername: "localhost" }).on("error", () => {});
  await once(socket, "secureConnect");
  const prefix = `run${++runs}:`;
  await send(socket, renames(prefix, 200));
  departures[how]!(raw);
  await vi.waitFor(async () => expect(await countOf(prefix)).toBe(200), pollOptions);
});

test("reads are skipped once their replies can't be delivered", async () => {
  const { node } = holdable;
  const server = await serve({ service: node, ring: () => node.ring });
  const socket = await open(server.port);
  const before = holdable.executed;
  const reads = pipeline(2_000, () => [["GET", "k"]]);
  await send(socket, Buffer.concat([encode(["SET", "k", "x".repeat(10_000)]), reads, encode(["DEL", "k"])]));
  socket.resetAndDestroy();
  await untilAlone(server);
  expect(holdable.executed - before).toBeLessThan(1_000);
  expect(node.storageState().databases[0]?.keys ?? 0).toBe(0);
});

test.each<[string, (socket: Socket) => unknown]>([
  ["closes", (socket) => socket.end()],
  ["sends QUIT", (socket) => socket.write(encode(["QUIT"]))],
  ["sends a malformed request", (socket) => socket.write("*x\r\n")],
])("a client that %s while its request waits isn't polled, and gets its reply", async (_, depart) => {
  const { node } = holdable;
  const server = await serve({ service: node, ring: () => node.ring });
  const socket = await open(server.port);
  holdable.hold();
  await send(socket, encode(["GET", "absent"]));
  await holdable.untilHeld(1);
  const tick = vi.spyOn(RedisConnection.prototype, "tick");
  onTestFinished(() => tick.mockRestore());
  depart(socket);
  await vi.waitFor(() => expect(tick).toHaveBeenCalled(), pollOptions);
  for (let i = 0; i < 100; i++) await setImmediate();
  const ticks = tick.mock.calls.length;
  holdable.release();
  expect(await text(socket)).toMatch(/^\$-1\r\n/);
  expect(ticks).toBeLessThan(10);
});

test("CLIENT KILL discards the remaining requests of a disconnected client", async () => {
  const { node } = holdable;
  const server = await serve({ service: node, ring: () => node.ring });
  const [socket, admin] = [await open(server.port), new Redis(server.port, "127.0.0.1")];
  holdable.hold();
  await send(socket, renames("killed"));
  socket.resetAndDestroy();
  await holdable.untilHeld(1);
  expect(await admin.call("CLIENT", "KILL", "TYPE", "normal")).toBe(1);
  holdable.release();
  await admin.quit();
  await untilAlone(server, 2);
  expect(node.storageState().databases[0]!.keys).toBe(1);
});

test("a closing server first executes the remaining requests of a disconnected client", async () => {
  const server = await serve({ limits: { closeTimeoutMs: 60_000 } });
  const socket = await open(server.port);
  const prefix = `run${++runs}:`;
  await send(socket, Buffer.concat([encode(["DEBUG", "SLEEP", "0.1"]), renames(prefix, 200)]));
  socket.resetAndDestroy();
  await server.close();
  expect(await countOf(prefix)).toBe(200);
});
