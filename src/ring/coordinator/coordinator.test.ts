import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { loneMembership, plainFacts } from "../../../tests/support/ring/membership.ts";
import { thisRelease } from "../../config/release.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import type { Membership } from "../membership/membership.ts";
import { reconfigure } from "../ownership/reconfigure.ts";
import { MapStore } from "../partition-map/map-store.ts";
import { type Member, memberOf } from "../partition-map/partition-map.ts";
import { Coordinator } from "./coordinator.ts";

const heartbeatMs = 1_000;
const leaseMs = 3_000;
const partitions = 6;

interface Node {
  readonly membership: Membership;
  readonly coordinator: Coordinator;
  readonly mapStore: MapStore;
  readonly members: FaultyBucket;
  readonly ring: FaultyBucket;
}

let runtime: ManualRuntime;
let store: MemoryStore;
let backups: number;
/** Incarnations that aren't admitted. */
const outside = new Set<string>();
const nodes: Node[] = [];

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
  backups = 0;
});

afterEach(() => {
  for (const node of nodes.splice(0)) kill(node);
});

function kill({ membership, coordinator, mapStore }: Node): void {
  membership.stop();
  coordinator.stop();
  mapStore.close();
}

async function join(id: string, incarnation = `${id}1`): Promise<Node> {
  const open = async (name: string) => new FaultyBucket(await new MemoryCoordination(store).openBucket(name));
  const [members, ring] = [await open("members"), await open("ring")];
  const common = { runtime, log: silentLog, leaseMs };
  const state = { leaving: false, dead: "" } as const;
  const self: Member = {
    id,
    incarnation,
    host: "h",
    port: 1,
    http: "",
    zone: "",
    ...state,
    about: { ...thisRelease, kind: "ring" },
  };
  const mapStore = new MapStore({ bucket: ring, partitions, runtime, log: silentLog, writer: incarnation });
  const membership = loneMembership({ bucket: members, runtime, heartbeatMs, leaseMs, self });
  const coordinator = new Coordinator({
    platform: "p",
    ...{ ...common, bucket: ring, backups, recoveryWaitMs: 60_000, membership, mapStore },
    admission: { admit: (expected) => expected.filter((one) => !outside.has(one.incarnation)) },
    role: "member",
    candidacy: { isOutsider: false },
    crashDetector: { closedForMs: () => undefined },
    missing: () => new Map(),
    stored() {},
  });
  membership.on("members", () => coordinator.membersChanged());
  membership.on("beat", () => coordinator.tick());
  const node = { membership, coordinator, mapStore, members, ring };
  nodes.push(node);
  await mapStore.start();
  await membership.start({
    ...plainFacts,
    lastMap: () =>
      mapStore.map.epoch === 0 ? undefined : { generation: mapStore.generation, epoch: mapStore.map.epoch },
  });
  await coordinator.start();
  return node;
}

/** Starts under the id of a node whose lease may have to run out first. */
async function joinAgain(id: string, incarnation: string): Promise<Node> {
  const joining = join(id, incarnation);
  await runtime.advance(1.1 * leaseMs);
  return joining;
}

/** Acts for the owners: adds their wanted replicas to the map, as if they had been synced. */
async function replicate(node: Node): Promise<void> {
  for (const owner of node.mapStore.map.members) {
    await node.mapStore.publish((map) =>
      reconfigure(
        map,
        owner,
        map.assignments.flatMap(({ ownershipEpoch, wanted }, partition) =>
          wanted.map((id) => ({
            partition,
            since: ownershipEpoch,
            kind: "add" as const,
            member: memberOf(map, id)!,
          })),
        ),
      ),
    );
  }
  await runtime.advance(500);
}

/** Starts these nodes and waits until the ring is stable. The first is the coordinator. */
async function ringOf(...ids: string[]): Promise<Node[]> {
  const joined: Node[] = [];
  for (const id of ids) {
    joined.push(await join(id));
    await runtime.advance(250);
  }
  await runtime.advance(3 * leaseMs);
  expect(joined.map((node) => node.coordinator.isCoordinator)).toEqual(ids.map((_, i) => i === 0));
  return joined;
}

