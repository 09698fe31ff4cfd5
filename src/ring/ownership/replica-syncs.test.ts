/** Tests of how an owner maintains its partitions' replicas. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { until } from "../../../tests/support/recorder.ts";
import { a, b, c, d, member, Owner } from "../../../tests/support/ring/owner.ts";

let node: Owner;

beforeEach(async () => {
  node = await Owner.start({ partitions: 24 });
});

afterEach(() => node.stop());

const syncs = (): string[] => node.takeEvents().filter((event) => event.startsWith("sync"));

describe("a missing replica", () => {
  test("is synced and added before surplus replicas are dropped", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", replicas: ["d"], wanted: ["b", "c"] } });
    expect(node.takeEvents().slice(-3)).toEqual(["activate 0", "sync 0 b", "sync 0 c"]);
    await node.host.end("sync 0 b");
    await until(() => node.assignment(0).replicas.join() === "d,b", "b is added");
    expect(node.takeEvents()).toEqual(["replicas 0 d1,b1"]);
    await node.host.end("sync 0 c");
    await until(() => node.assignment(0).replicas.join() === "b,c", "c is added, d is dropped");
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["replicas 0 d1,b1,c1", "replicas 0 b1,c1"]);
    const { term } = node.assignment(0);
    expect(term).toBe(node.mapStore.map.epoch);
    expect(node.assignment(0).ownershipEpoch).toBe(1);
  });

  test("is retried after a failed sync for as long as it is wanted", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    await node.host.end("sync 0 b", new Error("unreachable"));
    await node.runtime.advance(300);
    expect(syncs()).toEqual(["sync 0 b", "sync 0 b"]);
    await node.host.end("sync 0 b", new Error("unreachable"));
    await node.publish({ 0: { wanted: ["c"] } });
    await node.runtime.advance(1_000);
    expect(syncs()).toEqual(["sync 0 c"]);
    await node.host.end("sync 0 c");
    await until(() => node.assignment(0).replicas.join() === "c", "c is added");
  });

  test("is retried with exponential back-off, capped at 10 s", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    expect(syncs()).toEqual(["sync 0 b"]);
    for (const delayMsMin of [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000, 5_000]) {
      await node.host.end("sync 0 b", new Error("refused"));
      await node.runtime.advance(delayMsMin - 1);
      expect(syncs()).toEqual([]);
      await node.runtime.advance(delayMsMin + 1);
      expect(syncs()).toEqual(["sync 0 b"]);
    }
  });

  test.each([
    ["it is no longer planned", () => node.publish({ 0: { wanted: [] } })],
    ["the map marks it dead", () => node.publish({}, [a, { ...b, dead: "silent" }, c, d])],
    ["another process has its id", () => node.publish({}, [a, member("b", "b2"), c, d])],
    ["its process is known to be dead", () => node.dead.add("b1")],
    ["it is unreachable", () => node.unreachable.add("b1")],
  ])("has its running sync cancelled when %s", async (_why, change) => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    node.takeEvents();
    await change();
    node.ownership.check();
    await node.runtime.settle();
    expect(node.takeEvents().slice(0, 1)).toEqual(["forget 0 b"]);
    await node.runtime.advance(1_000);
    expect(node.assignment(0).replicas).toEqual([]);
    expect(node.held.isActive(0)).toBe(true);
  });

  test("is synced once it is reachable again", async () => {
    node.unreachable.add("b1");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    expect(syncs()).toEqual([]);
    node.unreachable.clear();
    node.ownership.check();
    await until(() => node.assignment(0).replicas.join() === "b", "b is added");
  });

  test("isn't cancelled while its addition to the map is undecided, even if it is no longer wanted", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] }, 1: { owner: "a", wanted: ["b"] } });
    node.takeEvents();
    node.bucket.faults.push("late", "lost");
    await node.host.end("sync 0 b");
    await until(() => node.bucket.writes === 1, "the addition was sent");
    // b is found dead, but may have been added anyway. Only the next map shows whether it must be dropped.
    node.dead.add("b1");
    node.ownership.check();
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["forget 1 b"]);
    await node.bucket.deliverLate();
    await until(() => node.takeEvents().includes("replicas 0 b1"), "the host is given the new replica");
    await node.runtime.advance(1_000);
    await until(() => node.assignment(0).replicas.length === 0, "the replica is dropped");
    expect(node.takeEvents().filter((event) => event.startsWith("forget"))).toEqual([]);
  });

  test("is cancelled when a competing map no longer wants it", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    node.bucket.faults.push("lost");
    await node.host.end("sync 0 b");
    await until(() => node.bucket.writes === 1, "the addition was tried");
    node.takeEvents();
    await node.publish({ 0: { wanted: ["c"] } });
    expect(node.takeEvents()).toEqual(["forget 0 b", "sync 0 c"]);
    await node.runtime.advance(1_000);
    expect(node.assignment(0).replicas).toEqual([]);
  });

  test("isn't added if a cancelled sync completes anyway", async () => {
    node.host.manual.add("sync");
    node.host.forgetsLate = true;
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    await node.publish({ 0: { wanted: [] } });
    await node.publish({ 0: { wanted: ["b"] } });
    expect(node.takeEvents().slice(-3)).toEqual(["sync 0 b", "forget 0 b", "sync 0 b"]);
    await node.host.endFirst("sync 0 b");
    await node.runtime.advance(1_000);
    expect(node.assignment(0).replicas).toEqual([]);
    await node.host.end("sync 0 b");
    await until(() => node.assignment(0).replicas.join() === "b", "b is added");
  });

  test("isn't synced while the partition is sealed", async () => {
    node.host.manual.add("sync").add("seal");
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["c"] } });
    await node.host.end("sync 0 c", new Error("unreachable"));
    await node.publish({ 0: { incoming: "b" } });
    expect(node.takeEvents().slice(-1)).toEqual(["seal 0"]);
    await node.runtime.advance(500);
    expect(node.takeEvents()).toEqual([]);
    await node.publish({ 0: { incoming: "" } });
    expect(node.takeEvents()).toEqual(["unseal 0", "sync 0 c"]);
  });

  test("is queued behind eight running syncs, with moves and unreplicated partitions first", async () => {
    node.host.manual.add("sync");
    const assignments = Array.from({ length: 12 }, () => ({
      owner: "a",
      replicas: ["b"],
      wanted: ["b", "c"],
    }));
    await node.publish({
      ...assignments,
      10: { owner: "a", wanted: ["d"] },
      11: { owner: "a", replicas: ["b"], wanted: ["b"], incoming: "d" },
    });
    expect(syncs()).toEqual([0, 1, 2, 3, 4, 5, 6, 7].map((i) => `sync ${i} c`));
    await node.publish({ 12: { owner: "a", wanted: ["d"] } });
    for (const i of [0, 1, 2, 3, 4]) await node.host.end(`sync ${i} c`);
    await node.runtime.settle();
    expect(syncs()).toEqual(["sync 10 d", "sync 11 d", "sync 12 d", "sync 8 c", "sync 9 c"]);
  });

  test("is synced first if only leaving nodes hold the partition", async () => {
    node.host.manual.add("sync").add("seal");
    const owned = { owner: "a", replicas: ["b"], wanted: ["b"] };
    const assignments = Array.from({ length: 8 }, () => owned);
    await node.publish({
      ...assignments,
      8: { owner: "a", replicas: ["c"], wanted: ["c"] },
      9: { owner: "a" },
    });
    const moves = { incoming: "d", wanted: ["b"] };
    const leaving = [{ ...a, leaving: true }, b, { ...c, leaving: true }, d];
    await node.publish({ ...assignments.map(() => moves), 8: moves, 9: moves }, leaving);
    expect(syncs().slice(0, 2)).toEqual(["sync 8 d", "sync 9 d"]);
  });

  test("of a moving partition is left to the next owner, unless the handover fails", async () => {
    node.host.manual.add("sync").add("seal");
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["c"], incoming: "b" } });
    expect(syncs()).toEqual([]);
    await node.host.end("seal 0", new Error("a replica doesn't answer"));
    await node.runtime.settle();
    expect(syncs()).toEqual(["sync 0 c"]);
  });
});

describe("a dead replica", () => {
  test("is dropped from the map while the partition's activation waits for it", async () => {
    node.host.manual.add("ready");
    node.dead.add("b1");
    await node.publish({ 0: { owner: "a", replicas: ["b", "c"], wanted: ["b", "c"] } });
    await until(() => node.assignment(0).replicas.join() === "c", "b is dropped");
    await node.runtime.settle();
    expect(node.takeEvents()).toEqual(["keep 0 empty", "replicas 0 b1,c1", "ready 0", "replicas 0 c1"]);
    await node.host.end("ready 0");
    await node.host.end("ready 0");
    await until(() => node.held.isActive(0), "active");
    // It is still wanted, but isn't synced.
    expect(syncs()).toEqual([]);
  });

  test.each([
    ["marked dead in the map", () => node.publish({}, [a, { ...b, dead: "gone" }, c, d])],
    ["detected dead locally", () => node.dead.add("b1")],
    ["unreachable", () => node.unreachable.add("b1")],
    ["lost its data", () => node.host.broken.add("b")],
  ])("is dropped while the partition is served (%s)", async (_how, change) => {
    const assignment = { owner: "a", replicas: ["b"], wanted: ["b"] };
    await node.publish({ 0: assignment, 1: assignment, 2: { owner: "c", replicas: ["b"] } });
    const writes = node.bucket.writes;
    node.takeEvents();
    node.host.manual.add("sync");
    await change();
    node.ownership.check();
    await until(() => node.assignment(0).replicas.length === 0, "b is dropped");
    await node.runtime.settle();
    expect(node.assignment(2).replicas).toEqual(["b"]);
    expect(node.bucket.writes).toBe(writes + 1);
    expect(node.takeEvents().slice(0, 2)).toEqual(["replicas 0 -", "replicas 1 -"]);
    expect(node.held.isActive(0)).toBe(true);
  });

  test("is dropped while the partition is sealed, and the handover continues without it", async () => {
    node.host.manual.add("seal");
    await node.publish({ 0: { owner: "a", replicas: ["b", "c"], wanted: ["b"], incoming: "c" } });
    await until(() => node.events.includes("seal 0"), "sealed");
    node.takeEvents();
    node.dead.add("b1");
    node.ownership.check();
    await until(() => node.assignment(0).replicas.join() === "c", "b is dropped");
    expect(node.held.isActive(0)).toBe(false);
    await node.host.end("seal 0");
    await until(() => node.assignment(0).owner === "c", "handed over");
    expect(node.takeEvents()).toEqual(["replicas 0 c1", "hand 0"]);
  });

  test("isn't confused with a new incarnation of its id, which is synced after the drop", async () => {
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["b"] } });
    node.takeEvents();
    node.bucket.faults.push("late");
    await node.publish({ 0: { replicas: ["b", "c"] } }, [a, member("b", "b2"), c, d]);
    expect(node.takeEvents()).toEqual(["replicas 0 b1,c1"]);
    await node.bucket.deliverLate();
    await until(() => node.takeEvents().includes("sync 0 b"), "the new incarnation starts syncing");
  });

  test("is identified by its incarnation even if it was added in a map that this node missed", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", wanted: ["b"] } });
    node.bucket.faults.push("late", ...new Array<"lost">(20).fill("lost"));
    await node.host.end("sync 0 b");
    await until(() => node.bucket.writes === 1, "the addition was sent");
    node.bucket.deaf = true;
    await node.bucket.deliverLate();
    await until(() => node.planner.map.assignments[0]!.replicas.length === 1, "the planner sees the replica");
    node.bucket.deaf = false;
    node.takeEvents();
    await node.publish({}, [a, member("b", "b2"), c, d]);
    expect(node.takeEvents()).toEqual(["replicas 0 b1"]);
    await node.runtime.advance(20_000);
    expect(node.takeEvents().slice(0, 2)).toEqual(["replicas 0 -", "sync 0 b"]);
  });

  test("is dropped once, and drops that arise during a publication are batched into the next", async () => {
    const assignment = { owner: "a", replicas: ["b", "c"], wanted: ["b", "c"] };
    await node.publish({ 0: assignment, 1: assignment, 2: assignment });
    node.bucket.faults.push("held");
    node.dead.add("b1");
    node.ownership.check();
    await until(() => node.bucket.writes === 1, "a map is published");
    node.dead.add("c1");
    node.ownership.check();
    await node.runtime.settle();
    node.bucket.release();
    await until(() => [0, 1, 2].every((i) => node.assignment(i).replicas.length === 0), "both are dropped");
    expect(node.bucket.writes).toBe(2);
  });
});

describe("a surplus replica", () => {
  test("is kept while a wanted replica is missing or the partition is moving", async () => {
    node.host.manual.add("sync").add("seal");
    node.dead.add("c1");
    await node.publish({
      0: { owner: "a", replicas: ["b"], wanted: ["c"] },
      1: { owner: "a", replicas: ["b", "d"], wanted: ["b"], incoming: "d" },
      2: { owner: "a", replicas: ["b", "d"], wanted: ["b"] },
    });
    await until(() => node.assignment(2).replicas.join() === "b", "d is dropped");
    await node.runtime.advance(500);
    expect([0, 1].map((i) => node.assignment(i).replicas.join())).toEqual(["b", "b,d"]);
  });

  test("is kept while the owner has no lease and could be declared dead", async () => {
    node.membership.leaseHolds = false;
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: [] } });
    await node.runtime.advance(500);
    expect(node.assignment(0).replicas).toEqual(["b"]);
    node.membership.leaseHolds = true;
    node.ownership.check();
    await until(() => node.assignment(0).replicas.length === 0, "b is dropped");
  });
});

describe("the members whose peer leases let an owner serve", () => {
  test("are the replicas, if there are any", async () => {
    await node.publish({
      0: { owner: "a", replicas: ["b"], wanted: ["b"] },
      1: { owner: "a" },
      2: { owner: "b" },
    });
    expect([0, 1, 2].map((i) => node.held.grantors(i))).toEqual([[b], [], []]);
  });

  test("are none while a drop of the last replica is undecided, and are restored if it failed", async () => {
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["b"] } });
    node.bucket.faults.push("lost");
    node.unreachable.add("b1");
    node.ownership.check();
    await until(() => node.bucket.writes === 1, "an attempt to drop b");
    expect(node.held.grantors(0)).toEqual([]);
    node.unreachable.clear();
    await node.publish({ 1: { owner: "c" } });
    expect(node.held.grantors(0)).toEqual([b]);
  });

  test("include a member whose addition as a replica is undecided", async () => {
    node.host.manual.add("sync");
    await node.publish({ 0: { owner: "a", replicas: ["b"], wanted: ["b", "c"] } });
    node.bucket.faults.push("lost");
    await node.host.end("sync 0 c");
    expect(node.held.grantors(0)).toEqual([b]);
    await until(() => node.bucket.writes === 1, "an attempt to add c");
    expect(node.held.grantors(0)).toEqual([b, c]);
    await node.publish({ 0: { wanted: ["b"] } });
    expect(node.held.grantors(0)).toEqual([b]);
  });
});
