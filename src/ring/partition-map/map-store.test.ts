import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { bytes } from "../../../tests/support/recorder.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { MapStore } from "./map-store.ts";
import { encodeMap } from "./map-wire.ts";
import type { PartitionMap } from "./partition-map.ts";

const partitions = 2;
let runtime: ManualRuntime;
let store: MemoryStore;
const made: MapStore[] = [];

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
});

afterEach(() => {
  for (const mapStore of made.splice(0)) mapStore.close();
});

async function newMapStore(
  writer: string,
): Promise<{ mapStore: MapStore; bucket: FaultyBucket; outcomes: string[] }> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
  const outcomes: string[] = [];
  const stored = (error?: unknown): unknown => outcomes.push(error === undefined ? "decided" : "failed");
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer, stored });
  made.push(mapStore);
  await mapStore.start();
  return { mapStore, bucket, outcomes };
}

/** Counts each application in the assignments' term, so that a duplicate is visible. */
function addOne(times: { left: number }): (map: PartitionMap) => PartitionMap | undefined {
  const done = new Set<number>();
  return (map) => {
    // Like real changes, it recognizes its own result in the map.
    if (done.has(map.assignments[0]!.term) || times.left === 0) return undefined;
    const term = map.assignments[0]!.term + 1;
    done.add(term);
    return {
      ...map,
      epoch: map.epoch + 1,
      assignments: map.assignments.map((assignment) => ({ ...assignment, term })),
    };
  };
}

test("the outcome of each publication attempt is reported", async () => {
  const { mapStore, bucket, outcomes } = await newMapStore("a");
  bucket.faults.push("lost", "conflict");
  const published = mapStore.publish(addOne({ left: 1 }));
  await runtime.advance(5_000);
  await published;
  expect(outcomes).toEqual(["failed", "decided", "decided"]);
});

test("writes that are all stored but fail are retried with a backoff", async () => {
  const { mapStore, bucket, outcomes } = await newMapStore("a");
  bucket.faults.push(...Array.from({ length: 100 }, () => "stored-unanswered" as const));
  mapStore.publish((map) => ({ ...map, epoch: map.epoch + 1 })).catch(() => {});
  await runtime.settle();
  expect(outcomes).toHaveLength(9);
});

test.each([
  ["conflict"],
  ["lost"],
  ["stored-unanswered"],
  ["stored-unanswered", "conflict"],
  ["lost", "lost", "stored-unanswered"],
] as const)("a change is applied exactly once, also after %s %s %s", async (...faults) => {
  const a = await newMapStore("a");
  const b = await newMapStore("b");
  for (let round = 1; round <= 3; round++) {
    a.bucket.faults.push(...(faults.filter((fault) => fault !== undefined) as "lost"[]));
    const published = a.mapStore.publish(addOne({ left: 1 }));
    await runtime.advance(5_000);
    await published;
    expect(a.mapStore.map.assignments[0]!.term).toBe(round);
    await runtime.settle();
    expect(b.mapStore.map).toEqual(a.mapStore.map);
    expect(b.mapStore.map.epoch).toBe(round);
  }
});

test("a write that is stored long after it timed out applies its change only once", async () => {
  const a = await newMapStore("a");
  await a.mapStore.publish(addOne({ left: 1 }));
  a.bucket.faults.push("late", "lost");
  const published = a.mapStore.publish(addOne({ left: 1 }));
  await runtime.settle();
  expect((await a.bucket.deliverLate())[0]!.written).toBe(true);
  await runtime.advance(5_000);
  await published;
  expect(a.mapStore.map.epoch).toBe(2);
  expect(a.mapStore.map.assignments[0]!.term).toBe(2);

  // A late write has no effect after a successful retry of the same change.
  a.bucket.faults.push("late");
  const again = a.mapStore.publish(addOne({ left: 1 }));
  await runtime.advance(5_000);
  await again;
  expect((await a.bucket.deliverLate())[0]!.written).toBe(false);
  expect(a.mapStore.map.assignments[0]!.term).toBe(3);
});

