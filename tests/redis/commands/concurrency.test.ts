/**
 * Every command that can have several keys, from concurrent clients at different nodes. Some serial order on a real Redis
 * must give the same replies and the same final state.
 */
import { createHash } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { commandDefinitions } from "../../../src/redis/commands/index.ts";
import { CommandTable } from "../../../src/redis/registry/command-table.ts";
import { Random } from "../../simulation/random.ts";
import { MemoryCluster } from "../../support/redis/memory-cluster.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

const trials = 20;

/** Commands on the key `$1`. */
interface DataType {
  readonly create: string;
  /** For a client that takes no locks. */
  readonly write: string;
  /** A transaction applies these to two keys. Seeing them on only one must change the result. */
  readonly changes: readonly string[];
  readonly read: string;
}

const strings: DataType = {
  create: "SET $1 $1",
  write: "APPEND $1 !",
  changes: ["APPEND $1 +"],
  read: "GET $1",
};
const missing: DataType = { ...strings, create: "DEL $1" };
const deleted: DataType = { ...strings, changes: ["DEL $1"] };
const lists: DataType = {
  create: "RPUSH $1 $1",
  write: "RPUSH $1 extra",
  changes: ["LPUSH $1 +$1"],
  read: "LRANGE $1 0 -1",
};
const sets: DataType = {
  create: "SADD $1 both $1",
  write: "SADD $1 extra",
  changes: ["SADD $1 new +$1", "SREM $1 both"],
  read: "SMEMBERS $1",
};
const sorted: DataType = {
  create: "ZADD $1 1 both 2 $1",
  write: "ZADD $1 5 extra",
  changes: ["ZADD $1 0 new 4 +$1", "ZREM $1 both"],
  read: "ZRANGE $1 0 -1 WITHSCORES",
};
const counters: DataType = {
  create: "PFADD $1 both $1",
  write: "PFADD $1 extra",
  changes: ["PFADD $1 +$1 -$1"],
  read: "PFCOUNT $1",
};

/** Without spaces, which separate the arguments of a sample. */
const concatenate = "return{redis.call('APPEND',KEYS[1],redis.call('GET',KEYS[2]))}";
const readBoth = "return{redis.call('GET',KEYS[1]),redis.call('GET',KEYS[2])}";
const sha1 = (script: string): string => createHash("sha1").update(script).digest("hex");

/** The arguments of each command. `$1`, `$2` and `$3` are keys on different nodes. */
const samples: Record<string, readonly [DataType, string]> = {
  bitop: [strings, "OR $3 $1 $2"],
  copy: [strings, "$1 $2 REPLACE"],
  del: [strings, "$1 $2"],
  eval: [strings, `${concatenate} 2 $1 $2`],
  eval_ro: [strings, `${readBoth} 2 $1 $2`],
  evalsha: [strings, `${sha1(concatenate)} 2 $1 $2`],
  evalsha_ro: [strings, `${sha1(readBoth)} 2 $1 $2`],
  exists: [deleted, "$1 $2"],
  lmove: [lists, "$1 $2 LEFT RIGHT"],
  lmpop: [{ ...lists, create: "DEL $1" }, "2 $1 $2 LEFT COUNT 2"],
  mget: [strings, "$1 $2"],
  mset: [strings, "$1 first $2 second"],
  msetnx: [missing, "$1 first $2 second"],
  pfcount: [counters, "$1 $2"],
  pfmerge: [counters, "$3 $1 $2"],
  rename: [lists, "$1 $2"],
  renamenx: [deleted, "$1 $3"],
  rpoplpush: [lists, "$1 $2"],
  sdiff: [sets, "$1 $2"],
  sdiffstore: [sets, "$3 $1 $2"],
  sinter: [sets, "$1 $2"],
  sintercard: [sets, "2 $1 $2"],
  sinterstore: [sets, "$3 $1 $2"],
  smove: [sets, "$1 $2 both"],
  sunion: [sets, "$1 $2"],
  sunionstore: [sets, "$3 $1 $2"],
  touch: [deleted, "$1 $2"],
  unlink: [strings, "$1 $2"],
  zdiff: [sorted, "2 $1 $2 WITHSCORES"],
  zdiffstore: [sorted, "$3 2 $1 $2"],
  zinter: [sorted, "2 $1 $2 WITHSCORES"],
  zintercard: [sorted, "2 $1 $2"],
  zinterstore: [sorted, "$1 2 $1 $2"],
  zmpop: [{ ...sorted, create: "DEL $1" }, "2 $1 $2 MIN COUNT 3"],
  zrangestore: [sorted, "$2 $1 0 -1"],
  zunion: [sorted, "2 $1 $2 WITHSCORES"],
  zunionstore: [sorted, "$1 2 $1 $2"],
};
const unordered = new Set(["smembers", "sdiff", "sinter", "sunion"]);

