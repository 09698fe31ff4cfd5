/**
 * A child application that imports the library by its package name. It reads commands as JSON lines, `[id,
 * method, ...arguments]`, and replies with `[id, result]` or `[id, null, error]`.
 *
 * Arguments: `cache` or `ring`, the options, and for a ring the hooks' log file and their duration in
 * milliseconds.
 */
import { appendFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { createCache } from "ringcache";
import { joinRing } from "ringcache/ring";

const [kind, optionsJson, hooksFile, hookMsText] = process.argv.slice(2);
const options = JSON.parse(optionsJson);
const events = [];
let ring;

function say(message) {
  process.stdout.write(`${JSON.stringify(message)}\n`);
}

/** One key per partition. */
const keys = new Map();
function keyOf(partition) {
  for (let i = 0; !keys.has(partition); i++) keys.set(ring.partitionFor(`k${i}`), `k${i}`);
  return keys.get(partition);
}

/**
 * A slow hook that logs its start and end, with the partitions that the node claims to own at those times.
 */
function hook(name) {
  return async (partitions) => {
    const note = (what) => {
      const owned =
        ring === undefined ? [] : partitions.filter((partition) => ring.ownsKey(keyOf(partition)));
      // One small append, so that lines from several processes stay in order.
      appendFileSync(hooksFile, `${JSON.stringify([what, options.node, partitions, owned])}\n`);
    };
    note(`${name} starts`);
    await new Promise((resolve) => setTimeout(resolve, Number(hookMsText)));
    note(`${name} ends`);
  };
}

async function openRing() {
  const hooks = hooksFile === undefined ? {} : { onOwn: hook("own"), onRelease: hook("release") };
  ring = await joinRing({ ...options, ...hooks });
  ring.on("joined", (member) => events.push(["joined", member.id]));
  ring.on("left", (member) => events.push(["left", member.id]));
  ring.on("table", (map, previous) => events.push(["table", map.epoch, previous.epoch]));
  ring.handle("echo", (payload, { from }) => ({ node: ring.nodeId, from, payload }));
  ring.handle("fail", () => {
    throw new Error("no luck today");
  });
  ring.handle("reverse", (bytes) => Uint8Array.from(bytes).reverse());
  ring.handle("owns", (key) => ring.ownsKey(key));
  ring.handle("slow", () => new Promise(() => {}));
  return ring;
}

const target = kind === "cache" ? await createCache(options) : await openRing();
const own = {
  events: () => events,
  /** Starts a load that never finishes. Replies once its factory is running in this process. */
  hold: (key) =>
    new Promise((resolve) => {
      void target.getOrSet(key, () => new Promise(() => resolve()));
    }),
  /** How this node's peer links are secured. */
  links: () => target.node.ring.table.members.find(({ id }) => id === target.node.ring.nodeId).about.links,
  stats: () => (kind === "cache" ? target.node.stats() : target.stats()),
};

createInterface({ input: process.stdin }).on("line", async (line) => {
  const [id, method, ...args] = JSON.parse(line);
  try {
    say([id, (await (own[method] ?? target[method].bind(target))(...args)) ?? null]);
    if (method === "close") process.exit(0);
  } catch (error) {
    say([id, null, { code: error.code, message: error.message, outcome: error.outcome }]);
  }
});
say(["ready"]);
