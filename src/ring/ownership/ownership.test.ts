import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { until } from "../../../tests/support/recorder.ts";
import { a, b, c, d, member, Owner } from "../../../tests/support/ring/owner.ts";

let node: Owner;

beforeEach(async () => {
  node = await Owner.start();
});

afterEach(() => node.stop());

describe("a newly assigned partition", () => {
  test("is served once its replicas are up to date, and only if this incarnation is its live owner", async () => {
    await node.publish({ 0: { owner: "a", replicas: ["b", "c"], wanted: ["b", "c"] }, 1: { owner: "b" } });
    expect(node.takeEvents()).toEqual(["keep 0 empty", "replicas 0 b1,c1", "ready 0", "activate 0"]);
    expect([0, 1].map((partition) => node.held.isActive(partition))).toEqual([true, false]);
    await node.publish({ 2: { owner: "a" } }, [member("a", "a2"), b, c]);
    expect(node.takeEvents()).toEqual(["drop 0"]);
    await node.publish({}, [{ ...a, dead: "silent" }, b, c]);
    expect(node.takeEvents()).toEqual([]);
    expect(node.held.active()).toEqual([]);
  });

  test("is served in the same tick if there are no hooks and no host", async () => {
    node.stop();
    node = await Owner.start({ keeps: false });
    let served: boolean | undefined;
    node.mapStore.subscribe(() => {
      served = node.held.isActive(0);
    });
    await node.publish({ 0: { owner: "a" } });
    expect(served).toBe(true);
  });

  test("is served after onOwn has finished or thrown, and the host learns how it was acquired", async () => {
    const finish = node.slowHook("own");
    node.own.push(() => {
      throw new Error("the hook failed");
    });
    node.own.push((of) => void node.events.push(`second ${of.join()}`));
    await node.publish({ 0: { owner: "a", came: "promotion" }, 1: { owner: "a", came: "handover" } });
    expect(node.takeEvents()).toEqual([
      "keep 0 promotion",
      "replicas 0 -",
      "keep 1 handover",
      "replicas 1 -",
      "own 0",
    ]);
    expect(node.held.isActive(0)).toBe(false);
    expect(node.held.holds(0)).toBe(true);
    // A move is planned meanwhile, but no sync starts before the partition is served.
    await node.publish({ 0: { incoming: "b" } });
    expect(node.takeEvents()).toEqual([]);
    node.host.manual.add("sync");
    finish();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual([
      // The two partitions have different reasons, so each has its own call.
      ...["own 0 done", "second 0", "ready 0", "own 1", "activate 0", "sync 0 b"],
      ...["own 1 done", "second 1", "ready 1", "activate 1"],
    ]);
  });

  test("is ignored by a node that has left, which would otherwise empty its replicas", async () => {
    await node.publish({ 0: { owner: "a", replicas: ["b"] }, 1: { owner: "b", replicas: ["a", "c"] } });
    node.takeEvents();
    node.departure.state = "left";
    await node.publish({ 1: { owner: "a", replicas: ["c"], came: "promotion" } });
    expect(node.takeEvents()).toEqual([]);
    expect([0, 1].map((partition) => node.held.holds(partition))).toEqual([true, false]);
  });

  test("waits for the current replicas if they change during activation", async () => {
    node.host.manual.add("ready");
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["b"] } });
    await node.publish({ 0: { replicas: ["b", "c"] } });
    expect(node.takeEvents()).toEqual(["keep 0 empty", "replicas 0 b1", "ready 0", "replicas 0 b1,c1"]);
    await node.host.end("ready 0");
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["ready 0"]);
    await node.host.end("ready 0");
    await until(() => node.held.isActive(0), "active");
  });

  test("is retried if its replicas can't be brought up to date", async () => {
    node.host.manual.add("ready");
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["b"] } });
    await node.host.end("ready 0", new Error("a bug"));
    await node.runtime.advance(200);
    await node.host.end("ready 0");
    await until(() => node.held.isActive(0), "active");
  });

  test("isn't activated by the onOwn of an earlier ownership epoch", async () => {
    const gates: (() => void)[] = [];
    node.own.push(
      (of) =>
        new Promise<void>((resolve) => {
          node.events.push(`own ${of.join()}`);
          gates.push(resolve);
        }),
    );
    node.release.push((of) => void node.events.push(`release ${of.join()}`));
    await node.publish({ 0: { owner: "a" } });
    await node.publish({ 0: { owner: "b" } });
    await node.publish({ 0: { owner: "a" } });
    expect(node.takeEvents()).toEqual([
      "keep 0 empty",
      "replicas 0 -",
      "own 0",
      "drop 0",
      "keep 0 empty",
      "replicas 0 -",
    ]);
    gates[0]!();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["release 0", "own 0"]);
    expect(node.held.isActive(0)).toBe(false);
    gates[1]!();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["ready 0", "activate 0"]);
  });
});

