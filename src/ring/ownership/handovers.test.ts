/** Tests of partition handovers and their interruptions. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { until } from "../../../tests/support/recorder.ts";
import { a, b, c, d, member, Owner } from "../../../tests/support/ring/owner.ts";

let node: Owner;

beforeEach(async () => {
  node = await Owner.start({ partitions: 12 });
});

afterEach(() => {
  node.stop();
});

/** An assignment that this node owns, with the replica `b` as incoming owner. */
const moving = { owner: "a", replicas: ["b"], incoming: "b" };

async function sealed(partition = 0): Promise<void> {
  await until(() => node.events.includes(`seal ${partition}`), "the partition is being sealed");
}

describe("a partition that is handed over", () => {
  test("is synced to the incoming owner, sealed, released and switched, and the new owner drops surplus replicas", async () => {
    for (const step of ["sync", "seal"] as const) node.host.manual.add(step);
    await node.publish({ 0: { owner: "a" } });
    const finish = node.slowHook("release");
    node.takeEvents();
    // Even with no replicas wanted, the incoming owner is a replica for a while.
    await node.publish({ 0: { incoming: "b" } });
    expect(node.takeEvents()).toEqual(["sync 0 b"]);
    expect(node.ownership.movesInProgress).toBe(1);
    await node.host.end("sync 0 b");
    await sealed();
    expect(node.assignment(0)).toMatchObject({ owner: "a", replicas: ["b"], incoming: "b" });
    expect(node.takeEvents()).toEqual(["replicas 0 b1", "seal 0"]);
    expect(node.held.isActive(0)).toBe(false);
    expect(node.held.holds(0)).toBe(true);
    await node.host.end("seal 0");
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["release 0"]);
    expect(node.assignment(0).owner).toBe("a");
    finish();
    await until(() => node.assignment(0).owner === "b", "handed over");
    const { epoch } = node.mapStore.map;
    expect(node.assignment(0)).toMatchObject({
      replicas: ["a"],
      came: "handover",
      ownershipEpoch: epoch,
      term: epoch,
    });
    expect(node.assignment(0)).toMatchObject({ incoming: "", wait: false });
    expect(node.takeEvents()).toEqual(["release 0 done", "hand 0"]);
    expect(node.held.holds(0)).toBe(false);
    expect(node.ownership.movesInProgress).toBe(0);
    // The partition is handed back, and the surplus replica is then dropped.
    await node.publish({ 0: { owner: "a", replicas: ["b"], came: "handover" } });
    await until(() => node.assignment(0).replicas.length === 0, "b is dropped");
    expect(node.takeEvents()).toEqual([
      "keep 0 handover",
      "replicas 0 b1",
      "ready 0",
      "activate 0",
      "replicas 0 -",
    ]);
  });

  test("is batched into one map with up to seven others, one target node at a time", async () => {
    node.host.manual.add("seal");
    const assignments = Array.from({ length: 10 }, () => moving);
    await node.publish({ ...assignments, 10: { owner: "a", replicas: ["c"], incoming: "c" } });
    await sealed(7);
    await node.runtime.settle();
    expect(node.held.active()).toEqual([8, 9, 10]);
    for (const i of [0, 1, 2, 3, 4, 5, 6, 7]) await node.host.end(`seal ${i}`);
    await sealed(9);
    expect(node.bucket.writes).toBe(1);
    expect(node.held.active()).toEqual([10]);
    await Promise.all([node.host.end("seal 8"), node.host.end("seal 9")]);
    await node.host.end("seal 10");
    await until(() => node.assignment(10).owner === "c", "handed over");
    expect(node.bucket.writes).toBe(3);
  });

  test("needs no partition host", async () => {
    node.stop();
    node = await Owner.start({ keeps: false });
    await node.publish({ 0: { owner: "a", incoming: "b" } });
    await until(() => node.assignment(0).owner === "b", "handed over");
    expect(node.assignment(0).replicas).toEqual(["a"]);
  });

  test("moves even if a hook throws", async () => {
    node.release.push(() => Promise.reject(new Error("the hook failed")));
    await node.publish({ 0: moving });
    await until(() => node.assignment(0).owner === "b", "handed over");
  });

  test("isn't sealed until its dead replicas have been dropped", async () => {
    node.dead.add("c1");
    await node.publish({ 0: { ...moving, replicas: ["b", "c"] } });
    await until(() => node.assignment(0).owner === "b", "handed over");
    expect(node.takeEvents().slice(-4)).toEqual(["activate 0", "replicas 0 b1", "seal 0", "hand 0"]);
  });

  test.each([
    ["dead", () => node.dead.add("b1")],
    ["unreachable", () => node.unreachable.add("b1")],
    ["missing its replica", () => node.host.broken.add("b")],
  ])("stays for as long as its next owner is %s", async (_how, change) => {
    node.host.manual.add("sync");
    change();
    await node.publish({ 0: { ...moving, wanted: ["b"] } });
    await until(() => node.assignment(0).replicas.length === 0, "b is dropped");
    await node.runtime.advance(1_000);
    expect(node.assignment(0).owner).toBe("a");
    expect(node.held.isActive(0)).toBe(true);
    expect(node.takeEvents()).not.toContain("seal 0");
  });
});

