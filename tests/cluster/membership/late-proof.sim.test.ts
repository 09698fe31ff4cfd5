import { expect, test } from "vitest";
import { markDead } from "../../../src/ring/membership/mark-dead.ts";
import { memberOf } from "../../../src/ring/partition-map/partition-map.ts";
import { Fleet } from "../../simulation/fleet.ts";

test("replicas take over without waiting for the lease if a member is marked dead before they have proven its crash", async () => {
  const fleet = new Fleet();
  const apps = await fleet.found(["a", "b", "c"], { leaseMs: 60_000 });
  await fleet.wait(30_000);
  const victim = apps.find(({ node }) => node!.ring.coordinator !== node!.nodeId)!;
  const { map, nodeId } = victim.node!.ring;
  const { coordination, clusterName } = fleet.operator();
  const bucket = await fleet.sim.settle(coordination.openBucket(`${clusterName}-members`), 1_000);
  victim.process.crash();
  const { revision } = (await fleet.sim.settle(bucket.get(nodeId), 1_000))!;
  const marked = markDead(bucket, memberOf(map, nodeId)!, { record: undefined, revision });
  expect(await fleet.sim.settle(marked, 1_000)).toBeDefined();
  expect(await fleet.read(apps.find((app) => app !== victim)!)).toEqual(["kept"]);
});