const ids = (node: Node): string[] => node.mapStore.map.members.map((member) => member.id);

function cutOff(node: Node, off = true): void {
  node.members.cutOff = off;
  node.ring.cutOff = off;
}

test("the first node becomes coordinator, admits itself and owns all partitions", async () => {
  const [a] = await ringOf("a");
  expect(a!.coordinator.holder).toBe("a");
  expect(a!.mapStore.map.assignments.map((assignment) => assignment.owner)).toEqual(
    new Array(partitions).fill("a"),
  );
  expect(a!.mapStore.map.epoch).toBe(1);
});

test.each(["process", "lease"])(
  "a leaving node becomes coordinator when the only other member dies (proof: %s)",
  async (proof) => {
    const [a, b] = (await ringOf("a", "b")) as [Node, Node];
    await b.membership.announce({ leaving: true });
    await runtime.advance(500);
    kill(a);
    if (proof === "process") b.coordinator.processIsDead(a.membership.self);
    await runtime.advance(proof === "process" ? heartbeatMs : 3 * leaseMs);
    expect(b.coordinator.isCoordinator).toBe(true);
    await runtime.advance(heartbeatMs);
    expect(b.mapStore.map.members.filter(({ dead }) => dead === "").map(({ id }) => id)).toEqual(["b"]);
  },
);

test("of nodes that join together, the first is admitted immediately and the rest in one map, even across a heartbeat", async () => {
  const [a] = await ringOf("a");
  const toBeatMs = heartbeatMs - a!.membership.leaseAgeMs;
  await runtime.advance(toBeatMs - 20);
  const before = a!.mapStore.map.epoch;
  await join("b");
  await runtime.advance(10);
  expect(ids(a!)).toEqual(["a", "b"]);
  await runtime.advance(30);
  await Promise.all([join("c"), join("d")]);
  await runtime.advance(500);
  expect(ids(a!)).toEqual(["a", "b", "c", "d"]);
  expect(a!.mapStore.map.epoch).toBe(before + 2);
});

test("a node creates no new map in a wiped store while a live member knows the old one", async () => {
  const [a] = await ringOf("a");
  await runtime.advance(heartbeatMs);
  // This test has no map restorer, so the map stays missing.
  a!.coordinator.stop();
  store.wipe();
  await runtime.advance(2 * heartbeatMs);
  const b = await join("b");
  await runtime.advance(2 * leaseMs);
  expect(b.coordinator.isCoordinator).toBe(true);
  expect(await b.ring.get("table")).toBeUndefined();
  a!.membership.stop();
  await runtime.advance(3 * leaseMs);
  expect(ids(b)).toEqual(["b"]);
});

test("a silent coordinator is replaced after its lease, and marked dead by its successor", async () => {
  const [a, b, c] = await ringOf("a", "b", "c");
  // Count the renewals of the coordinator key, because each is sent to every node.
  const { writes } = a!.ring;
  await runtime.advance(10 * heartbeatMs);
  expect(a!.ring.writes - writes).toBe(2);
  kill(a!);
  await runtime.advance(leaseMs - heartbeatMs);
  expect([b!, c!].some((node) => node.coordinator.isCoordinator)).toBe(false);
  expect(ids(b!)).toContain("a");
  await runtime.advance(2 * leaseMs);
  expect([b!, c!].filter((node) => node.coordinator.isCoordinator)).toHaveLength(1);
  expect(ids(b!)).toEqual(["b", "c"]);
  expect(
    b!.mapStore.map.assignments.every((assignment) => assignment.owner !== "a" && assignment.owner !== ""),
  ).toBe(true);
  expect(c!.mapStore.map).toEqual(b!.mapStore.map);
});