describe("a partition whose previous owner may still be serving", () => {
  test("delays activation and onOwn until the takeover delay has passed or is lifted", async () => {
    node.recordHooks();
    node.waitMs = 500;
    await node.publish({ 0: { owner: "a", wait: true }, 1: { owner: "a" } });
    expect(node.takeEvents().slice(-3)).toEqual(["own 1", "ready 1", "activate 1"]);
    node.waitMs = 300;
    await node.runtime.advance(501);
    expect(node.takeEvents()).toEqual([]);
    node.waitMs = 0;
    await node.runtime.advance(301);
    expect(node.takeEvents()).toEqual(["own 0", "ready 0", "activate 0"]);

    node.waitMs = Number.POSITIVE_INFINITY;
    await node.publish({ 2: { owner: "a", wait: true }, 3: { owner: "a", wait: true } });
    await node.runtime.advance(100_000);
    expect([2, 3].map((partition) => node.held.isActive(partition))).toEqual([false, false]);
    node.waitMs = 0;
    node.ownership.check();
    await node.runtime.settle();
    expect(node.takeEvents().slice(-5)).toEqual([
      "own 2,3",
      "ready 2",
      "ready 3",
      "activate 2",
      "activate 3",
    ]);
  });

  test("doesn't run onRelease if it is reassigned before onOwn", async () => {
    node.recordHooks();
    node.waitMs = 500;
    await node.publish({ 0: { owner: "a", wait: true } });
    await node.publish({ 0: { owner: "b", wait: false } });
    node.waitMs = 0;
    await node.runtime.advance(1_000);
    expect(node.takeEvents()).toEqual(["keep 0 empty", "replicas 0 -", "drop 0"]);
  });
});

describe("a partition that is taken away", () => {
  test("is dropped, and its onRelease runs once", async () => {
    node.recordHooks();
    await node.publish({ 0: { owner: "a" }, 1: { owner: "a" } });
    node.takeEvents();
    await node.publish({ 0: { owner: "b" } });
    expect(node.takeEvents()).toEqual(["drop 0", "release 0"]);
    node.ownership.loseAll(member("a", "a2"));
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["drop 1", "release 1"]);
    expect(node.held.active()).toEqual([]);
    // A map with the old incarnation assigns this node nothing. One with the new incarnation does.
    await node.publish({ 2: { owner: "a" } });
    expect(node.takeEvents()).toEqual([]);
    await node.publish({ 1: { owner: "a", ownershipEpoch: 99 } }, [member("a", "a2"), b, c, d]);
    expect(node.takeEvents().slice(0, 1)).toEqual(["keep 1 empty"]);
  });

  test("and given back in maps that this node missed is activated again", async () => {
    node.recordHooks();
    await node.publish({ 0: { owner: "a" } });
    node.takeEvents();
    await node.publish({ 0: { owner: "a", ownershipEpoch: 50, term: 50 } });
    expect(node.takeEvents()).toEqual([
      ...["drop 0", "keep 0 empty", "replicas 0 -", "release 0", "own 0", "ready 0", "activate 0"],
    ]);
  });

  test("cancels its replica syncs, unless the map lists their target", async () => {
    node.host.manual.add("sync");
    const assignment = { owner: "a", wanted: ["b", "c"] };
    await node.publish({ 0: assignment, 1: assignment, 2: assignment });
    node.takeEvents();
    // Both additions to partition 1 are still unanswered when it is taken away.
    node.bucket.faults.push("late");
    await Promise.all([node.host.end("sync 1 b"), node.host.end("sync 1 c")]);
    await until(() => node.bucket.writes === 1, "the addition was sent");
    node.bucket.cutOff = true;
    await node.publish({ 0: { owner: "d" }, 1: { owner: "b", came: "promotion" } });
    expect(node.takeEvents()).toEqual(["forget 0 b", "forget 0 c", "drop 0", "forget 1 c", "drop 1"]);
    node.ownership.loseAll(member("a", "a2"));
    expect(node.takeEvents()).toEqual(["forget 2 b", "forget 2 c", "drop 2"]);
  });

  test("by fencing publishes no more changes, and doesn't cancel a sync whose target may have been added", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", replicas: ["c"], wanted: ["b", "c"] } });
    node.bucket.faults.push("late");
    await node.host.end("sync 0 b");
    await until(() => node.bucket.writes === 1, "the addition was sent");
    node.takeEvents();
    node.ownership.loseAll(member("a", "a2"));
    node.dead.add("c1");
    node.ownership.check();
    expect(node.takeEvents()).toEqual(["drop 0"]);
    await node.runtime.advance(5_000);
    expect(node.bucket.writes).toBe(1);
    await node.bucket.deliverLate();
    await until(() => node.assignment(0).replicas.join() === "c,b", "the map lists the new replica");
    expect(node.takeEvents()).toEqual([]);
  });
});

describe("a node that stops", () => {
  test("runs onRelease only for partitions that had onOwn, and publishes no more changes", async () => {
    node.recordHooks();
    node.waitMs = 500;
    node.host.manual.add("sync");
    await node.publish({
      0: { owner: "a", wanted: ["b"] },
      1: { owner: "a" },
      2: { owner: "a", wait: true },
    });
    node.takeEvents();
    const stopped = node.ownership.stop();
    await node.host.end("sync 0 b");
    await stopped;
    node.dead.add("b1");
    node.ownership.check();
    await node.publish({ 3: { owner: "a" } });
    await node.runtime.advance(10_000);
    expect(node.takeEvents()).toEqual(["release 0,1"]);
    expect(node.bucket.writes).toBe(0);
    expect(node.held.holds(0)).toBe(false);
  });

  test("waits for running hooks", async () => {
    const finish = node.slowHook("own");
    node.release.push((of) => void node.events.push(`release ${of.join()}`));
    await node.publish({ 0: { owner: "a" } });
    node.takeEvents();
    const stopped = node.ownership.stop();
    finish();
    await stopped;
    expect(node.takeEvents()).toEqual(["own 0 done", "release 0"]);
  });
});
