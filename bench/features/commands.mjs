/**
 * Redis commands, through ioredis and the plain port of one node. A row is a command line, or several that are sent one
 * after the other, with the placeholders below.
 */
import { once } from "node:events";
import { drain, flat, linear, onBoth } from "./case.mjs";
import * as data from "./command-data.mjs";

/**
 * @import { Area, Case, Step } from "./case.mjs"
 * @import { Data } from "./command-data.mjs"
 */

/** Calls rotate through this many keys, so that the owner isn't always the connected node, or always another. */
const keyCount = 3;

/** @type {Record<string, Step>} */
const placeholders = {
  /** Holds the row's data. */
  key: ({ keys, i }) => keys[i % keyCount],
  /** Holds the same data, in another slot. */
  other: ({ keys, i }) => keys[(i + 1) % keyCount],
  /** Holds the same data, for this call only. */
  own: ({ i }) => `own:${i}`,
  /** A set of ten of the members. */
  ten: () => "ten",
  new: ({ i }) => `new:${i}`,
  target: ({ i }) => `target:${i % keyCount}`,
  /** One member and its position, which change from call to call. */
  member: ({ members, order, i }) => members[order[i % order.length]],
  index: ({ order, i }) => order[i % order.length],
  members: ({ members }) => members,
  pairs: ({ members }) => members.flatMap((member) => [member, 1]),
  scored: ({ members }) => members.flatMap((member, index) => [index, member]),
  value: ({ value }) => value,
  n: ({ n }) => n,
  half: ({ n }) => n >> 1,
};

/** @type {(kind: Data, filledKeys: number) => Step} */
const filling = (kind, filledKeys) => async (context) => {
  const { names, text, pick, n } = context;
  const members = kind.of.includes("bytes") ? [] : names(n, "member");
  const keys = names(keyCount);
  for (const key of keys.slice(0, kind === data.entries ? 1 : filledKeys))
    await kind.fill({ ...context, members }, key);
  if (kind === data.set) await context.redis.sadd("ten", members.slice(0, 10));
  return { keys, members, value: text(n), order: Array.from({ length: 1_000 }, () => pick(n)) };
};

/** @type {(define: typeof flat, kind: Data, size: Case["sizes"] | number, lines: string[]) => Case[]} */
function rows(define, kind, size, lines) {
  return lines.map((line) => {
    const commands = line.split("; ").map((command) => command.split(" "));
    /** @type {Step} */
    const call = async (context) => {
      for (const [command, ...words] of commands)
        await context.redis.call(
          command,
          words.flatMap((word) => (word[0] === "$" ? placeholders[word.slice(1)](context) : word)),
        );
    };
    const one = define(`${line.replaceAll("$", "")}: ${kind.of}`, size, call, {
      setUp: filling(kind, /\$(key|other)/.test(line) ? keyCount : 0),
      before: line.includes("$own") ? (context) => kind.fill(context, `own:${context.i}`) : undefined,
    });
    return / FIELDS /.test(line) ? one : onBoth(one);
  });
}

/** @type {(define: typeof flat, name: string, kind: Data, size: Case["sizes"] | number, call: Step) => Case} */
const custom = (define, name, kind, size, call) =>
  onBoth(define(`${name}: ${kind.of}`, size, call, { setUp: filling(kind, keyCount) }));

/** @type {(pipeline: import("ioredis").ChainableCommander) => Promise<void>} */
async function execute(pipeline) {
  for (const [error] of await pipeline.exec()) if (error) throw error;
}

/** @type {(method: string) => Step} Reads all pages with the default COUNT. */
const scanning = (method) => (context) => drain(context.redis[method](placeholders.key(context)));
/** @type {Step} */
const pipelinedWrites = ({ redis, keys, members, order, i }) =>
  execute(redis.pipeline(order.slice(0, 300).map((at) => ["hset", keys[i % keyCount], members[at], i])));

