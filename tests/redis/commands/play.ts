/** Sends the same command sequence to a real redis-server and to ringcache, and compares the replies. */
import { type Argument, decode, encode, RespConnection } from "../../support/redis/resp.ts";
import { Comparison } from "./compare.ts";
import type { Step } from "./random-commands.ts";

/**
 * How to send a sequence. `steps` waits for each reply, `whole` pipelines it in one write, and `bytes`
 * pipelines it one byte at a time.
 */
export type SendMode = "steps" | "whole" | "bytes";

export interface Sides {
  /** The ports of redis-server (`expected`) and of a ringcache node (`actual`). */
  readonly expected: number;
  readonly actual: number;
}

interface Pair {
  readonly expected: RespConnection;
  readonly actual: RespConnection;
  readonly comparison: Comparison;
}

async function open(sides: Sides, protocol: 2 | 3): Promise<Pair> {
  const [expected, actual] = await Promise.all([
    RespConnection.connect(sides.expected),
    RespConnection.connect(sides.actual),
  ]);
  if (protocol === 3) await Promise.all([expected.command("HELLO", "3"), actual.command("HELLO", "3")]);
  return { expected, actual, comparison: new Comparison() };
}

/** Returns false after a known difference, which ends the sequence. Throws for an unexpected one. */
function compareReplies(pair: Pair, args: readonly Argument[], expected: Buffer, actual: Buffer): boolean {
  const verdict = pair.comparison.judge(args, expected, actual);
  if (verdict.is === "different") throw new Error(`the replies differ: ${verdict.what}`);
  return verdict.is === "same";
}

async function step(pair: Pair, args: readonly Argument[]): Promise<boolean> {
  const [expected, actual] = await Promise.all([
    pair.expected.command(...args),
    pair.actual.command(...args),
  ]);
  return compareReplies(pair, args, expected, actual);
}

async function allAtOnce(pair: Pair, steps: readonly Step[], mode: SendMode): Promise<boolean> {
  const bytes = Buffer.concat(steps.map(({ args }) => encode(args)));
  await Promise.all([pair.expected.send(bytes), pair.actual.send(bytes, mode === "bytes")]);
  // Read all replies before comparing any, so that no command is still executing when the next sequence
  // begins.
  const replies: [Buffer, Buffer][] = [];
  for (const _ of steps) replies.push([await pair.expected.reply(), await pair.actual.reply()]);
  return steps.every(({ args }, i) => compareReplies(pair, args, ...replies[i]!));
}

/** All keys of a full SCAN iteration. */
export async function scanAll(
  connection: RespConnection,
  ...options: readonly Argument[]
): Promise<Set<string>> {
  const keys = new Set<string>();
  let cursor = "0";
  for (let steps = 0; steps < 10_000; steps++) {
    const [next, page] = decode(await connection.command("SCAN", cursor, ...options))?.node.elements ?? [];
    for (const key of page?.elements ?? []) keys.add(key.text ?? "");
    cursor = next?.text ?? "";
    if (cursor === "0") return keys;
  }
  throw new Error("SCAN never came to its end");
}

/** For each type, the command that reads a key's whole value. */
const readings: Readonly<Record<string, readonly string[]>> = {
  string: ["GET"],
  hash: ["HGETALL"],
  set: ["SMEMBERS"],
  zset: ["ZRANGE", "0", "-1", "WITHSCORES"],
  list: ["LRANGE", "0", "-1"],
};

/** Compares the final data: every key, with its type, value and expiry time. */
async function compareContents(sides: Sides, protocol: 2 | 3, database: string): Promise<void> {
  const pair = await open(sides, protocol);
  try {
    await step(pair, ["SELECT", database]);
    const [expected, actual] = await Promise.all([
      scanAll(pair.expected),
      scanAll(pair.actual, "COUNT", "3"),
    ]);
    const [one, other] = [[...expected].sort(), [...actual].sort()];
    if (JSON.stringify(one) !== JSON.stringify(other)) {
      throw new Error(
        `SCAN returned different keys: ${JSON.stringify(one)} from redis-server, ${JSON.stringify(other)} from this cluster`,
      );
    }
    for (const text of expected) {
      const key = Buffer.from(text, "latin1");
      await step(pair, ["TYPE", key]);
      const type = decode(await pair.expected.command("TYPE", key))?.node.text ?? "";
      const [name, ...args] = readings[type] ?? [];
      if (name !== undefined) await step(pair, [name, key, ...args]);
      await step(pair, ["PEXPIRETIME", key]);
    }
    await step(pair, ["DBSIZE"]);
    await step(pair, ["KEYS", "*"]);
  } finally {
    pair.expected.close();
    pair.actual.close();
  }
}

/** Opens new connections and flushes both sides before it sends the steps. */
export async function play(
  steps: readonly Step[],
  sides: Sides,
  protocol: 2 | 3,
  mode: SendMode,
  databases: readonly string[] = ["0"],
): Promise<void> {
  const pairs = [await open(sides, protocol), await open(sides, protocol)] as const;
  try {
    await step(pairs[0], ["FLUSHALL"]);
    if (mode === "steps") {
      for (const { connection, args } of steps) if (!(await step(pairs[connection], args))) return;
    } else if (!(await allAtOnce(pairs[0], steps, mode))) {
      return;
    }
    for (const database of databases) await compareContents(sides, protocol, database);
  } finally {
    for (const { expected, actual } of pairs) {
      expected.close();
      actual.close();
    }
  }
}
