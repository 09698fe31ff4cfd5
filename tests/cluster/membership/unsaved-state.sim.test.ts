import { expect, test } from "vitest";
import { isAtRest } from "../../../src/ring/partition-map/partition-map.ts";
import { Ring } from "../../../src/ring/ring.ts";
import { Fleet } from "../../simulation/fleet.ts";

test("a node that has left releases its unsaved state only as lost", async () => {
  const fleet = new Fleet();
  const reasons = new Set<string>();
  const other = await fleet.sim.settle(Ring.join(fleet.prepare("a").options), 30_000);
  const joined = Ring.join({
    ...fleet.prepare("b", { drainTimeoutMs: 1_000 }).options,
    whenHookFails: "retry",
    onRelease(_, { reason, ring }) {
      if (ring.state === "left" || ring.state === "closed") reasons.add(reason);
      throw new Error("the database is down");
    },
  });
  const ring = await fleet.sim.settle(joined, 30_000);
  await fleet.until(() => ring.ownedPartitions().length > 0 && isAtRest(other.map));
  const closed = ring.close().catch((error: unknown) => error);
  await fleet.until(() => ring.state === "left");
  // A slow store keeps the node resigning while the next retry is due.
  fleet.store.faults = { ...fleet.store.faults, delayMs: [400, 400] };
  expect(await fleet.sim.settle(closed, 30_000)).toMatchObject({ code: "HOOK_FAILED" });
  expect([...reasons]).toEqual(["lost"]);
});