test("a coordinator whose crash is proven is replaced and marked dead immediately", async () => {
  const [a, b] = await ringOf("a", "b");
  kill(a!);
  b!.coordinator.processIsDead({ id: "a", incarnation: "a1" });
  await runtime.advance(150);
  expect(b!.coordinator.isCoordinator).toBe(true);
  expect(ids(b!)).toEqual(["b"]);
  expect(b!.mapStore.map.assignments.map((assignment) => assignment.owner)).toEqual(
    new Array(partitions).fill("b"),
  );
});

test("a crash proof doesn't affect a later incarnation with the same id", async () => {
  const [a] = await ringOf("a", "b");
  a!.coordinator.processIsDead({ id: "b", incarnation: "b0" });
  await runtime.advance(500);
  expect(ids(a!)).toEqual(["a", "b"]);
});

test("a coordinator that resigns is replaced immediately", async () => {
  const [a, b, c] = await ringOf("a", "b", "c");
  await a!.coordinator.resign();
  await runtime.advance(150);
  expect(a!.coordinator.isCoordinator).toBe(false);
  expect([b!, c!].filter((node) => node.coordinator.isCoordinator)).toHaveLength(1);
  expect(ids(b!)).toContain("a");
});

test("a node becomes coordinator if its claim was stored but not acknowledged", async () => {
  const [a, b] = await ringOf("a", "b");
  b!.ring.faults.push("stored-unanswered");
  await a!.coordinator.resign();
  await runtime.advance(2 * heartbeatMs);
  expect(b!.coordinator.isCoordinator).toBe(true);
});

test("a coordinator cut off from the store steps down in time, and marks no member dead when it reconnects", async () => {
  const [a, b, c] = await ringOf("a", "b", "c");
  cutOff(a!);
  await runtime.advance(leaseMs);
  expect(a!.coordinator.isCoordinator).toBe(false);
  for (const node of [b!, c!]) cutOff(node);
  await runtime.advance(10 * leaseMs);
  const before = a!.mapStore.map;
  cutOff(a!, false);
  await runtime.advance(1.5 * heartbeatMs);
  for (const node of [b!, c!]) cutOff(node, false);
  await runtime.advance(3 * leaseMs);
  expect(a!.mapStore.map.members).toEqual(before.members);
  expect(nodes.filter((node) => node.coordinator.isCoordinator)).toHaveLength(1);
});

test("a member that left is removed from the map, and its partitions are reassigned", async () => {
  const [a, b] = await ringOf("a", "b");
  const left = b!.membership.leave();
  await runtime.settle();
  await left;
  kill(b!);
  await runtime.advance(500);
  expect(ids(a!)).toEqual(["a"]);
  expect(
    a!.mapStore.map.assignments.every((assignment) => assignment.owner === "a" && assignment.incoming === ""),
  ).toBe(true);
});

test.each(["died", "left"])(
  "a coordinator with stale member records keeps a node that rejoined after its previous incarnation %s",
  async (how) => {
    const [c, a, b] = await ringOf("c", "a", "b");
    a!.members.deaf = true;
    if (how === "left") {
      const left = b!.membership.leave();
      await runtime.settle();
      await left;
    } else b!.membership.stop();
    kill(b!);
    const back = await joinAgain("b", "b2");
    await runtime.advance(500);
    expect(ids(a!)).toContain("b");
    // The last thing that a has seen of b is its earlier record; now a is the only one that can coordinate.
    back.ring.cutOff = true;
    await c!.coordinator.resign();
    await runtime.advance(2 * heartbeatMs);
    expect(a!.coordinator.isCoordinator).toBe(true);
    expect(a!.mapStore.map.members.find(({ id }) => id === "b")?.incarnation).toBe("b2");
    a!.members.deaf = false;
    await runtime.advance(3 * leaseMs);
    expect(a!.mapStore.map.members.find(({ id }) => id === "b")?.incarnation).toBe("b2");
    expect(back.membership.leaseHolds).toBe(true);
  },
);