describe("a move that is cancelled", () => {
  test("while the partition is sealed resumes serving without running a hook", async () => {
    node.recordHooks();
    node.host.manual.add("seal");
    await node.publish({ 0: { ...moving, wanted: ["b"] } });
    await sealed();
    node.takeEvents();
    await node.publish({ 0: { incoming: "" } });
    expect(node.takeEvents()).toEqual(["unseal 0"]);
    expect(node.held.isActive(0)).toBe(true);
    await node.host.end("seal 0");
    await node.runtime.advance(2_000);
    expect(node.takeEvents()).toEqual([]);
    expect(node.assignment(0).owner).toBe("a");
  });

  test("in favour of another node hands the partition to that node", async () => {
    node.host.manual.add("seal");
    await node.publish({ 0: { ...moving, replicas: ["b", "c"] } });
    await sealed();
    node.takeEvents();
    await node.publish({ 0: { incoming: "c" } });
    await until(() => node.events.filter((event) => event === "seal 0").length === 1, "sealed again");
    await node.host.end("seal 0");
    await until(() => node.assignment(0).owner === "c", "handed over");
    expect(node.takeEvents()).toEqual(["unseal 0", "seal 0", "hand 0"]);
  });

  test("while another partition of its batch is being sealed doesn't run onRelease", async () => {
    node.recordHooks();
    node.host.manual.add("seal");
    await node.publish({ 0: { ...moving, wanted: ["b"] }, 1: moving });
    await sealed(1);
    await node.host.end("seal 0");
    node.takeEvents();
    await node.publish({ 0: { incoming: "" } });
    await node.host.end("seal 1");
    await until(() => node.assignment(1).owner === "b", "the other is handed over");
    expect(node.takeEvents()).toEqual(["unseal 0", "release 1", "hand 1"]);
    expect(node.held.isActive(0)).toBe(true);
  });

  test.each(["while onRelease runs", "after onRelease has run"])(
    "%s resumes serving after another onOwn",
    async (when) => {
      node.own.push((of) => void node.events.push(`own ${of.join()}`));
      const finish = node.slowHook("release");
      await node.publish({ 0: { ...moving, wanted: ["b"] } });
      await until(() => node.events.includes("release 0"), "onRelease runs");
      // If the change is sent, it doesn't reach the store. Another map does.
      node.bucket.faults.push("lost");
      if (when === "after onRelease has run") {
        finish();
        await until(() => node.bucket.writes === 1, "the handover was tried");
      }
      node.takeEvents();
      await node.publish({ 0: { incoming: "" } });
      expect(node.held.holds(0)).toBe(true);
      finish();
      await node.runtime.advance(1_000);
      expect(node.takeEvents().slice(-2)).toEqual(["own 0", "unseal 0"]);
      expect(node.held.isActive(0)).toBe(true);
      expect(node.assignment(0).owner).toBe("a");
      // `onRelease` runs again when the partition finally moves.
      await node.publish({ 0: { owner: "c" } });
      await node.runtime.settle();
      expect(node.takeEvents().slice(0, 2)).toEqual(["drop 0", "release 0"]);
    },
  );

  test("by a locally detected crash of the next owner resumes serving", async () => {
    node.host.manual.add("seal");
    await node.publish({ 0: { ...moving, wanted: ["c"] } });
    await sealed();
    node.takeEvents();
    node.dead.add("b1");
    node.ownership.check();
    expect(node.takeEvents()).toEqual(["unseal 0", "sync 0 c"]);
    await until(() => node.assignment(0).replicas.join() === "c", "b is dropped, c is added");
    expect(node.held.isActive(0)).toBe(true);
  });
});

