import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { a, b, c, d, member, Owner } from "../../../tests/support/ring/owner.ts";
import { silentLog } from "../../telemetry/log.ts";
import { type ChangeRequest, GatheredChanges } from "./gathered-changes.ts";

/** Enough additional members to make the cluster count as large. */
const others = ["e", "f", "g", "h", "i"].map((id) => member(id));
const all = [a, b, c, d, ...others];
const gatherMs = 10;

let node: Owner;
/** The coordinator's instance, which has its own connection to the store. */
let gathered: GatheredChanges;

beforeEach(async () => {
  node = await Owner.start();
  gathered = new GatheredChanges({ runtime: node.runtime, log: silentLog, mapStore: node.planner });
});

afterEach(() => node.stop());

/** A change request from b, the owner of partition 1. */
function askedByB(epoch: number, writer: string): ChangeRequest {
  const { ownershipEpoch } = node.planner.map.assignments[1]!;
  return {
    base: { epoch, writer },
    owner: b,
    changes: [{ partition: 1, since: ownershipEpoch, kind: "add", member: c }],
  };
}

const moving = { 0: { owner: "a", wanted: ["d"] }, 1: { owner: "b", wanted: ["c"] } };

describe("in a large cluster", () => {
  test("concurrent changes from several owners are published as one map", async () => {
    node.gather = async (asked) => gathered.add(asked);
    await node.publish(moving, all);
    const { epoch, writer } = node.planner.map;
    gathered.add(askedByB(epoch, writer));
    await node.runtime.advance(gatherMs);
    expect(node.mapStore.map.epoch).toBe(epoch + 1);
    expect([0, 1].map((partition) => node.assignment(partition))).toMatchObject([
      { replicas: ["d"], term: epoch + 1 },
      { replicas: ["c"], term: epoch + 1 },
    ]);
  });

  test("a change based on an earlier map isn't applied to a later one", async () => {
    await node.publish({ 1: { owner: "b", wanted: ["c"] } }, all);
    const { epoch, writer } = node.planner.map;
    const asked = askedByB(epoch, writer);
    gathered.add(asked);
    await node.publish({ 2: { owner: "b" } }, all);
    await node.runtime.advance(gatherMs);
    expect(node.planner.map.epoch).toBe(epoch + 1);
    // Nor to a different map with the same epoch.
    gathered.add({ ...asked, base: { epoch: epoch + 1, writer } });
    await node.runtime.advance(gatherMs);
    expect(node.planner.map.epoch).toBe(epoch + 1);
  });

  test("an owner publishes its changes itself if the coordinator is unreachable", async () => {
    await node.publish(moving, all);
    expect(node.assignment(0).replicas).toEqual(["d"]);
  });

  test("an owner publishes its changes itself if the coordinator doesn't", async () => {
    node.gather = () => Promise.resolve();
    await node.publish(moving, all);
    expect(node.assignment(0).replicas).toEqual([]);
    await node.runtime.advance(200);
    expect(node.assignment(0).replicas).toEqual(["d"]);
  });

  test("an owner whose changes always come too late publishes them itself in the end", async () => {
    let asked = 0;
    node.gather = async () => {
      asked++;
      await node.planner.publish((map) => ({ ...map, epoch: map.epoch + 1 }));
    };
    await node.publish(moving, all);
    await node.runtime.advance(1_000);
    expect(node.assignment(0).replicas).toEqual(["d"]);
    expect(asked).toBeGreaterThan(1);
  });
});
