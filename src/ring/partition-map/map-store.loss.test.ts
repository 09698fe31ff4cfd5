/** Tests of the partition map when the coordination store loses its data. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { bytes } from "../../../tests/support/recorder.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { MapStore } from "./map-store.ts";
import { encodeMap } from "./map-wire.ts";
import type { PartitionMap } from "./partition-map.ts";

interface Node {
  readonly mapStore: MapStore;
  readonly bucket: FaultyBucket;
  /** The notifications received, in order. */
  readonly told: string[];
}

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

/** `before` is the map on the node's disk. If it is given, the store's first answer omits the map. */
async function node(writer: string, history = "ours", before?: PartitionMap): Promise<Node> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
  bucket.deaf = before !== undefined;
  const mapStore = new MapStore({ bucket, partitions: 2, runtime, log: silentLog, writer, history });
  made.push(mapStore);
  const reported: string[] = [];
  mapStore.onLoss({ lost: () => void reported.push("lost"), rolledBack: () => void reported.push("undone") });
  mapStore.subscribe((map) => void reported.push(String(map.epoch)));
  await mapStore.start();
  if (before !== undefined) mapStore.adoptFromDisk(before);
  return { mapStore, bucket, told: reported };
}

/** A change that increments the assignments' term, which thus counts the applied changes. */
function bump(): (map: PartitionMap) => PartitionMap | undefined {
  let wanted = 0;
  return (map) => {
    const term = map.assignments[0]!.term;
    if (wanted === 0) wanted = term + 1;
    if (term >= wanted) return undefined;
    const assignments = map.assignments.map((assignment) => ({ ...assignment, term: wanted }));
    return { ...map, epoch: map.epoch + 1, assignments };
  };
}

const term = ({ mapStore }: Node): number => mapStore.map.assignments[0]!.term;

async function publish({ mapStore }: Node, times = 1): Promise<void> {
  for (let i = 0; i < times; i++) await mapStore.publish(bump());
  await runtime.settle();
}

async function wipe(): Promise<void> {
  store.wipe();
  await runtime.settle();
}

test("a lost map stays in force, and publications wait until it is restored", async () => {
  const a = await node("a");
  const b = await node("b");
  await publish(a, 3);
  await wipe();
  expect([a, b].map(({ mapStore }) => [mapStore.isRestoring, mapStore.map.epoch])).toEqual([
    [true, 3],
    [true, 3],
  ]);
  const published = a.mapStore.publish(bump());
  await runtime.advance(10_000);
  expect(await a.bucket.get("table")).toBeUndefined();

  await b.mapStore.writeBack();
  await runtime.advance(1_000);
  await published;
  await runtime.settle();
  for (const each of [a, b]) {
    expect(term(each)).toBe(4);
    expect(each.mapStore.map).toMatchObject({ epoch: 1_004, history: { id: "ours", restoredFrom: 3 } });
    expect(each.mapStore.isRestoring).toBe(false);
    expect(each.told.slice(-4)).toEqual(["3", "lost", "1003", "1004"]);
  }
});

test("concurrent nodes restore a lost map exactly once per loss, and assignments keep their terms", async () => {
  const nodes = [await node("a"), await node("b"), await node("c")];
  await publish(nodes[0]!, 2);
  for (const [from, epoch] of [
    [2, 1_002],
    [1_002, 2_002],
  ] as const) {
    await wipe();
    await Promise.all(nodes.map(({ mapStore }) => mapStore.writeBack()));
    await runtime.settle();
    for (const { mapStore } of nodes) {
      expect(mapStore.map).toMatchObject({ epoch, history: { restoredFrom: from } });
      expect(mapStore.map.writer).toBe(nodes[0]!.mapStore.map.writer);
    }
    expect(nodes.map(term)).toEqual([2, 2, 2]);
  }
  expect(nodes.flatMap(({ told: reported }) => reported)).not.toContain("undone");
});

test.each(["lost", "stored-unanswered", "conflict"] as const)(
  "restoring the map succeeds despite a write fault: %s",
  async (fault) => {
    const a = await node("a");
    await publish(a, 2);
    await wipe();
    a.bucket.faults.push(fault);
    await a.mapStore.writeBack();
    if (a.mapStore.isRestoring) await a.mapStore.writeBack();
    await runtime.settle();
    expect(a.mapStore.map.epoch).toBe(1_002);
    await publish(a);
    expect(term(a)).toBe(3);
  },
);

test("a write in flight from before the loss has no effect after it, even if the revision matches", async () => {
  const a = await node("a");
  const b = await node("b");
  await publish(a);
  a.bucket.faults.push("held");
  const held = a.mapStore.publish(bump());
  await runtime.settle();
  await wipe();
  await b.mapStore.writeBack();
  await runtime.settle();
  expect(a.mapStore.map.epoch).toBe(1_001);
  a.bucket.release();
  await runtime.advance(1_000);
  await held;
  await runtime.settle();
  // The change was applied once, to the restored map.
  expect([term(a), term(b)]).toEqual([2, 2]);
  expect(b.mapStore.map.epoch).toBe(1_002);
});

test("a node that knew a later map than the restored one is notified of the rollback first, and adopts it", async () => {
  const a = await node("a");
  const b = await node("b");
  await publish(a, 2);
  b.bucket.deaf = true;
  await publish(a, 1);
  expect([term(a), term(b)]).toEqual([3, 2]);
  store.wipe();
  b.bucket.deaf = false;
  await runtime.settle();
  await b.mapStore.writeBack();
  await runtime.settle();
  expect([term(a), term(b)]).toEqual([2, 2]);
  expect(a.told.slice(-3)).toEqual(["lost", "undone", "1002"]);
  expect(b.told).not.toContain("undone");
  await publish(b, 2);
  expect(a.told.filter((each) => each === "undone")).toHaveLength(1);
});

