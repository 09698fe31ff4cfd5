import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { text } from "../../../tests/support/recorder.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { loneMembership, plainFacts } from "../../../tests/support/ring/membership.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import type { Member } from "../partition-map/partition-map.ts";
import type { Membership } from "./membership.ts";

const heartbeatMs = 1_000;
const leaseMs = 3_000;
const graceMs = leaseMs * 1.02;

function member(id: string, incarnation = `${id}1`): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "" };
}

interface Node {
  start(): Promise<void>;
  readonly membership: Membership;
  readonly bucket: FaultyBucket;
  readonly events: string[];
  /** The ids that the node reports as unreachable. */
  unreachable: string[];
  /** How often `changed` was called. */
  changes: number;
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

async function node(self: Member, isAlive = false, predecessor = ""): Promise<Node> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("members"));
  const events: string[] = [];
  const membership = loneMembership({ bucket, runtime, heartbeatMs, leaseMs, self });
  membership.on("lease", () => void events.push("regained"));
  membership.on("fenced", () => void events.push("fenced"));
  membership.on("members", () => void made.changes++);
  const start = () =>
    membership.start({
      ...plainFacts,
      reach: () => ({ unreachable: made.unreachable, unknown: [] }),
      isAlive: async () => isAlive,
      isPredecessor: ({ incarnation }) => incarnation === predecessor,
    });
  const made: Node = { membership, start, bucket, events, unreachable: [], changes: 0 };
  nodes.push(made);
  return made;
}

async function started(self: Member): Promise<Node> {
  const made = await node(self);
  await made.start();
  await runtime.settle();
  return made;
}

/** Starts under the id of a stopped node. */
async function successor(self: Member): Promise<Node> {
  const made = await node(self);
  const start = made.start();
  await runtime.advance(graceMs + 200);
  await start;
  return made;
}

/** Captures the result of a start that is still pending. */
function outcome(start: Promise<void>): { result: string } {
  const seen = { result: "" };
  start.then(
    () => {
      seen.result = "started";
    },
    (error: { code?: string }) => {
      seen.result = error.code ?? String(error);
    },
  );
  return seen;
}

describe("the lease", () => {
  test("counts from before the request was sent, not from its answer", async () => {
    const { membership, bucket } = await started(member("a"));
    expect(membership.leaseHolds).toBe(true);
    bucket.faults.push("held");
    await runtime.advance(heartbeatMs); // The renewal leaves now,
    runtime.stall(1_500);
    bucket.release(); // and is answered 1.5 s later.
    await runtime.settle();
    expect(membership.leaseAgeMs).toBe(1_500);
    bucket.cutOff = true;
    await runtime.advance(leaseMs - 1_500 - 1);
    expect(membership.leaseHolds).toBe(true);
    await runtime.advance(1);
    expect(membership.leaseHolds).toBe(false);
  });

  test("lapses when the node is cut off, and is reported when it is regained", async () => {
    const { membership, bucket, events } = await started(member("a"));
    expect(events).toEqual(["regained"]);
    bucket.cutOff = true;
    await runtime.advance(leaseMs);
    expect(membership.leaseHolds).toBe(false);
    bucket.cutOff = false;
    await runtime.advance(heartbeatMs);
    expect(membership.leaseHolds).toBe(true);
    expect(events).toEqual(["regained", "regained"]);
  });

  test("isn't extended by a reply that arrives more than a lease after the request", async () => {
    const { membership, bucket, events } = await started(member("a"));
    bucket.faults.push("held");
    await runtime.advance(heartbeatMs);
    runtime.stall(leaseMs + 1);
    bucket.release();
    await runtime.settle();
    expect(membership.leaseHolds).toBe(false);
    expect(events).toEqual(["regained"]);
  });

  test("renewals don't pile up while the store doesn't answer", async () => {
    const { bucket } = await started(member("a"));
    bucket.faults.push("held");
    await runtime.advance(60 * heartbeatMs);
    const before = bucket.writes;
    bucket.release();
    await runtime.settle();
    expect(bucket.writes - before).toBeLessThanOrEqual(1);
  });
});

