/**
 * Requests for more data than a node can buffer are answered in chunks or refused. No node may crash or be
 * declared dead.
 */
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeProcess } from "../../support/processes/node-process.ts";
import { encode, RespConnection } from "../../support/redis/resp.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";

const mib = 1024 * 1024;

let subject: RedisNodes;

beforeAll(async () => {
  subject = await startRedisNodes(["--max-memory", "256mb"]);
});
afterAll(() => subject?.end());

/** The process's peak RSS. */
function peakBytes({ pid }: NodeProcess): number {
  const [, kilobytes] = /VmHWM:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))!;
  return Number(kilobytes) * 1024;
}

/** Checks that all nodes are running with bounded memory, and that none was declared dead or fenced. */
function expectUnharmed(): void {
  for (const node of subject.nodes) {
    expect(node.isRunning).toBe(true);
    expect(node.events("node-died").concat(node.events("partitions-lost"), node.events("fenced"))).toEqual(
      [],
    );
    expect(peakBytes(node)).toBeLessThan(650 * mib);
  }
}

const text = (reply: Buffer): string => reply.toString("latin1", 0, 200);

test("an atomic request that is too large is refused on every node and has no effect", async () => {
  const big = Buffer.alloc(16 * mib, "x");
  const connections = await Promise.all(subject.ports.map((port) => RespConnection.connect(port)));
  const [first] = connections as [RespConnection];
  expect(text(await first.command("SET", "{big}", big))).toBe("+OK\r\n");
  for (const connection of connections) {
    const refused = await connection.command("MGET", ...new Array<string>(60).fill("{big}"));
    expect(text(refused)).toMatch(/^-ERR OPERATION_TOO_LARGE /);
    for (const request of [
      ["MULTI"],
      ["SET", "{big}small", "1"],
      ...new Array<string[]>(60).fill(["GET", "{big}"]),
    ]) {
      expect(text(await connection.command(...request))).toMatch(/^\+(OK|QUEUED)/);
    }
    expect(text(await connection.command("EXEC"))).toMatch(/^-ERR OPERATION_TOO_LARGE /);
    expect(text(await connection.command("EXISTS", "{big}small"))).toBe(":0\r\n");
    expect(text(await connection.command("STRLEN", "{big}"))).toBe(`:${16 * mib}\r\n`);
    connection.close();
  }
  expectUnharmed();
});

/**
 * Sends one request and counts the bytes of its reply without buffering them, until `expected` have arrived
 * or 50 s have passed.
 */
function lengthOf(
  port: number,
  request: Buffer,
  expected: number,
): Promise<{ length: number; head: string }> {
  return new Promise((resolve, reject) => {
    let length = 0;
    let head = "";
    const socket = connect({ port, host: "127.0.0.1" }, () => socket.write(request));
    const end = (): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve({ length, head });
    };
    const timer = setTimeout(end, 50_000);
    socket.on("data", (chunk) => {
      if (length === 0) head = chunk.toString("latin1", 0, 100);
      length += chunk.length;
      if (length >= expected) end();
    });
    socket.on("error", reject);
    socket.on("close", end);
  });
}

test("MGET within one slot returns more than fits in one frame, on every node", async () => {
  const keys = Array.from({ length: 24 }, (_, i) => `{one}:${i}`);
  const expected = "*24\r\n".length + 24 * (`$${mib}\r\n`.length + mib + 2);
  const client = await RespConnection.connect(subject.ports[0]);
  for (const key of keys)
    expect(text(await client.command("SET", key, Buffer.alloc(mib, "o")))).toBe("+OK\r\n");
  client.close();
  for (const port of subject.ports) {
    expect(await lengthOf(port, encode(["MGET", ...keys]), expected)).toMatchObject({ length: expected });
  }
  expectUnharmed();
});

test("MGET across slots returns far more than a node can buffer", async () => {
  const [port] = subject.ports;
  const client = await RespConnection.connect(port);
  const keys = Array.from({ length: 40 }, (_, i) => `part:${i}`);
  for (const key of keys)
    expect(text(await client.command("SET", key, Buffer.alloc(mib, "p")))).toBe("+OK\r\n");
  client.close();
  const asked = Array.from({ length: 300 }, (_, i) => keys[i % keys.length]!);
  const expected = `*${asked.length}\r\n`.length + asked.length * (`$${mib}\r\n`.length + mib + 2);
  const { length, head } = await lengthOf(port, encode(["MGET", ...asked]), expected);
  expect([length, head.slice(0, 14)]).toEqual([expected, "*300\r\n$1048576"]);
  expectUnharmed();
});
