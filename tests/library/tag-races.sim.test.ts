import { expect, test } from "vitest";
import { quietCluster } from "../simulation/quiet-cluster.ts";
import { tagRaces } from "../simulation/worlds/tag-races.ts";

test("an invalidated entry is gone everywhere, although a slow node had not seen its removal", async () => {
  for (let seed = 1; seed <= 20; seed++) expect(await tagRaces(seed), `seed ${seed}`).toEqual([]);
});

test.each([
  { fault: "its link breaks", kills: false },
  { fault: "its owner dies", kills: true },
])("an invalidation is executed once, although $fault before the reply", async ({ kills }) => {
  const { caches, cluster, nodes, settle, wait } = await quietCluster(3, { near: undefined });
  const { ring } = nodes[0]!.cache!;
  const key = Array.from({ length: 99 }, (_, i) => `key-${i}`).find((one) => {
    const { owner, replicas } = ring.map.assignments[ring.partitionFor(one)]!;
    return owner === "n2" && replicas[0] === "n3";
  })!;
  await settle(caches[2]!.set(key, "old", { tags: ["tag"] }));
  cluster.network.cutOneWay("n2", "n1");
  const invalidated = caches[0].invalidateTag("tag");
  await wait(10);
  expect(await settle(caches[2]!.get(key))).toBeUndefined();
  await settle(caches[2]!.set(key, "new", { tags: ["tag"] }));
  if (kills) cluster.kill(nodes[1]!);
  cluster.network.reset("n1", "n2");
  cluster.network.heal();
  await settle(invalidated);
  expect(await settle(caches[2]!.get(key))).toBe("new");
});

test.each([
  { partitions: 64, calls: 1_500 },
  { partitions: 1_024, calls: 100 },
])(
  "$calls unanswered invalidations of $partitions partitions leave room for later operations",
  async ({ partitions, calls }) => {
    const {
      caches: [cache],
      settle,
    } = await quietCluster(4, { partitions, near: undefined });
    const keys = Array.from({ length: 5 * partitions }, (_, i) => `key-${i}`);
    await settle(
      cache.setMany(
        keys.map((key) => [key, "old"]),
        { tags: [`tag-${calls - 1}`] },
      ),
    );
    const invalidated = Array.from({ length: calls }, (_, i) => cache.invalidateTag(`tag-${i}`));
    const [found] = await settle(Promise.all([cache.getMany(keys), ...invalidated]));
    expect(found.size).toBe(0);
  },
);