test("a node that isn't admitted doesn't become coordinator while any member is alive", async () => {
  const [a, b] = await ringOf("a", "b");
  outside.add("c1");
  const c = await join("c");
  await runtime.advance(500);
  expect(ids(c)).toEqual(["a", "b"]);
  for (const node of [a!, b!]) node.ring.cutOff = true;
  await runtime.advance(3 * leaseMs);
  expect(c.coordinator.isCoordinator).toBe(false);
  outside.clear();
  for (const node of [a!, b!]) kill(node);
  await runtime.advance(3 * leaseMs);
  expect(c.coordinator.isCoordinator).toBe(true);
  expect(ids(c)).toEqual(["c"]);
});

test("a stable ring publishes no new map", async () => {
  const [a] = await ringOf("a", "b");
  const { epoch } = a!.mapStore.map;
  a!.coordinator.planNow();
  await runtime.advance(5 * leaseMs);
  expect(a!.mapStore.map.epoch).toBe(epoch);
});

describe("with replicas", () => {
  const dead = (node: Node) =>
    node.mapStore.map.members.flatMap((member) =>
      member.dead === "" ? [] : [`${member.id} ${member.dead}`],
    );
  const assignmentsOf = (node: Node, owner: string) =>
    node.mapStore.map.assignments.filter((assignment) => assignment.owner === owner);

  beforeEach(() => {
    backups = 1;
  });

  async function replicated(...ids: string[]): Promise<Node[]> {
    const joined = await ringOf(...ids);
    await joined[0]!.mapStore.publish((map) => {
      const assignments = map.assignments.map((assignment, i) => ({
        ...assignment,
        owner: ids[i % ids.length]!,
        incoming: "",
      }));
      return { ...map, epoch: map.epoch + 1, assignments };
    });
    await runtime.advance(500);
    await replicate(joined[0]!);
    expect(joined[0]!.mapStore.map.assignments.every((assignment) => assignment.replicas.length === 1)).toBe(
      true,
    );
    return joined;
  }

  test("a proven crash triggers promotions immediately, even while a join is waiting to be planned", async () => {
    const [a, b] = await replicated("a", "b", "c");
    await join("d");
    kill(b!);
    const from = a!.mapStore.map.epoch;
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(1);
    expect(assignmentsOf(a!, "b")).toEqual([]);
    const promoted = a!.mapStore.map.assignments.filter((assignment) => assignment.ownershipEpoch > from);
    expect(promoted.map((assignment) => [assignment.came, assignment.wait])).toEqual([
      ["promotion", false],
      ["promotion", false],
    ]);
    // Assignments keep naming b as a replica until their owners drop it.
    expect(dead(a!)).toEqual(["b gone"]);
  });

  test("a crashed member's final renewal delays failover only until it has been seen", async () => {
    const [a, b] = await replicated("a", "b", "c");
    kill(b!);
    a!.members.faults.push("conflict", "conflict");
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(10);
    expect(assignmentsOf(a!, "b")).toHaveLength(2);
    await runtime.advance(40);
    expect(assignmentsOf(a!, "b")).toEqual([]);
  });

  test("a silent owner's successor must wait, and a later crash proof is published", async () => {
    const [a, b] = await replicated("a", "b", "c");
    const replicaOfA = a!.mapStore.map.assignments.some(
      (assignment) => assignment.owner !== "b" && assignment.replicas.includes("b"),
    );
    expect(replicaOfA).toBe(true);
    kill(b!);
    await runtime.advance(2 * leaseMs);
    expect(dead(a!)).toEqual(["b silent"]);
    expect(
      a!.mapStore.map.assignments
        .filter((assignment) => assignment.came === "promotion")
        .map((assignment) => assignment.wait),
    ).toEqual([true, true]);
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(1);
    expect(dead(a!)).toEqual(["b gone"]);
  });

  test("a member stays gone under a new coordinator that has no proof of the crash", async () => {
    const [a, b, c] = await replicated("a", "b", "c");
    kill(b!);
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(10);
    await a!.coordinator.resign();
    await runtime.advance(3 * leaseMs);
    expect(c!.coordinator.isCoordinator).toBe(true);
    expect(dead(c!)).toEqual(["b gone"]);
  });

  test("partitions whose holders are all silent wait until one of them is proven dead", async () => {
    const [a, b, c] = await replicated("a", "b", "c");
    await a!.mapStore.publish((map) => {
      const shared = { owner: "b", replicas: ["c"], wanted: ["c"], incoming: "" };
      return {
        ...map,
        epoch: map.epoch + 1,
        assignments: map.assignments.map((assignment) => ({ ...assignment, ...shared })),
      };
    });
    for (const node of [b!, c!]) kill(node);
    await runtime.advance(10 * leaseMs);
    expect(dead(a!)).toEqual(["b silent", "c silent"]);
    expect(assignmentsOf(a!, "b")).toHaveLength(partitions);
    // A restart under the same id proves that the previous incarnation has ended.
    await join("c", "c2");
    await runtime.advance(500);
    expect(a!.mapStore.map.assignments.map((assignment) => [assignment.came, assignment.wait])).toEqual(
      new Array(partitions).fill(["empty", true]),
    );
    expect(ids(a!)).toEqual(["a", "c"]);
  });

  test("a member that rejoins as a new incarnation is no longer an owner or replica", async () => {
    const [a, b] = await replicated("a", "b", "c");
    kill(b!);
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await joinAgain("b", "b2");
    const { map } = a!.mapStore;
    expect(memberOf(map, "b")?.incarnation).toBe("b2");
    expect(
      map.assignments.some((assignment) => assignment.replicas.includes("b") || assignment.owner === "b"),
    ).toBe(false);
    expect(
      map.assignments
        .filter((assignment) => assignment.came === "promotion")
        .map((assignment) => assignment.wait),
    ).toEqual([false, false]);
  });

  test("a member can rejoin even if the coordinator never saw its previous incarnation's record", async () => {
    const [a, b] = await replicated("a", "b", "c");
    kill(b!);
    a!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(10);
    expect(dead(a!)).toEqual(["b gone"]);
    outside.add("b2");
    await join("b", "b2");
    const late = await join("d");
    expect(late.membership.isGone({ id: "b", incarnation: "b1" })).toBe(false);
    await runtime.advance(500);
    expect(ids(late)).toContain("d");
    outside.clear();
    for (const node of nodes) node.ring.cutOff = node !== late;
    await runtime.advance(9 * leaseMs);
    expect(late.coordinator.isCoordinator).toBe(true);
    expect(memberOf(late.mapStore.map, "b")?.incarnation).toBe("b2");
  });

  test("a member that removed its record is gone, and is replaced immediately", async () => {
    const [a, b] = await replicated("a", "b", "c");
    const left = b!.membership.leave();
    await runtime.settle();
    await left;
    kill(b!);
    await runtime.advance(1);
    expect(dead(a!)).toEqual(["b gone"]);
    expect(assignmentsOf(a!, "b")).toEqual([]);
  });

  test("a stale record doesn't revive a member that is dead in the map", async () => {
    const [c, a, b] = await replicated("c", "a", "b");
    a!.members.deaf = true;
    a!.members.staleGets.push(...new Array(100).fill(await a!.members.get("b")));
    kill(b!);
    c!.coordinator.processIsDead({ id: "b", incarnation: "b1" });
    await runtime.advance(10);
    await c!.coordinator.resign();
    kill(c!);
    await runtime.advance(2 * leaseMs);
    expect(a!.coordinator.isCoordinator).toBe(true);
    // The latest record of b that a has seen shows b alive.
    expect(a!.membership.living().map((member) => member.incarnation)).toContain("b1");
    await replicate(a!);
    expect(ids(a!).filter((id) => !dead(a!).includes(`${id} silent`))).toEqual(["a"]);
  });
});
