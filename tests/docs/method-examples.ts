/**
 * The example of each method of `Cache`, in the order of the API reference. `examples.test.ts` runs each on an empty cache,
 * and compares a line's value with the expression in its comment.
 */
export const methodExamples: Readonly<Record<string, string>> = {
  getOrSet: `
await cache.getOrSet("user:1", async () => "Alice", { ttl: "10m" }); // "Alice"
await cache.getOrSet("user:1", async () => "Bob"); // "Alice"`,
  getOrSetMany: `
const names = await cache.getOrSetMany(["1", "2"], ({ keys }) => keys.map((id) => [id, "user " + id]));
names.get("2"); // "user 2"`,
  get: `
await cache.set("a", 1);
await cache.get("a"); // 1`,
  getMany: `
await cache.set("a", 1);
[...(await cache.getMany(["a", "b"]))]; // [["a", 1]]`,
  peek: `
await cache.set("a", 1);
cache.peek("a") ?? (await cache.get("a")); // 1`,
  has: `
await cache.has("a"); // false`,
  entry: `
await cache.set("a", 1, { tags: ["prices"] });
(await cache.entry("a")).tags; // ["prices"]`,
  set: `
await cache.set("a", 1, { ttl: "10m" });
(await cache.set("a", 2, { if: "absent" })).stored; // false`,
  setMany: `
(await cache.setMany([["a", 1], ["b", 2]], { ttl: "10m" })).errors.size; // 0`,
  compareAndSet: `
await cache.compareAndSet("order", undefined, "open"); // true
await cache.compareAndSet("order", "paid", "sent"); // false`,
  update: `
await cache.update("cart", (items = []) => [...items, "book"]); // ["book"]`,
  increment: `
await cache.increment("visits", 5, { ttl: "1h" }); // 5`,
  touch: `
await cache.set("a", 1, { ttl: "10m" });
await cache.touch("a", "1h"); // true`,
  expire: `
await cache.set("a", 1, { ttl: "10m", stale: "1h" });
await cache.expire("a"); // true
(await cache.entry("a")).isStale; // true`,
  delete: `
await cache.set("a", 1);
await cache.delete("a"); // true`,
  deleteMany: `
await cache.set("a", 1);
[...(await cache.deleteMany(["a", "b"]))]; // [["a", true], ["b", false]]`,
  pull: `
await cache.set("code", 1234);
await cache.pull("code"); // 1234
await cache.pull("code"); // undefined`,
  invalidateTag: `
await cache.set("a", 1, { tags: ["prices"] });
await cache.invalidateTag(["prices", "stock"]);
await cache.get("a"); // undefined`,
  clear: `
await cache.set("a", 1);
await cache.clear({ only: "cached" });
await cache.get("a"); // undefined`,
  keys: `
await cache.set("user:1", "Alice");
for await (const key of cache.keys({ prefix: "user:" })) {
  key; // "user:1"
}`,
  entries: `
await cache.set("a", 1);
for await (const entry of cache.entries()) {
  entry; // ["a", 1]
}`,
  watch: `
for await (const change of cache.watch({ key: "a" })) {
  if (change.type === "gap") await cache.set("a", 1);
  else {
    change; // { type: "set", key: "a" }
    break;
  }
}`,
  rateLimit: `
(await cache.rateLimit("alice", { name: "login", limit: 5, window: "15m" })).remaining; // 4`,
  lock: `
const lock = await cache.lock("invoices", { ttl: "10m" });
await cache.lock("invoices", { ttl: "10m" }); // undefined
await lock.release(); // true`,
  namespace: `
await cache.namespace("users", { defaults: { ttl: "10m" } }).set("1", "Alice");
await cache.get("users:1"); // "Alice"`,
  redisUrl: `
const redis = new Redis(await cache.redisUrl());
await redis.ping(); // "PONG"
await redis.quit();`,
  status: `
await cache.whenJoined();
(await cache.status()).members.length; // 1`,
  metrics: `
await cache.whenJoined();
(await cache.metrics()).includes("ringcache_memory_used_bytes"); // true`,
  whenJoined: `
await cache.whenJoined();
(await cache.status()).coordination; // "connected"`,
  bindToProcess: `
await cache.bindToProcess({ reportReady: false });`,
  close: `
await cache.close();
await cache.get("a").catch((error) => error.code); // "CLOSED"`,
  "[Symbol.asyncDispose]": `
await using closedAtEndOfScope = cache;`,
};
