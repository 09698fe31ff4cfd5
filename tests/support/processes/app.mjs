/**
 * An HTTP application that calls `bindToProcess`. Its argument is JSON with the options of `createCache`,
 * `port`, `entryPoint`, and `shutdown`, which selects the application's own signal handler.
 */
import { createServer } from "node:http";
import { createCache, sharedCache } from "ringcache";

const warnings = [];
process.on("warning", ({ message }) => warnings.push(message));
const {
  port = 0,
  shutdown,
  caches = 1,
  entryPoint = "createCache",
  ...options
} = JSON.parse(process.argv[2]);
const open = { createCache, sharedCache }[entryPoint];
const all = await Promise.all(Array.from({ length: caches }, () => open(options)));
const [cache] = all;
const keys = Array.from({ length: 1_000 }, (_, i) => `key ${i}`);

const routes = {
  fill: async () => (await cache.setMany(keys.map((key) => [key, key]))).size,
  count: async () => (await cache.getMany(keys)).size,
  load: (key) => cache.getOrSet(key, () => Math.random()),
  get: (key) => cache.get(key),
  async near() {
    while (cache.peek(keys[0]) === undefined) await cache.get(keys[0]);
    return { value: cache.peek(keys[0]), warnings };
  },
  joined: () => cache.whenJoined().then(() => cache.node.nodeId),
};
const server = createServer(async (request, response) => {
  const [, route, key] = request.url.split("/");
  response.end(JSON.stringify((await routes[route](key).catch((error) => error.code)) ?? null));
});

const shutdowns = {
  exit: () => process.exit(3),
  raise: (signal) => process.kill(process.pid, signal),
  async graceful(signal) {
    server.close();
    await new Promise((resolve) => setTimeout(resolve, 300));
    await cache.set("farewell", signal);
    await Promise.all(all.map((one) => one.close()));
  },
};
const listen = (signal) => shutdown && process.once(signal, shutdowns[shutdown]);
const removed = () => process.exit(99);
// One listener is added before the binding and one after it.
listen("SIGTERM");
process.on("SIGINT", removed);
await Promise.all(all.map((one) => one.bindToProcess()));
listen("SIGINT");
process.off("SIGINT", removed);
server.listen(port, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
