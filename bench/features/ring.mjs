/** The calls and lookups of `ringcache/ring`. */
import { flat, linear } from "./case.mjs";

/** @import { Area, Case, Step } from "./case.mjs" */

/** @type {(name: string, call: Step, redis?: Step) => Case} */
const withPayload = (name, call, redis) =>
  linear(`${name} with N bytes`, 1_000, call, { setUp: ({ text, n }) => ({ payload: text(n) }), redis });
/** @type {Step} */
const echo = ({ redis, payload }) => redis.echo(JSON.stringify(payload));

/** @type {Area} */
export const ring = {
  name: "ring",
  runsOn: "applications",
  async open({ isRedis, coordination, load }) {
    if (isRedis) return {};
    const { joinRing } = await load("ring/index.js");
    const ring = await joinRing({
      coordination,
      platform: "ring",
      handlers: { serial: (payload) => payload },
    });
    ring.handle("echo", (payload) => payload);
    await ring.waitForNodes(3);
    await ring.waitForPartitions();
    return { ring, peer: ring.table.members.find(({ id }) => id !== ring.nodeId).id };
  },
  // biome-ignore format: one row per case
  cases: [
    withPayload("Ring.call", ({ ring, peer, payload }) => ring.call(peer, "echo", payload), echo),
    withPayload("Ring.callOwner", ({ ring, i, payload }) => ring.callOwner(`${i}`, "echo", payload), echo),
    withPayload("Ring.callOwner of a serial handler", ({ ring, i, payload }) => ring.callOwner(`${i}`, "serial", payload), echo),
    withPayload("Ring.broadcast", ({ ring, payload }) => ring.broadcast("echo", payload)),
    linear("Ring.callOwner, N at once", 100, ({ ring, names, n }) => Promise.all(names(n).map((key) => ring.callOwner(key, "serial", 1))), { redis: ({ redis, names, n }) => redis.pipeline(names(n).map((key) => ["echo", key])).exec() }),
    linear("Ring.partitionFor, Ring.nodeFor and Ring.ownsKey of N bytes", 20, ({ ring, key }) => [ring.partitionFor(key), ring.nodeFor(key), ring.ownsKey(key)], { setUp: ({ text, n }) => ({ key: text(n) }) }),
    linear("Ring.nodeForPartition, Ring.serves and Ring.holds of N partitions", 6, ({ ring, n }) => Array.from({ length: n }, (_, i) => [ring.nodeForPartition(i % 64), ring.serves(i % 64), ring.holds(i % 64)])),
    flat("Ring.ownedPartitions and Ring.stats", [1, 1], ({ ring }) => [ring.ownedPartitions(), ring.stats()]),
  ],
};