type Command = readonly [string, ...string[]];
/** What one client does: one command, or several in MULTI. */
type Action = readonly Command[];

let server: RedisServer;
let redis: Redis;
let cluster: MemoryCluster;
let clients: Redis[];
let keys: [string, string, string];

beforeAll(async () => {
  [server, cluster] = await Promise.all([startRedisServer(), MemoryCluster.start()]);
  redis = new Redis(server.port, "127.0.0.1");
  clients = [0, 1, 2, 0].map((i) => cluster.client(i));
  for (const client of [redis, ...clients])
    for (const script of [concatenate, readBoth]) await client.script("LOAD", script);
  const letters = [..."abcdefghijklmnopqrstuvwxyz"];
  keys = cluster.nodes.map(({ ring }) =>
    letters.find((key) => ring.serves(ring.partitionFor(key))),
  ) as typeof keys;
});
afterAll(async () => {
  redis?.disconnect();
  await Promise.all([server?.stop(), cluster?.close()]);
});

function commandOf(template: string, ...names: string[]): Command {
  const [name, ...args] = template.replace(/\$(\d)/g, (_, n) => names[n - 1]!).split(" ");
  return [name!.toLowerCase(), ...args];
}

/** Sends the action at once, and resolves with a reply per command. */
async function perform(client: Redis, action: Action): Promise<unknown[]> {
  const batch = action.length > 1 ? client.multi() : client.pipeline();
  for (const command of action) batch.call(...command);
  return (await batch.exec())!.map(
    ([error, reply], i) =>
      error?.message ?? (unordered.has(action[i]![0]) ? (reply as string[]).sort() : reply),
  );
}

function permutations<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first) =>
    permutations(items.filter((item) => item !== first)).map((rest) => [first, ...rest]),
  );
}

/** The replies and the final state of every serial order on Redis. */
async function serialOutcomes(reset: Action, actions: Action[], read: Action): Promise<string[]> {
  const outcomes = new Set<string>();
  for (const order of permutations(actions)) {
    const [, ...replies] = await Promise.all([reset, ...order, read].map((step) => perform(redis, step)));
    const byAction = actions.map((action) => replies[order.indexOf(action)]);
    outcomes.add(JSON.stringify([byAction, replies.at(-1)]));
  }
  return [...outcomes];
}

const multiKeyCommands = new CommandTable(commandDefinitions).commands
  .flatMap((spec) => [spec, ...spec.subcommands])
  .filter(({ hasKeys, onlyKey }) => hasKeys && onlyKey === 0)
  .map(({ name }) => name);

describe.each(["bare", "in MULTI"])("%s", (mode) => {
  test.each(multiKeyCommands.filter((name) => name !== "watch"))(
    "concurrent %s has the outcome of a serial order",
    async (name) => {
      expect(samples, "every multi-key command needs a sample").toHaveProperty([name]);
      const [type, args] = samples[name]!;
      const [a, b, c] = keys;
      const read = keys.map((key) => commandOf(type.read, key));
      const reset: Action = [["del", ...keys], commandOf(type.create, a), commandOf(type.create, b)];
      const subject = (...order: string[]): Action => [
        commandOf(`${name} ${args}`, ...order),
        ...(mode === "bare" ? [] : read),
      ];
      const changes = [a, b].flatMap((key) => type.changes.map((change) => commandOf(change, key)));
      const actions = [subject(a, b, c), subject(b, a, c), [...read, ...changes], [commandOf(type.write, a)]];
      const allowed = await serialOutcomes(reset, actions, read);
      expect(allowed.join()).not.toMatch(/ERR (?!no such key)|WRONGTYPE|NOSCRIPT/);

      const random = new Random(1);
      for (let trial = 0; trial < trials; trial++) {
        await perform(clients[0]!, reset);
        const running = actions.map(async (action, i) => {
          for (let ticks = random.integer(0, trial); ticks > 0; ticks--) await setImmediate();
          return perform(clients[(i + trial) % clients.length]!, action);
        });
        expect(allowed).toContain(
          JSON.stringify([await Promise.all(running), await perform(clients[0]!, read)]),
        );
      }
    },
  );
});

test("WATCH of several keys prevents write skew", async () => {
  for (let trial = 0; trial < trials; trial++) {
    await clients[0]!.del(keys);
    await Promise.all(keys.map((_, i) => clients[i]!.watch(keys)));
    const replies = await Promise.all(
      keys.map((key, i) => clients[(i + trial) % keys.length]!.multi().set(key, "x").exec()),
    );
    expect([replies.filter((reply) => reply !== null).length, await clients[0]!.exists(keys)]).toEqual([
      1, 1,
    ]);
  }
});