test("during a restoration, a peer's newer map is adopted, but an invalid, old or foreign one isn't", async () => {
  const a = await node("a");
  const b = await node("b");
  await publish(a, 2);
  b.bucket.deaf = true;
  await publish(a, 1);
  const known = encodeMap(a.mapStore.map);
  b.mapStore.learn(known); // Ignored, because the store hasn't lost the map.
  expect(b.mapStore.map.epoch).toBe(2);
  store.wipe();
  b.bucket.deaf = false;
  await runtime.settle();
  for (const wrong of [
    bytes("nonsense"),
    encodeMap({ ...a.mapStore.map, history: { id: "theirs", restoredFrom: 0 } }),
    encodeMap({ ...a.mapStore.map, epoch: 2 }),
    encodeMap({ ...a.mapStore.map, assignments: [] }),
  ]) {
    b.mapStore.learn(wrong);
    expect(b.mapStore.map.epoch).toBe(2);
  }
  b.mapStore.learn(known);
  expect(b.mapStore.map.epoch).toBe(3);
  await b.mapStore.writeBack();
  await runtime.settle();
  expect(a.mapStore.map).toMatchObject({ epoch: 1_003, history: { restoredFrom: 3 } });
  expect(a.told).not.toContain("undone");
});

test.each([
  ["it created its own cluster", "theirs", 1],
  ["it created its own cluster, with a higher epoch", "theirs", 5],
  ["it has this cluster's settings", "ours", 1],
  ["it has this cluster's settings and a higher epoch", "ours", 5],
])("a node that started on the empty store adopts the restored map (%s)", async (_, history, maps) => {
  const a = await node("a");
  await publish(a, 3);
  a.bucket.deaf = true;
  store.wipe();
  const stranger = await node("s", history);
  await publish(stranger, maps);
  expect(stranger.mapStore.map.epoch).toBe(maps);
  a.bucket.deaf = false;
  await runtime.settle();
  await publish(stranger); // a must treat this map as the intruder's too.
  expect(a.mapStore.map.epoch).toBe(3);
  expect(a.mapStore.isRestoring).toBe(true);
  await a.mapStore.writeBack();
  await runtime.settle();
  const epoch = Math.max(3, maps + 1) + 1_000;
  for (const each of [a, stranger]) {
    expect(each.mapStore.map).toMatchObject({ epoch, history: { id: "ours", restoredFrom: 3 } });
  }
  expect(a.told).not.toContain("undone");
  await publish(stranger);
  expect([term(a), term(stranger)]).toEqual([4, 4]);
});

test("a restoration overwrites an unreadable value", async () => {
  const a = await node("a");
  await publish(a, 2);
  a.bucket.deaf = true;
  store.wipe();
  await runtime.settle();
  await (await new MemoryCoordination(store).openBucket("ring")).create("table", bytes("nonsense"));
  a.bucket.deaf = false;
  await runtime.settle();
  while (a.mapStore.isRestoring) await a.mapStore.writeBack();
  expect(a.mapStore.map.epoch).toBe(1_002);
  await publish(a);
  expect(term(a)).toBe(3);
});

test("a node that has seen no map has none to restore", async () => {
  const a = await node("a");
  await wipe();
  expect(a.mapStore.isRestoring).toBe(false);
  expect(a.told).toEqual([]);
  await publish(a);
  expect(a.mapStore.map.epoch).toBe(1);
});

test("confirm yields a map that was the latest after the call", async () => {
  const a = await node("a");
  const b = await node("b");
  await publish(a, 2);
  a.bucket.deaf = true;
  await publish(b, 1);
  expect(term(a)).toBe(2);
  const confirmed = a.mapStore.confirm();
  await runtime.advance(1_000);
  await confirmed;
  expect(term(a)).toBe(3);

  a.bucket.deaf = false;
  await wipe();
  const again = a.mapStore.confirm();
  await runtime.advance(1_000);
  await b.mapStore.writeBack();
  await runtime.advance(1_000);
  await again;
  expect(a.mapStore.map.epoch).toBe(b.mapStore.map.epoch);
  expect(a.mapStore.map.epoch).toBe(1_004);
});

test("a map store that is closed during a restoration publishes nothing", async () => {
  const a = await node("a");
  await publish(a);
  await wipe();
  const refused = expect(a.mapStore.publish(bump())).rejects.toMatchObject({ code: "CLOSED" });
  await runtime.settle();
  a.mapStore.close();
  await refused;
  await a.mapStore.writeBack();
  expect(await a.bucket.get("table")).toBeUndefined();
});

test.each([0, 2])(
  "a map isn't restored from disk if the store has it after all, %i epochs later",
  async (later) => {
    const a = await node("a");
    await publish(a, 3);
    const before = a.mapStore.map;
    await publish(a, later);
    const back = await node("b", "b's own", before);
    expect(back.mapStore.isRestoring).toBe(true);
    await back.mapStore.checkRestored();
    await back.mapStore.writeBack();
    expect(back.mapStore.isRestoring).toBe(false);
    for (const { mapStore } of [a, back]) expect(mapStore.map.epoch).toBe(3 + later);
    expect(back.told).not.toContain("undone");
  },
);
