import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { keyFor } from "./map-bases.ts";
import { MapStore } from "./map-store.ts";
import { decodeMap, parseMap } from "./map-wire.ts";
import type { Member, PartitionMap } from "./partition-map.ts";

const partitions = 1_024;
const membersCount = 40;
const members = Array.from({ length: membersCount }, (_, index): Member => {
  const address = { host: `10.0.0.${index}`, port: 7_000, http: `10.0.0.${index}:8080`, zone: "" };
  return { id: `node-${index}`, incarnation: `incarnation-${index}`, ...address, leaving: false, dead: "" };
});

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

async function newMapStore(writer: string): Promise<{ mapStore: MapStore; bucket: FaultyBucket }> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer });
  made.push(mapStore);
  await mapStore.start();
  return { mapStore, bucket };
}

function first(map: PartitionMap): PartitionMap | undefined {
  if (map.epoch > 0) return undefined;
  const assignments = map.assignments.map((assignment, partition) => ({
    ...assignment,
    owner: members[partition % membersCount]!.id,
    replicas: [members[(partition + 1) % membersCount]!.id],
  }));
  return { ...map, epoch: 1, members, assignments };
}

function move(partition: number, owner: string): (map: PartitionMap) => PartitionMap | undefined {
  return (map) => {
    if (map.assignments[partition]!.owner === owner) return undefined;
    const epoch = map.epoch + 1;
    const assignments = map.assignments.map((assignment, at) =>
      at === partition ? { ...assignment, owner, replicas: [assignment.owner], term: epoch } : assignment,
    );
    return { ...map, epoch, assignments };
  };
}

const ownerAfter = (epoch: number): string => members[(epoch + 1) % membersCount]!.id;

test("a change to one of many partitions is stored as a small delta, and watchers reuse the unchanged assignments", async () => {
  const [a, b] = [await newMapStore("a"), await newMapStore("b")];
  await a.mapStore.publish(first);
  await runtime.settle();
  const sizes: number[] = [];
  const untouched = b.mapStore.map.assignments[1_000];
  for (let epoch = 2; epoch <= 60; epoch++) {
    const { mapStore } = epoch % 2 === 0 ? a : b;
    await mapStore.publish(move(epoch, ownerAfter(epoch)));
    await runtime.settle();
    sizes.push((await a.bucket.get("table"))!.value.length);
    expect(b.mapStore.map).toEqual(a.mapStore.map);
    expect(a.mapStore.map.epoch).toBe(epoch);
  }
  expect(Math.max(...sizes)).toBeLessThan(2_048);
  expect(b.mapStore.map.assignments[1_000]).toBe(untouched);
  expect(b.mapStore.map.assignments[60]!.owner).toBe(ownerAfter(60));
});

test("a node that starts late or has missed many maps fetches the latest map's base", async () => {
  const [a, b] = [await newMapStore("a"), await newMapStore("b")];
  await a.mapStore.publish(first);
  await runtime.settle();
  b.bucket.deaf = true;
  for (let epoch = 2; epoch <= 100; epoch++) {
    await a.mapStore.publish(move(epoch, ownerAfter(epoch)));
    if (epoch % 7 === 0) expect((await newMapStore(`c${epoch}`)).mapStore.map).toEqual(a.mapStore.map);
  }
  expect(b.mapStore.map.epoch).toBe(1);
  b.bucket.deaf = false;
  await runtime.settle();
  expect(b.mapStore.map).toEqual(a.mapStore.map);
});

test("maps are written in full while their base can't be stored", async () => {
  const { mapStore, bucket } = await newMapStore("a");
  await mapStore.publish(first);
  // The write of the base is lost, and the write of the map succeeds.
  bucket.faults.push("lost", "none");
  const published = mapStore.publish(move(1, ownerAfter(5)));
  await runtime.advance(5_000);
  await published;
  expect(decodeMap((await bucket.get("table"))!.value)).toEqual(mapStore.map);
});

test("after the latest map's base is deleted, a newcomer can still read the map that admits it", async () => {
  const a = await newMapStore("a");
  await a.mapStore.publish(first);
  await a.mapStore.publish(move(1, ownerAfter(5)));
  const { base } = parseMap((await a.bucket.get("table"))!.value);
  const key = keyFor(base!);
  await a.bucket.remove(key, (await a.bucket.get(key))!.revision);
  const late = newMapStore("b");
  await runtime.advance(20_000);
  const { mapStore } = await late;
  expect(mapStore.map.epoch).toBe(0);
  const newcomer = { ...members[0]!, id: "newcomer", incarnation: "newcomer" };
  await a.mapStore.publish((map) => {
    const isIn = map.members.length > membersCount;
    return isIn ? undefined : { ...map, epoch: 3, members: [...map.members, newcomer] };
  });
  await runtime.settle();
  expect(mapStore.map).toEqual(a.mapStore.map);
});