describe("a renewal", () => {
  test("whose reply was lost is recognized, and the next one builds on its revision", async () => {
    const { membership, bucket, events } = await started(member("a"));
    bucket.faults.push("stored-unanswered");
    await runtime.advance(2 * heartbeatMs);
    expect(membership.leaseAgeMs).toBe(0);
    expect(events).toEqual(["regained"]);
  });

  test("isn't misled by a read from before this node's start", async () => {
    const old = await started(member("a", "a0"));
    const before = await old.bucket.get("a");
    old.membership.stop();
    const { membership, bucket, events } = await successor(member("a"));
    bucket.deaf = true;
    for (const stale of [before, undefined]) {
      bucket.faults.push("stored-unanswered");
      await runtime.advance(heartbeatMs);
      bucket.staleGets.push(stale, stale);
      await runtime.advance(heartbeatMs);
      await runtime.advance(100);
      expect(events).toEqual(["regained"]);
      expect(membership.leaseAgeMs).toBeLessThan(heartbeatMs);
    }
  });

  test("that finds the record overwritten fences the node and ends its lease immediately", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    a.bucket.deaf = true;
    b.bucket.deaf = true;
    await runtime.settle();
    expect(await b.membership.declareDead(member("a"))).toBe(true);
    expect(a.membership.leaseHolds).toBe(true);
    await runtime.advance(heartbeatMs);
    expect(a.events).toEqual(["regained", "fenced"]);
    expect(a.membership.leaseHolds).toBe(false);
    await runtime.advance(5 * heartbeatMs);
    expect(a.events).toEqual(["regained", "fenced"]);
    await a.membership.rejoin("a2");
    expect(a.membership.self.incarnation).toBe("a2");
    expect(a.membership.leaseHolds).toBe(true);
    await runtime.advance(heartbeatMs);
    expect(a.membership.leaseAgeMs).toBe(0);
  });

  test("that finds the record deleted fences the node", async () => {
    const { bucket, events } = await started(member("a"));
    await bucket.remove("a", (await bucket.get("a"))!.revision);
    await runtime.advance(heartbeatMs);
    expect(events).toEqual(["regained", "fenced"]);
  });
});

describe("an id in use", () => {
  test("is refused if its holder answers", async () => {
    await started(member("a", "other"));
    const { start } = await node(member("a"), true);
    await expect(start()).rejects.toMatchObject({ code: "NODE_ID_IN_USE" });
  });

  test("is taken immediately once its holder is declared dead", async () => {
    const other = await started(member("a", "other"));
    const b = await started(member("b"));
    other.membership.stop();
    const { start } = await node(member("a"));
    const seen = outcome(start());
    await runtime.advance(200);
    expect(seen.result).toBe("");
    expect(await b.membership.declareDead(member("a", "other"))).toBe(true);
    await runtime.advance(200);
    expect(seen.result).toBe("started");
  });

  test("is refused if its holder is unreachable but still renews", async () => {
    await started(member("a", "other"));
    const { start } = await node(member("a"));
    const seen = outcome(start());
    await runtime.advance(2 * heartbeatMs);
    expect(seen.result).toBe("NODE_ID_IN_USE");
  });

  test("is taken after a whole lease of silence, and not before", async () => {
    const other = await started(member("a", "other"));
    other.bucket.cutOff = true;
    const { start } = await node(member("a"));
    const seen = outcome(start());
    await runtime.advance(graceMs - 1);
    expect(seen.result).toBe("");
    await runtime.advance(200);
    expect(seen.result).toBe("started");
    other.bucket.cutOff = false;
    await runtime.advance(heartbeatMs);
    expect(other.events).toContain("fenced");
  });

  test("is taken immediately from a known predecessor, even if its last renewal is still in flight", async () => {
    const before = await started(member("a", "before"));
    const b = await started(member("b"));
    before.bucket.faults.push("held");
    await runtime.advance(heartbeatMs); // A renewal is on its way,
    before.membership.stop(); // and the process dies.
    const { membership, start, bucket } = await node(member("a"), false, "before");
    bucket.faults.push("conflict"); // It arrives in between.
    const seen = outcome(start());
    await runtime.advance(200);
    expect([seen.result, membership.leaseHolds]).toEqual(["started", true]);
    before.bucket.release();
    await runtime.advance(heartbeatMs);
    expect([membership.leaseHolds, b.membership.hasEnded(member("a", "before"))]).toEqual([true, true]);
  });

  test("a node declared dead after an unacknowledged registration is fenced, and its death record stays", async () => {
    const other = await started(member("b"));
    const { membership, start, bucket, events } = await node(member("a"));
    bucket.faults.push("stored-unanswered");
    const seen = outcome(start());
    await runtime.settle();
    expect(await other.membership.declareDead(member("a"))).toBe(true);
    const mark = await other.bucket.get("a");
    await runtime.advance(500);
    expect(seen.result).toBe("started");
    expect(events).toEqual(["fenced"]);
    expect(membership.leaseHolds).toBe(false);
    expect(await other.bucket.get("a")).toEqual(mark);
    await membership.rejoin("a2");
    expect(membership.leaseHolds).toBe(true);
    expect(other.membership.isGone(member("a"))).toBe(true);
  });

  test("a failed or unacknowledged registration write still registers the node exactly once", async () => {
    for (const fault of ["lost", "stored-unanswered", "conflict"] as const) {
      const made = await node(member(fault));
      made.bucket.faults.push(fault);
      const seen = outcome(made.start());
      await runtime.advance(500);
      expect(seen.result).toBe("started");
      expect(made.events).toEqual(["regained"]);
    }
  });
});