describe("a partition that can't be sealed", () => {
  test.each([
    ["fails", () => node.host.end("seal 0", new Error("unreachable"))],
    ["takes too long", () => node.runtime.advance(1_001)],
  ])("because sealing %s is served meanwhile, and retried with back-off", async (_how, fail) => {
    node.host.manual.add("seal");
    await node.publish({ 0: moving });
    await sealed();
    node.takeEvents();
    await fail();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["unseal 0"]);
    expect(node.held.isActive(0)).toBe(true);
    await node.runtime.advance(160);
    await sealed();
    node.takeEvents();
    await fail();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["unseal 0"]);
    await node.runtime.advance(160);
    expect(node.takeEvents()).toEqual([]);
    await node.runtime.advance(200);
    await sealed();
    await node.host.end("seal 0");
    await until(() => node.assignment(0).owner === "b", "handed over");
    expect(node.takeEvents()).toEqual(["seal 0", "hand 0"]);
  });
});

describe("a handover whose map write is unanswered", () => {
  test("keeps the partition sealed until a map shows its owner", async () => {
    node.bucket.faults.push("late", ...new Array<"lost">(20).fill("lost"));
    await node.publish({ 0: moving });
    await until(() => node.bucket.writes >= 1, "the map write was sent");
    node.takeEvents();
    node.dead.add("b1");
    node.ownership.check();
    await node.runtime.advance(5_000);
    expect(node.bucket.writes).toBeGreaterThan(3);
    expect(node.held.isActive(0)).toBe(false);
    expect(node.takeEvents()).toEqual([]);
    await node.bucket.deliverLate();
    await until(() => node.assignment(0).owner === "b", "the node sees the handover");
    expect(node.takeEvents()).toEqual(["hand 0"]);
  });

  test("completes without a second write if the first was stored", async () => {
    node.bucket.faults.push("stored-unanswered");
    await node.publish({ 0: moving });
    await until(() => node.assignment(0).owner === "b", "handed over");
    await node.runtime.advance(1_000);
    expect(node.bucket.writes).toBe(1);
    expect(node.takeEvents().at(-1)).toBe("hand 0");
  });

  test("is retried on the map that it conflicted with, and stays sealed throughout", async () => {
    node.bucket.faults.push("conflict", "lost");
    await node.publish({ 0: moving });
    await until(() => node.bucket.writes === 1, "the map write was sent");
    node.takeEvents();
    await node.publish({ 1: { owner: "c" } });
    await node.runtime.advance(1_000);
    expect(node.assignment(0).owner).toBe("b");
    expect(node.takeEvents()).toEqual(["hand 0"]);
  });

  test("resumes serving if its change was never sent because another publication hangs", async () => {
    node.host.manual.add("seal");
    await node.publish({ 0: { ...moving, wanted: ["b"] }, 1: moving });
    await sealed(1);
    node.bucket.cutOff = true;
    // A publication by this node that is unrelated to ownership.
    const other = node.mapStore.publish((map) => ({ ...map, epoch: map.epoch + 1 }));
    await until(() => node.bucket.writes === 1, "the map write is pending");
    await Promise.all([node.host.end("seal 0"), node.host.end("seal 1")]);
    await node.runtime.settle();
    expect(node.held.active()).toEqual([]);
    await node.runtime.advance(1_001);
    expect(node.held.active()).toEqual([0, 1]);
    await node.runtime.advance(5_000);
    // Once it is known that nothing can be published, nothing is sealed any more.
    expect(node.takeEvents().filter((event) => event === "seal 0")).toHaveLength(1);
    node.bucket.cutOff = false;
    node.host.manual.clear();
    await node.runtime.advance(2_000);
    await other;
    await until(() => node.assignment(0).owner === "b", "handed over");
  });
});

