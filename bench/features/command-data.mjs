/** The data on which the `features` benchmark runs Redis commands. Each kind fills one key with N of something. */

/**
 * @import { Context } from "./case.mjs"
 * @typedef {{ of: string, fill(context: Context & { members: string[] }, key: string): Promise<unknown> }} Data
 */

const membersAtOnce = 5_000;

/** @type {(of: string, command: string, argsOf: (member: string, index: number) => unknown) => Data} */
const collection = (of, command, argsOf) => ({
  of,
  async fill({ redis, members }, key) {
    for (let from = 0; from < members.length; from += membersAtOnce) {
      const args = members.slice(from, from + membersAtOnce).flatMap((member, i) => argsOf(member, from + i));
      await redis.call(command, key, args);
    }
  },
});

export const hash = collection("N fields", "HSET", (field, index) => [field, index]);
export const list = collection("N items", "RPUSH", (item) => item);
export const equalItems = collection("N equal items", "RPUSH", () => "same");
export const alternatingItems = collection("N items, every other equal", "RPUSH", (item, i) =>
  i % 2 ? item : "same",
);
export const sparseItems = collection("N items, one in 100 equal", "RPUSH", (item, i) =>
  i % 100 ? item : "same",
);
export const set = collection("N members", "SADD", (member) => member);
export const sortedSet = collection("N scored members", "ZADD", (member, index) => [index, member]);
export const lexicalSet = collection("N members of one score", "ZADD", (member) => [0, member]);
export const sketch = collection("N counted members", "PFADD", (member) => member);

/** @type {(of: string, countOf: (n: number) => number) => Data} The baseline's fields have no TTL, which needs Redis 7.4. */
const timedHash = (of, countOf) => ({
  of,
  async fill(context, key) {
    await hash.fill(context, key);
    const fields = context.members.slice(0, countOf(context.n));
    if (!context.isRedis) await context.redis.call("HEXPIRE", key, 3_600, "FIELDS", fields.length, fields);
  },
});
export const oneTtl = timedHash("N fields, one with a TTL", () => 1);
export const allTtls = timedHash("N fields with TTLs", (n) => n);

/** @type {Data} */
export const string = { of: "N bytes", fill: ({ redis, text, n }, key) => redis.set(key, text(n)) };
/** @type {Data} Each member is a key. */
export const entries = { of: "N entries", fill: ({ store, members }) => store(members) };
/** @type {Data} */
export const json = {
  of: "N bytes of JSON",
  fill({ redis, text, pick, n }, key) {
    const rows = Array.from({ length: Math.ceil(n / 92) }, (_, id) => ({
      id,
      name: text(30),
      price: pick(10_000) / 100,
      tags: [text(6), text(6)],
    }));
    return redis.set(key, JSON.stringify(rows));
  },
};
