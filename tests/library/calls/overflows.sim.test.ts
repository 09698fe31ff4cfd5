/** Bounded tables that fill up must not lose sessions, and must forget what has gone. */
import { expect, test, vi } from "vitest";
import { RingcacheSessionStore } from "../../../src/adapters/session.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { LazyFree } from "../../../src/node/partition/lazy-free.ts";
import { PeerKind } from "../../../src/ring/rpc/peer-kinds.ts";
import { invalidationsMax } from "../../../src/storage/invalidations.ts";
import { quietCluster } from "../../simulation/quiet-cluster.ts";

const range = (length: number) => Array.from({ length }, (_, i) => i);
const codeOf = (error: { code: string }) => error.code;

/** A partition with a logged-in user, whose sweeps have fallen behind until `sweeps` is restored. */
async function start() {
  const world = await quietCluster(1, { partitions: 1, backups: 0 });
  const [cache] = world.caches;
  const store = new RingcacheSessionStore(cache as Cache, { userOf: (session) => session.user });
  await world.settle(new Promise((resolve) => store.set("s1", { cookie: {}, user: 7 } as never, resolve)));
  const userOf = () =>
    world.settle(new Promise((resolve) => store.get("s1", (_, session) => resolve(Object(session).user))));
  expect(await userOf()).toBe(7);
  return { ...world, cache, userOf, sweeps: vi.spyOn(LazyFree.prototype, "step").mockReturnValue(0) };
}

test("more invalidated tags than a partition can hold log nobody out", async ({ onTestFinished }) => {
  const { cache, settle, sweeps, userOf } = await start();
  onTestFinished(() => sweeps.mockRestore());
  const tags = range(invalidationsMax + 100).map((i) => `tag:${i}`);
  await settle(Promise.all(tags.map((tag) => cache.set(tag, "", { tags: [tag] }))));
  // In a watched partition, every tag prefers a marker.
  const watch = cache.watch({ prefix: "tag:" });
  await settle(watch.next());
  await settle(cache.invalidateTag(tags));
  expect([await userOf(), (await settle(cache.getMany(tags))).size]).toEqual([7, 0]);
  await watch.return!();
});

test.for(["tags of many entries", "namespaces", "exempt namespaces"])(
  "an invalidation of too many %s is refused until they are swept, and logs nobody out",
  async (kind, { onTestFinished }) => {
    const { cache, settle, sweeps, userOf, wait } = await start();
    onTestFinished(() => sweeps.mockRestore());
    const names = range(invalidationsMax + 64).map((i) => `n${i}`);
    const spaceOf = (name: string) => cache.namespace(name, { evict: kind !== "exempt namespaces" });
    const isTags = kind === "tags of many entries";
    for (let i = 0; i < names.length; i += 64) {
      const some = names.slice(i, i + 64);
      const entries = range(40).map((n) => [`${i}:${n}`, ""] as const);
      await (isTags
        ? cache.setMany(entries, { tags: some })
        : Promise.all(some.map((name) => spaceOf(name).set("k", ""))));
    }
    const remove = (name: string) =>
      (isTags ? cache.invalidateTag(name) : spaceOf(name).clear({ all: kind === "namespaces" })).catch(
        codeOf,
      );
    const ends = await settle(Promise.all(names.map(remove)));
    expect([await userOf(), [...new Set(ends)]]).toEqual([7, [undefined, "OVERLOADED"]]);
    sweeps.mockRestore();
    await wait(2_000);
    expect([await settle(remove(names.at(-1)!)), await userOf()]).toEqual([undefined, 7]);
  },
);

test("a new owner sends nothing to clients that left long ago", async () => {
  const { caches, cluster, nodes, settle, wait } = await quietCluster(3, {});
  const keys = range(20).map((i) => `row:${i}`);
  await settle(caches[0].setMany(keys.map((key) => [key, key])));
  const client = cluster.start("c1", "client");
  await wait(3_000);
  for (const _ of range(6)) await settle(client.library!.getMany(keys)).then(() => wait(200));
  expect(client.library!.peek(keys[0]!)).toBe(keys[0]);
  await settle(cluster.leave(client));
  const { incarnation } = client.cache!.ring;
  const isForgotten = () => nodes.every(({ cache }) => !cache!.ring.departed().has(incarnation));
  await wait(1_000);
  while (!isForgotten()) await wait(60_000);
  const spies = nodes.map(({ cache }) => vi.spyOn(cache!.ring.relay, "call"));
  cluster.kill(nodes[2]!);
  await settle(caches[0].setMany(keys.map((key) => [key, "new"])));
  const revoked = spies.flatMap(({ mock }) => mock.calls).filter(([, kind]) => kind === PeerKind.near);
  const receivers = revoked.map(([to]) => to.id);
  expect([receivers.includes("n1"), receivers.includes("c1")]).toEqual([true, false]);
});