describe("after a handover whose map this node never saw", () => {
  /** The change is stored, but this node sees only the map after it. */
  async function unseen(assignment: Parameters<Owner["publish"]>[0][0]): Promise<string[]> {
    node.recordHooks();
    node.bucket.faults.push("late", ...new Array<"lost">(20).fill("lost"));
    await node.publish({ 0: { ...moving, replicas: ["b", "c"] } });
    await until(() => node.bucket.writes === 1, "the map write was sent");
    node.bucket.deaf = true;
    await node.bucket.deliverLate();
    await until(() => node.planner.map.assignments[0]!.owner === "b", "the planner sees the new owner");
    node.takeEvents();
    node.bucket.deaf = false;
    await node.publish({ 0: assignment! }, [a, { ...b, dead: "gone" }, c, d]);
    return node.takeEvents();
  }

  test("this node serves its retained data again if it is promoted", async () => {
    const events = await unseen({ owner: "a", replicas: ["c"], came: "promotion" });
    expect(events).toEqual([
      ...["hand 0", "keep 0 promotion", "replicas 0 c1", "own 0", "ready 0", "activate 0"],
    ]);
  });

  test("this node keeps its data as a replica if another replica is promoted", async () => {
    const events = await unseen({ owner: "c", replicas: ["a"], came: "promotion" });
    expect(events).toEqual(["hand 0"]);
  });
});

describe("a handover during which this node", () => {
  test("is declared dead drops the partition and isn't retried", async () => {
    node.recordHooks();
    node.bucket.faults.push("lost");
    await node.publish({ 0: moving, 1: { owner: "a" } });
    await until(() => node.bucket.writes === 1, "the map write was sent");
    node.takeEvents();
    node.ownership.loseAll(member("a", "a2"));
    await node.runtime.advance(5_000);
    expect(node.takeEvents()).toEqual(["drop 0", "drop 1", "release 1"]);
    expect(node.bucket.writes).toBe(1);
    expect(node.assignment(0).owner).toBe("a");
  });

  test("is marked dead in the map drops the partition", async () => {
    node.bucket.faults.push("lost", "lost");
    await node.publish({ 0: moving });
    await until(() => node.bucket.writes === 1, "the map write was sent");
    node.takeEvents();
    const promoted = { owner: "b", replicas: [], came: "promotion" } as const;
    await node.publish({ 0: promoted }, [{ ...a, dead: "silent" }, b, c, d]);
    expect(node.takeEvents()).toEqual(["drop 0"]);
  });

  test("stops: onRelease doesn't run twice", async () => {
    node.recordHooks();
    await node.publish({ 1: { owner: "a" } });
    node.bucket.cutOff = true;
    await node.publish({ 0: moving });
    await until(() => node.bucket.writes === 1, "the map write was sent");
    await node.ownership.stop();
    expect(node.takeEvents().filter((event) => event.startsWith("release"))).toEqual([
      "release 0",
      "release 1",
    ]);
    await node.runtime.advance(5_000);
    expect(node.takeEvents()).toEqual([]);
  });

  test("stops while sealing hands nothing over", async () => {
    node.recordHooks();
    node.host.manual.add("seal");
    await node.publish({ 0: moving });
    await sealed();
    await node.ownership.stop();
    await node.host.end("seal 0");
    await node.runtime.advance(5_000);
    expect(node.takeEvents().filter((event) => event.startsWith("release"))).toEqual(["release 0"]);
    expect(node.bucket.writes).toBe(0);
  });
});