describe("declaring dead", () => {
  test("works only on the revision last seen", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    b.bucket.deaf = true;
    await runtime.advance(heartbeatMs); // b hasn't seen this renewal.
    expect(await b.membership.declareDead(member("a"))).toBe(false);
    await runtime.advance(heartbeatMs);
    expect(a.events).toEqual(["regained"]);
    expect(b.membership.isGone(member("a"))).toBe(false);
  });

  test("returns false without a reply, even if the write is applied later", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    a.bucket.cutOff = true;
    b.bucket.faults.push("late");
    expect(await b.membership.declareDead(member("a"))).toBe(false);
    expect(b.membership.isGone(member("a"))).toBe(false);
    expect(await b.bucket.deliverLate()).toEqual([expect.objectContaining({ written: true })]);
    await runtime.settle();
    expect(b.membership.isGone(member("a"))).toBe(true);
    expect(await b.membership.declareDead(member("a"))).toBe(true);
  });

  test("creates a death record for an incarnation that has no record", async () => {
    const b = await started(member("b"));
    expect(await b.membership.declareDead(member("a", "never seen"))).toBe(true);
    expect(b.membership.isGone(member("a", "never seen"))).toBe(true);
    expect(text((await b.bucket.get("a"))?.value)).toContain('"dead":true');
  });
});

describe("detection of another member's expired lease", () => {
  test("waits a lease and the drift between two clocks, counted from the last renewal that was seen", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    await runtime.advance(10 * heartbeatMs);
    a.bucket.cutOff = true;
    await runtime.advance(graceMs - 1);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(false);
    expect(a.membership.leaseHolds).toBe(false);
    await runtime.advance(1);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(true);
    expect(b.membership.hasLeaseExpired(member("never seen"))).toBe(true);
  });

  test("is suspended while the observer has no lease, and for one lease after it regains it", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    await runtime.advance(10 * heartbeatMs);
    a.bucket.cutOff = true;
    b.bucket.cutOff = true;
    await runtime.advance(10 * leaseMs);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(false);
    b.bucket.cutOff = false;
    await runtime.advance(heartbeatMs);
    expect(b.membership.leaseHolds).toBe(true);
    await runtime.advance(2 * heartbeatMs);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(false);
    await runtime.advance(2 * heartbeatMs);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(true);
  });

  test("restarts after a gap in the observer's renewals, even if its lease didn't lapse", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    await runtime.advance(10 * heartbeatMs);
    a.bucket.cutOff = true;
    b.bucket.cutOff = true;
    await runtime.advance(heartbeatMs); // Both lose the store; b is back first.
    b.bucket.cutOff = false;
    await runtime.advance(2.5 * heartbeatMs);
    expect(b.events).toEqual(["regained"]);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(false);
    a.bucket.cutOff = false;
    await runtime.advance(10 * heartbeatMs);
    expect(b.membership.hasLeaseExpired(member("a"))).toBe(false);
    expect(a.events).toEqual(["regained", "regained"]);
  });

  test("is suspended while the observer's own renewal is overdue, although its lease is valid", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    await runtime.advance(10 * heartbeatMs);
    a.bucket.cutOff = true; // Its last renewal is nearly a heartbeat older than b's.
    await runtime.advance(0.9 * heartbeatMs);
    await b.membership.renew();
    b.bucket.cutOff = true;
    for (let i = 0; b.membership.leaseHolds; i++) {
      await runtime.advance(heartbeatMs / 10);
      expect([i, b.membership.hasLeaseExpired(member("a"))]).toEqual([i, false]);
    }
  });
});