test("changes of two nodes at once are both applied", async () => {
  const a = await newMapStore("a");
  const b = await newMapStore("b");
  const set =
    (partition: number, owner: string) =>
    (map: PartitionMap): PartitionMap | undefined => {
      if (map.assignments[partition]!.owner === owner) return undefined;
      const assignments = map.assignments.map((assignment, i) =>
        i === partition ? { ...assignment, owner } : assignment,
      );
      const members = ["x", "y"].map((id) => ({
        ...{ id, incarnation: id, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "" as const },
      }));
      return { ...map, epoch: map.epoch + 1, members, assignments };
    };
  await Promise.all([a.mapStore.publish(set(0, "x")), b.mapStore.publish(set(1, "y"))]);
  await runtime.settle();
  expect(a.mapStore.map.assignments.map((assignment) => assignment.owner)).toEqual(["x", "y"]);
  expect(b.mapStore.map).toEqual(a.mapStore.map);
  expect(a.mapStore.map.epoch).toBe(2);
});

test("a stale read doesn't roll the map back, and listeners get each map once, in order", async () => {
  const a = await newMapStore("a");
  const b = await newMapStore("b");
  const epochs: number[] = [];
  b.mapStore.subscribe((map, previous) => {
    expect(previous.epoch).toBeLessThan(map.epoch);
    epochs.push(map.epoch);
  });
  await a.mapStore.publish(addOne({ left: 1 }));
  const old = await a.bucket.get("table");
  await a.mapStore.publish(addOne({ left: 1 }));
  await runtime.settle();
  b.bucket.faults.push("conflict");
  b.bucket.staleGets.push(old, undefined);
  const published = b.mapStore.publish(addOne({ left: 1 }));
  await runtime.advance(5_000);
  await published;
  expect(b.mapStore.map.epoch).toBe(3);
  expect(epochs).toEqual([...epochs].sort());
  expect(epochs.at(-1)).toBe(3);
});

test("a map that is unreadable, outdated or has a different partition count is rejected", async () => {
  const a = await newMapStore("a");
  const b = await newMapStore("b");
  await a.mapStore.publish(addOne({ left: 1 }));
  await runtime.settle();
  const known = b.mapStore.map;
  const assignment = known.assignments[0]!;
  for (const value of [
    bytes("not json"),
    bytes("{}"),
    encodeMap({ ...known, epoch: 9, assignments: [assignment] }),
    encodeMap({ ...known, epoch: known.epoch }),
  ]) {
    const entry = await a.bucket.get("table");
    await a.bucket.update("table", value, entry!.revision);
    await runtime.settle();
    expect(b.mapStore.map).toBe(known);
  }
});

test("a closed store publishes nothing more, not even what was waiting for an answer", async () => {
  const { mapStore, bucket } = await newMapStore("a");
  bucket.cutOff = true;
  const first = mapStore.publish(addOne({ left: 1 }));
  const second = mapStore.publish(addOne({ left: 1 }));
  await runtime.settle();
  mapStore.close();
  const refused = [first, second].map((published) =>
    expect(published).rejects.toMatchObject({ code: "CLOSED" }),
  );
  await runtime.advance(5_000);
  await Promise.all(refused);
});

test.each([
  ["epoch did not increase", { epoch: 1 }, {}],
  ["partition count changed", { assignments: [] }, {}],
  ["holds a partition twice", {}, { owner: "a", replicas: ["a"] }],
  ["term decreased", {}, { term: 0 }],
  ["ownership epoch decreased", {}, { ownershipEpoch: -1 }],
])("an invalid map is not published, and later ones are: %s", async (message, ofMap, ofAssignment) => {
  const { mapStore } = await newMapStore("a");
  await mapStore.publish(addOne({ left: 1 }));
  const invalid = mapStore.publish((map) => {
    const assignments = map.assignments.map((assignment) => ({ ...assignment, ...ofAssignment }));
    return { ...map, epoch: 2, assignments, ...ofMap };
  });
  await expect(invalid).rejects.toThrow(message);
  expect((await newMapStore("b")).mapStore.map.epoch).toBe(1);
  await mapStore.publish(addOne({ left: 1 }));
  expect(mapStore.map.epoch).toBe(2);
});
