/** Tests of membership when the coordination store loses its data. */

import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { loneMembership, plainFacts } from "../../../tests/support/ring/membership.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { decodeRecord } from "./member-record.ts";
import type { Membership } from "./membership.ts";

const heartbeatMs = 1_000;
const leaseMs = 3_000;
const graceMs = leaseMs * 1.02;

function member(id: string, incarnation = `${id}1`): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "" };
}

interface Node {
  readonly membership: Membership;
  readonly bucket: FaultyBucket;
  readonly events: string[];
  /** The result of `isStillMember`; while undefined, that call waits. */
  isMember: boolean | undefined;
}

let runtime: ManualRuntime;
let store: MemoryStore;
const nodes: Node[] = [];

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
});

afterEach(() => {
  for (const { membership } of nodes.splice(0)) membership.stop();
});

async function started(self: Member): Promise<Node> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("members"));
  const events: string[] = [];
  const membership = loneMembership({ bucket, runtime, heartbeatMs, leaseMs, self });
  membership.on("lease", () => void events.push("regained"));
  membership.on("fenced", () => void events.push("fenced"));
  const facts = {
    ...plainFacts,
    lastMap: () => ({ generation: "g", epoch: 7 }),
    isStillMember: async () => {
      events.push("asked");
      while (made.isMember === undefined) await new Promise((resolve) => setImmediate(resolve));
      return made.isMember;
    },
  };
  const made: Node = { membership, bucket, events, isMember: true };
  nodes.push(made);
  await membership.start(facts);
  await runtime.settle();
  return made;
}

async function wipe(): Promise<void> {
  store.wipe();
  await runtime.settle();
}

const living = ({ membership }: Node): string[] => membership.living().map(({ incarnation }) => incarnation);

test("after a store wipe, members rewrite their records immediately, keep their leases, and none appears dead", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await runtime.advance(10.5 * heartbeatMs);
  await wipe();
  for (const each of [a, b]) {
    expect(each.membership.leaseAgeMs).toBe(0);
    expect(living(each)).toEqual(["a1", "b1"]);
    expect(each.membership.reports().map(({ lastMap }) => lastMap)).toEqual([
      { generation: "g", epoch: 7 },
      { generation: "g", epoch: 7 },
    ]);
  }
  for (let i = 0; i < 100; i++) {
    await runtime.advance(heartbeatMs / 10);
    expect(a.membership.hasLeaseExpired(member("b"))).toBe(false);
    expect(a.membership.isGone(member("b"))).toBe(false);
    expect(a.membership.seemsGone(member("b"))).toBe(false);
  }
  expect([...a.events, ...b.events]).toEqual(["regained", "regained"]);
  expect(decodeRecord((await b.bucket.get("a"))!.value)).toMatchObject({ incarnation: "a1", dead: false });
});

test("a member that doesn't rewrite its record is declared dead after a full lease, and fenced when it reconnects", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await runtime.advance(10 * heartbeatMs);
  b.bucket.cutOff = true;
  b.bucket.deaf = true;
  await wipe();
  for (let passedMs = 0; passedMs + 100 < graceMs; passedMs += 100) {
    expect([passedMs, a.membership.hasLeaseExpired(member("b"))]).toEqual([passedMs, false]);
    await runtime.advance(100);
  }
  await runtime.advance(200);
  expect(a.membership.hasLeaseExpired(member("b"))).toBe(true);
  expect(b.membership.leaseHolds).toBe(false);
  expect(await a.membership.declareDead(member("b"))).toBe(true);
  b.bucket.cutOff = false;
  b.bucket.deaf = false;
  await runtime.advance(2 * heartbeatMs);
  expect(b.events).toEqual(["regained", "fenced"]);
  expect(living(a)).toEqual(["a1"]);
});

test("a member that has rewritten its record can't be declared dead based on the lost one", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await runtime.advance(heartbeatMs);
  store.wipe();
  await new Promise((resolve) => setImmediate(resolve)); // Both see the loss and rewrite their records,
  a.bucket.deaf = true; // but a doesn't see the new ones.
  await runtime.settle();
  expect(await a.membership.declareDead(member("b"))).toBe(false);
  expect(b.membership.leaseHolds).toBe(true);
});

test("a member declared dead stays dead after a store wipe, and checks the map before trusting its new record", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await runtime.advance(10 * heartbeatMs);
  b.bucket.cutOff = true;
  b.bucket.deaf = true;
  await runtime.advance(2 * leaseMs);
  expect(await a.membership.declareDead(member("b"))).toBe(true);
  await wipe();
  b.isMember = undefined;
  b.bucket.cutOff = false;
  b.bucket.deaf = false;
  await runtime.advance(5 * heartbeatMs);
  // Its record is there, as if it had never been dead.
  expect(decodeRecord((await a.bucket.get("b"))!.value)).toMatchObject({ incarnation: "b1", dead: false });
  expect(b.events).toEqual(["regained", "asked"]);
  expect(b.membership.leaseHolds).toBe(false);
  expect(a.membership.isGone(member("b"))).toBe(true);
  expect(living(a)).toEqual(["a1"]);
  b.isMember = false;
  await runtime.advance(heartbeatMs);
  expect(b.events).toEqual(["regained", "asked", "fenced"]);
  await b.membership.rejoin("b2");
  await runtime.settle();
  expect(living(a).sort()).toEqual(["a1", "b2"]);
  expect(b.membership.leaseHolds).toBe(true);
});

test("after a store wipe, a lapsed lease is regained once the map lists the member as alive", async () => {
  const a = await started(member("a"));
  await runtime.advance(heartbeatMs);
  a.bucket.cutOff = true;
  await runtime.advance(2 * leaseMs);
  a.isMember = undefined;
  await wipe();
  a.bucket.cutOff = false;
  await runtime.advance(3 * heartbeatMs);
  expect(a.membership.leaseHolds).toBe(false);
  a.isMember = true;
  await runtime.advance(10);
  expect(a.membership.leaseHolds).toBe(true);
  await runtime.advance(5 * heartbeatMs);
  expect(a.events).toEqual(["regained", "asked", "regained"]);
});

test.each(["lost", "stored-unanswered", "conflict"] as const)(
  "a fault in the first renewal after a store wipe is harmless: %s",
  async (fault) => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    await runtime.advance(heartbeatMs);
    a.bucket.faults.push(fault);
    await wipe();
    await runtime.advance(2 * heartbeatMs);
    expect(a.membership.leaseAgeMs).toBeLessThan(heartbeatMs);
    expect([...a.events, ...b.events]).toEqual(["regained", "regained"]);
    expect(living(b)).toEqual(["a1", "b1"]);
  },
);

test("a member is fenced if another incarnation takes its id after a store wipe", async () => {
  const a = await started(member("a"));
  await runtime.advance(heartbeatMs);
  a.bucket.deaf = true;
  store.wipe();
  await runtime.settle();
  const other = await started(member("a", "a2"));
  a.bucket.deaf = false;
  await runtime.advance(heartbeatMs);
  expect(a.events).toEqual(["regained", "fenced"]);
  expect(other.membership.leaseHolds).toBe(true);
});

test("leaving just after a store wipe leaves no record", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  a.bucket.faults.push("lost");
  await wipe();
  const left = a.membership.leave();
  await runtime.advance(100);
  await left;
  expect(await b.bucket.get("a")).toBeUndefined();
});