test("leaving ends the lease, then removes the record", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await a.membership.announce({ leaving: true });
  await runtime.settle();
  expect(b.membership.living().map(({ id, leaving }) => [id, leaving])).toEqual([
    ["a", true],
    ["b", false],
  ]);
  const left = a.membership.leave();
  await runtime.settle();
  await left;
  expect(a.membership.leaseHolds).toBe(false);
  expect(b.membership.isGone(member("a"))).toBe(true);
  expect(b.membership.living().map(({ id }) => id)).toEqual(["b"]);
});

test("a member is gone once another incarnation has its id", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  expect(b.membership.isGone(member("a"))).toBe(false);
  expect(b.membership.isGone(member("unheard of"))).toBe(false);
  a.membership.stop();
  await successor(member("a", "a2"));
  expect(b.membership.isGone(member("a"))).toBe(true);
  expect(b.membership.isGone(member("a", "a2"))).toBe(false);
});

test("a member isn't gone just because the last record seen is its predecessor's", async () => {
  const old = await started(member("a", "a1"));
  const b = await started(member("b"));
  b.bucket.deaf = true;
  old.membership.stop();
  const back = await successor(member("a", "a2"));
  // b learns of a2 from a map, before its watch has shown the record.
  expect(b.membership.seemsGone(member("a", "a2"))).toBe(true);
  expect(b.membership.isGone(member("a", "a2"))).toBe(false);
  expect(await b.membership.declareDead(member("a", "a2"))).toBe(false);
  await runtime.advance(heartbeatMs);
  expect(back.events).toEqual(["regained"]);
  expect(back.membership.leaseAgeMs).toBeLessThan(heartbeatMs);
});

test("declaring an unseen incarnation dead doesn't harm the current holder of its id", async () => {
  const now = await started(member("a", "a3"));
  const b = await started(member("b"));
  expect(b.membership.isGone(member("a", "a2"))).toBe(false);
  expect(await b.membership.declareDead(member("a", "a2"))).toBe(true);
  expect(b.membership.isGone(member("a", "a2"))).toBe(true);
  expect(b.membership.isGone(member("a", "a3"))).toBe(false);
  await runtime.advance(heartbeatMs);
  expect(now.events).toEqual(["regained"]);
  expect(now.membership.leaseAgeMs).toBe(0);
});

test("unknown fields from a newer release survive when another member rewrites the record", async () => {
  const b = await started(member("b"));
  const newer = { ...member("a", "a3"), dead: false, leaseMs, colour: "red", beat: 1 };
  await b.bucket.create("a", Buffer.from(JSON.stringify(newer)));
  await runtime.settle();
  expect(await b.membership.declareDead(member("a", "a2"))).toBe(true);
  const entry = await b.bucket.get("a");
  expect(entry?.revision).toBeGreaterThan(1);
  expect(JSON.parse(text(entry?.value) ?? "")).toEqual(newer);
});

test("unreachable peers are published with the next renewal, and reported as a change", async () => {
  const a = await started(member("a"));
  const b = await started(member("b"));
  await runtime.advance(heartbeatMs);
  const { changes } = b;
  await runtime.advance(heartbeatMs);
  expect(b.changes).toBe(changes);
  a.unreachable = ["c", "d"];
  await a.membership.renew();
  await runtime.settle();
  expect(b.changes).toBe(changes + 1);
  expect(b.membership.reports()).toEqual([
    {
      id: "a",
      incarnation: "a1",
      unreachable: ["c", "d"],
      unknown: [],
      refusals: [],
      seenAtMs: runtime.nowMs,
    },
    { id: "b", incarnation: "b1", unreachable: [], unknown: [], refusals: [], seenAtMs: runtime.nowMs },
  ]);
});