/** @type {(command: string) => Case} */
const subscribing = (command) =>
  onBoth(
    linear(
      `${command.toUpperCase()}, pipelined, of N channels`,
      100,
      async ({ subscriber, names, n }) => {
        await Promise.all(names(n).map((channel) => subscriber[command](channel)));
        await subscriber[command.replace("sub", "unsub")](names(n));
      },
      {
        setUp: ({ redis }) => ({ subscriber: redis.duplicate() }),
        tearDown: ({ subscriber }) => subscriber.disconnect(),
      },
    ),
  );

/** @type {Partial<Case>} A second client that is subscribed to N channels. */
const subscribed = {
  async setUp({ redis, names, n }) {
    const [subscriber, channels] = [redis.duplicate(), names(n)];
    await subscriber.subscribe(channels);
    return { subscriber, channels };
  },
  tearDown: ({ subscriber }) => subscriber.disconnect(),
};

const readAll = "local n = 0 for _, key in ipairs(KEYS) do n = n + #redis.call('GET', key) end return n";
const recode = "return #cjson.encode(cjson.decode(redis.call('GET', KEYS[1])))";
const readHash = "return #redis.call('HGETALL', KEYS[1])";

// biome-ignore format: one row per kind of data
const cases = [
  ...rows(linear, data.string, 10_000, ["GET $key", "SET $key $value", "GETEX $key EX 3600", "BITCOUNT $key", "BITOP XOR $target $key $other", "RENAME $key $target; RENAME $target $key"]),
  ...rows(flat, data.string, 100_000, ["APPEND $key tail", "STRLEN $key", "GETRANGE $key 500 599", "SETRANGE $key $index x", "SETBIT $key $index 1", "GETBIT $key $index", "BITFIELD $key INCRBY u8 $index 1", "BITPOS $key 1", "EXPIRE $key 3600; PERSIST $key", "TTL $key"]),
  ...rows(linear, data.entries, 100, ["MGET $members", "MSET $pairs", "EXISTS $members", "MSET $pairs; DEL $members", "KEYS *"]),
  ...rows(flat, data.entries, 1_000, ["INCR $target", "DBSIZE", "RANDOMKEY", "PING", "INFO", "CLIENT LIST", "CLIENT KILL ID 999999", "CLIENT TRACKING ON; CLIENT TRACKING OFF", "CONFIG GET maxmemory", "COMMAND INFO get", "ACL WHOAMI", "MEMORY STATS", "SLOWLOG GET"]),
  custom(linear, "SCAN, all pages", data.entries, 1_000, ({ redis }) => drain(redis.scanStream())),

  ...rows(flat, data.hash, 1_000, ["HGET $key $member", "HSET $key $member 1", "HINCRBY $key $member 1", "HSET $key $new 1; HDEL $key $new", "HRANDFIELD $key 5", "EXPIRE $key 3600", "MEMORY USAGE $key"]),
  ...rows(linear, data.hash, 1_000, ["HGETALL $key", "HMGET $key $members", "HSET $new $pairs", "DEL $own", "COPY $key $target REPLACE"]),
  custom(linear, "HSCAN, all pages", data.hash, 1_000, scanning("hscanStream")),
  custom(linear, "DUMP and RESTORE", data.hash, 1_000, async ({ redis, keys }) => redis.restore("target", 0, await redis.dumpBuffer(keys[0]), "REPLACE")),
  ...rows(flat, data.oneTtl, 1_000, ["HGET $key $member", "HSET $key $new 1; HDEL $key $new", "HLEN $key"]),
  ...rows(flat, data.allTtls, 1_000, ["HGET $key $member", "HINCRBY $key $member 1", "HRANDFIELD $key 5", "HEXPIRE $key 7200 FIELDS 1 $member", "HTTL $key FIELDS 1 $member", "HSETEX $key EX 7200 FIELDS 1 $member 1", "HGETEX $key EX 7200 FIELDS 1 $member"]),
  ...rows(linear, data.allTtls, 1_000, ["HGETALL $key"]),
  custom(linear, "HSCAN, all pages", data.allTtls, 1_000, scanning("hscanStream")),
  ...[data.hash, data.oneTtl].map((kind) => custom(flat, "HSET, 300 pipelined", kind, 2_000, pipelinedWrites)),

  ...rows(flat, data.list, 5_000, ["RPUSH $key $new; LPOP $key", "LPUSH $key $new; LTRIM $key 0 $n", "LINDEX $key $index", "LSET $key $index $new", "LRANGE $key 0 9", "LMOVE $key $other LEFT RIGHT", "RPUSH $key $new; LREM $key -1 $new"]),
  ...rows(linear, data.list, 5_000, ["LRANGE $key 0 -1", "RPUSH $new $members", "LPOS $key $member", "LINSERT $key BEFORE $member $new; LREM $key 1 $new", "LPOP $own $half", "LTRIM $own 0 9"]),
  ...[data.equalItems, data.alternatingItems, data.sparseItems].flatMap((kind) => rows(linear, kind, 5_000, ["LREM $own 0 same"])),
  ...rows(linear, data.alternatingItems, 5_000, ["LPOS $key same COUNT 0"]),

  ...rows(flat, data.set, 1_000, ["SISMEMBER $key $member", "SADD $key $new; SPOP $key", "SRANDMEMBER $key 5", "SMOVE $key $other $member", "SINTER $ten $key", "SDIFF $ten $key"]),
  ...rows(linear, data.set, 1_000, ["SMEMBERS $key", "SADD $new $members", "SREM $own $members", "SPOP $own $half", "SINTERCARD 2 $key $other", "SUNIONSTORE $target $key $other"]),

  ...rows(flat, data.sortedSet, 1_000, ["ZSCORE $key $member", "ZINCRBY $key 1 $member", "ZRANK $key $member", "ZADD $key $n $new; ZPOPMIN $key", "ZREVRANGE $key 0 9 WITHSCORES", "ZRANGEBYSCORE $key $index +inf LIMIT 0 10", "ZCOUNT $key 0 $index", "ZRANDMEMBER $key 5"]),
  ...rows(flat, data.lexicalSet, 1_000, ["ZRANGEBYLEX $key [member:5 + LIMIT 0 10"]),
  ...rows(linear, data.sortedSet, 1_000, ["ZRANGE $key 0 -1 WITHSCORES", "ZADD $new $scored", "ZREM $own $members", "ZREMRANGEBYSCORE $own 0 $half", "ZRANGESTORE $target $key 0 -1", "ZUNIONSTORE $target 2 $key $other"]),

  ...rows(flat, data.sketch, 1_000, ["PFADD $key $new", "PFADD $key $new; PFCOUNT $key", "PFCOUNT $key $other", "PFMERGE $target $key $other"]),
  ...rows(linear, data.sketch, 1_000, ["PFADD $new $members"]),

  custom(linear, "EVAL that reads its declared keys", data.entries, 100, ({ redis, members, n }) => redis.eval(readAll, n, members)),
  custom(linear, "EVAL with cjson", data.json, 9_200, (c) => c.redis.eval(recode, 1, placeholders.key(c))),
  custom(linear, "EVAL with HGETALL", data.hash, 100, (c) => c.redis.eval(readHash, 1, placeholders.key(c))),
  custom(linear, "MULTI of a SET per key, and EXEC", data.entries, 3, ({ redis, names, n, i }) => execute(redis.multi(names(n, i % 100).map((key) => ["set", key, i])))),
  custom(linear, "WATCH, MULTI of one SET, and EXEC", data.entries, 1, ({ redis, members }) => redis.watch(members).then(() => execute(redis.multi().set(members[0], 1)))),
  custom(linear, "GET, pipelined", data.entries, 100, ({ redis, members }) => execute(redis.pipeline(members.map((key) => ["get", key])))),
  subscribing("subscribe"),
  subscribing("psubscribe"),
  onBoth(flat("PUBLISH to one of N channels", 100, ({ redis, subscriber, channels, pick, n }) => Promise.all([once(subscriber, "message"), redis.publish(channels[pick(n)], "hello")]), subscribed)),
  onBoth(linear("PUBSUB CHANNELS of N channels", 100, ({ redis }) => redis.pubsub("CHANNELS"), subscribed)),
];

/** @type {Area} */
export const commands = { name: "commands", runsOn: "servers", cases };
