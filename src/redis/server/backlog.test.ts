/** Tests the memory that all clients hold against their node's buffer budget. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { until } from "../../../tests/support/recorder.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { BufferBudget } from "../../net/buffer-budget.ts";
import { silentLog } from "../../telemetry/log.ts";
import { type RedisServer, startRedis } from "./server.ts";

const mib = 1024 * 1024;

let budget: BufferBudget;
let redis: RedisServer;
const sockets: Socket[] = [];

beforeEach(async () => {
  const own = { log: silentLog, runtime: systemRuntime };
  budget = new BufferBudget({ sizeBytesMax: 32 * mib, ...own });
  const service = new StoreService(systemRuntime);
  redis = await startRedis({
    host: "127.0.0.1",
    port: 0,
    service,
    ring: () => undefined,
    budget,
    debug: true,
    ...own,
  });
});
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await redis.close();
});

class Client {
  readonly socket: Socket = connect(redis.port, "127.0.0.1");
  text = "";
  isClosed = false;

  constructor() {
    sockets.push(this.socket);
    this.socket.on("data", (chunk: Buffer) => {
      if (this.text.length < 10_000) this.text += chunk.toString("latin1");
    });
    this.socket.on("error", () => {});
    this.socket.on("end", () => {
      this.isClosed = true;
    });
  }

  send(...args: readonly string[]): void {
    this.socket.write(`*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`);
  }

  replied(text: string): Promise<void> {
    return until(() => this.text.includes(text), text);
  }
}

test("when MULTI queues exceed the buffer budget, the largest clients are closed with an error and the others continue", async () => {
  const value = "v".repeat(mib);
  const clients = Array.from({ length: 5 }, () => new Client());
  for (const client of clients) client.send("MULTI");
  for (let i = 0; i < 12; i++) {
    for (const client of clients) client.send("SET", "k", value);
    await until(
      () => clients.every(({ text, isClosed }) => isClosed || text.split("QUEUED").length > i + 1),
      "all have replies",
    );
  }
  const closed = clients.filter(({ isClosed }) => isClosed);
  expect(closed.length).toBeGreaterThanOrEqual(3);
  expect(closed.length).toBeLessThan(5);
  for (const { text } of closed) expect(text).toContain("--max-buffers");
  expect(budget.heldBytes).toBeLessThanOrEqual(32 * mib);
  const [left] = clients.filter(({ isClosed }) => !isClosed);
  left!.send("DISCARD");
  await left!.replied("+OK\r\n+QUEUED");
});

test("a value that exceeds the free buffer memory is refused before it is received", async () => {
  const queue = { heldBytes: 31 * mib };
  budget.grown(queue);
  const client = new Client();
  client.send("SET", "k", "v".repeat(2 * mib));
  client.send("PING");
  await client.replied("+PONG");
  expect(client.text).toMatch(/^-ERR not enough buffer memory for this request/);
  budget.gone(queue);
});

test("a message for many subscribers that don't read is stored only once", async () => {
  const subscribers = Array.from({ length: 50 }, () => new Client());
  for (const subscriber of subscribers) {
    subscriber.send("SUBSCRIBE", "news");
    await subscriber.replied("subscribe");
    subscriber.socket.pause();
  }
  const publisher = new Client();
  const message = "m".repeat(900_000);
  for (let i = 0; i < 25; i++) publisher.send("PUBLISH", "news", message);
  await until(() => publisher.text.split(":50\r\n").length === 26, "all are published");
  expect(budget.heldBytes).toBeGreaterThan(5 * mib);
  expect(budget.heldBytes).toBeLessThan(30 * mib);
  expect(budget.closed).toBe(0);
  const [first] = subscribers;
  let received = 0;
  first!.socket.on("data", (chunk: Buffer) => {
    received += chunk.length;
  });
  first!.socket.resume();
  await until(() => received > 25 * 900_000, "everything is received");
});

test("a shared message reaches RESP2 and RESP3 subscribers after their pending replies", async () => {
  const [old, modern] = [new Client(), new Client()];
  old.send("SUBSCRIBE", "news");
  modern.send("HELLO", "3");
  modern.send("SUBSCRIBE", "news");
  await Promise.all([old.replied("subscribe"), modern.replied("subscribe")]);
  const message = "m".repeat(5_000);
  modern.send("PUBLISH", "news", message);
  const parts = `$7\r\nmessage\r\n$4\r\nnews\r\n$5000\r\n${message}\r\n`;
  await Promise.all([old.replied(`*3\r\n${parts}`), modern.replied(`>3\r\n${parts}`)]);
  modern.socket.end();
  await once(modern.socket, "close");
});

test("subscriptions count against the buffer budget, and are released on disconnect", async () => {
  const names = Array.from({ length: 50_000 }, (_, i) => `${i}`);
  const subscriber = new Client();
  subscriber.send("SUBSCRIBE", ...names);
  await until(() => budget.heldBytes > 20 * mib, "the subscriptions count against the budget");
  subscriber.socket.destroy();
  await until(() => budget.heldBytes < mib, "the buffers are released");
});

test("a request with too many arguments for the buffer budget is refused before they are received", async () => {
  const client = new Client();
  client.socket.write(`*200000\r\n$6\r\nEXISTS\r\n${"$1\r\nk\r\n".repeat(199_999)}`);
  client.send("PING");
  await client.replied("+PONG");
  expect(client.text).toMatch(/^-ERR the request needs more than .* --max-buffers; split it/);
});

test("the error for a request larger than the whole buffer budget doesn't suggest a retry", async () => {
  const client = new Client();
  const value = "v".repeat(12 * mib);
  client.send("MSET", "a", value, "b", value, "c", value);
  client.send("PING");
  await client.replied("+PONG");
  expect(client.text).toMatch(/^-ERR the request needs more than .* --max-buffers; split it/);
});

test("replies buffered behind a slow request are bounded, however long the pipeline", async () => {
  const client = new Client();
  client.send("SET", "k", "v".repeat(100_000));
  await client.replied("+OK");
  client.send("DEBUG", "SLEEP", "0.5");
  let held = 0;
  const timer = setInterval(() => {
    held = Math.max(held, budget.heldBytes);
  }, 5);
  for (let i = 0; i < 500; i++) client.send("GET", "k");
  let received = 0;
  client.socket.on("data", (chunk: Buffer) => {
    received += chunk.length;
  });
  await until(() => received > 500 * 100_000, "everything is received");
  clearInterval(timer);
  expect(held).toBeGreaterThan(mib / 2);
  expect(held).toBeLessThan(8 * mib);
});

test("the length of a client name and the number of COMMAND DOCS names are limited", async () => {
  const client = new Client();
  client.send("CLIENT", "SETNAME", "n".repeat(mib));
  await client.replied("-ERR Client names cannot");
  client.send("COMMAND", "DOCS", ...Array.from({ length: 5_000 }, () => "get"));
  await client.replied("-ERR more than 1000 names");
});

test("only a few clients with large unread replies are served per tick, because memory is freed between ticks", async () => {
  const writer = new Client();
  writer.send("SET", "k", "v".repeat(8 * mib));
  await writer.replied("+OK");
  const clients = Array.from({ length: 40 }, () => new Client());
  for (const client of clients) {
    client.send("PING");
    await client.replied("+PONG");
  }
  for (const client of clients) {
    client.socket.pause();
    client.send("GET", "k");
  }
  let [closed, mostInTick] = [0, 0];
  while (closed < 30) {
    await new Promise(setImmediate);
    mostInTick = Math.max(mostInTick, budget.closed - closed);
    closed = budget.closed;
  }
  expect(mostInTick).toBeLessThan(5);
});