test("a record without a reachability report has no unreachable peers, and a dead member has no report", async () => {
  const b = await started(member("b"));
  const old = { ...member("a"), leaseMs, beat: 1 };
  const written = await b.bucket.create("a", Buffer.from(JSON.stringify({ ...old, dead: undefined })));
  await runtime.settle();
  expect(b.membership.reports()[1]).toMatchObject({ id: "a", unreachable: [] });
  const revision = written.written ? written.revision : 0;
  await b.bucket.update("a", Buffer.from(JSON.stringify({ ...old, dead: true })), revision);
  await runtime.settle();
  expect(b.membership.reports().map(({ id }) => id)).toEqual(["b"]);
});

describe("a node that fences itself", () => {
  test("loses its lease and stops serving before its record is deleted", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    a.bucket.faults.push("held");
    const isolated = a.membership.isolate();
    expect(a.membership.leaseHolds).toBe(false);
    expect(a.events).toEqual(["regained", "fenced"]);
    await runtime.settle();
    expect(b.membership.isGone(member("a"))).toBe(false);
    a.bucket.release();
    await isolated;
    await runtime.settle();
    expect(b.membership.isGone(member("a"))).toBe(true);
    const { writes } = a.bucket;
    await a.membership.isolate();
    await a.membership.renew();
    await runtime.advance(5 * heartbeatMs);
    expect(a.bucket.writes).toBe(writes);
    expect(a.events).toEqual(["regained", "fenced"]);
    expect((await b.bucket.get("a"))?.value).toBeUndefined();
  });

  test("gets no lease from a renewal in flight, and deletes the record that it wrote", async () => {
    const a = await started(member("a"));
    const b = await started(member("b"));
    a.bucket.faults.push("held");
    const renewed = a.membership.renew();
    const isolated = a.membership.isolate();
    a.bucket.release();
    await renewed;
    expect(a.membership.leaseHolds).toBe(false);
    await isolated;
    await runtime.settle();
    expect(a.events).toEqual(["regained", "fenced"]);
    expect(b.membership.isGone(member("a"))).toBe(true);
  });

  test("is fenced only once, even if it is declared dead at the same time", async () => {
    for (let ticks = 0; ticks < 30; ticks++) {
      const self = member(`a${ticks}`);
      const a = await started(self);
      a.bucket.deaf = true;
      const b = await started(member(`b${ticks}`));
      expect(await b.membership.declareDead(self)).toBe(true);
      const renewed = a.membership.renew();
      for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
      await Promise.all([renewed, a.membership.isolate()]);
      expect([ticks, ...a.events]).toEqual([ticks, "regained", "fenced"]);
      expect(text((await b.bucket.get(self.id))?.value)).toContain('"dead":true');
      a.membership.stop();
      b.membership.stop();
    }
  });

  test("comes back as another incarnation once the store has answered", async () => {
    const a = await started(member("a"));
    a.bucket.faults.push("held");
    const isolated = a.membership.isolate();
    const back = outcome(a.membership.rejoin("a2"));
    await runtime.advance(5 * heartbeatMs);
    expect(back.result).toBe("");
    expect(a.membership.self.incarnation).toBe("a1");
    a.bucket.release();
    await isolated;
    await runtime.settle();
    expect(back.result).toBe("started");
    expect(a.membership.self.incarnation).toBe("a2");
    expect(a.membership.leaseHolds).toBe(true);
    await a.membership.isolate();
    expect(a.events).toEqual(["regained", "fenced", "regained", "fenced"]);
  });

  test("rejoins even if the store never confirmed the deletion of its record", async () => {
    for (const fault of ["lost", "stored-unanswered", "conflict"] as const) {
      const made = await started(member(fault));
      made.bucket.faults.push(fault);
      await made.membership.isolate();
      const back = outcome(made.membership.rejoin("again"));
      await runtime.advance(500);
      expect([fault, back.result]).toEqual([fault, "started"]);
      expect(made.membership.leaseHolds).toBe(true);
    }
  });
});
