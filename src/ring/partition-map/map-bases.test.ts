import { afterEach, beforeEach, expect, test } from "vitest";
import { FaultyBucket } from "../../../tests/support/faulty-bucket.ts";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { keyFor } from "./map-bases.ts";
import { MapStore } from "./map-store.ts";
import { decodeTable, parseTable } from "./map-wire.ts";
import type { Member, Table } from "./partition-map.ts";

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
  for (const tables of made.splice(0)) tables.close();
});

async function tableStore(writer: string): Promise<{ tables: MapStore; bucket: FaultyBucket }> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
  const tables = new MapStore({ bucket, partitions, runtime, log: silentLog, writer });
  made.push(tables);
  await tables.start();
  return { tables, bucket };
}

/** The first map of a cluster whose feature level allows deltas. */
function first(table: Table): Table | undefined {
  if (table.epoch > 0) return undefined;
  const rows = table.rows.map((row, partition) => ({
    ...row,
    owner: members[partition % membersCount]!.id,
    backups: [members[(partition + 1) % membersCount]!.id],
  }));
  return { ...table, epoch: 1, featureLevel: 2, members, rows };
}

function move(partition: number, owner: string): (table: Table) => Table | undefined {
  return (table) => {
    if (table.rows[partition]!.owner === owner) return undefined;
    const epoch = table.epoch + 1;
    const rows = table.rows.map((row, at) => (at === partition ? { ...row, owner, term: epoch } : row));
    return { ...table, epoch, rows };
  };
}

const ownerAfter = (epoch: number): string => members[(epoch + 1) % membersCount]!.id;

test("a change to one of many partitions is stored as a small delta, and watchers reuse the unchanged assignments", async () => {
  const [a, b] = [await tableStore("a"), await tableStore("b")];
  await a.tables.publish(first);
  await runtime.settle();
  const sizes: number[] = [];
  const untouched = b.tables.table.rows[1_000];
  for (let epoch = 2; epoch <= 60; epoch++) {
    const { tables } = epoch % 2 === 0 ? a : b;
    await tables.publish(move(epoch, ownerAfter(epoch)));
    await runtime.settle();
    sizes.push((await a.bucket.get("table"))!.value.length);
    expect(b.tables.table).toEqual(a.tables.table);
    expect(a.tables.table.epoch).toBe(epoch);
  }
  expect(Math.max(...sizes)).toBeLessThan(2_048);
  expect(b.tables.table.rows[1_000]).toBe(untouched);
  expect(b.tables.table.rows[60]!.owner).toBe(ownerAfter(60));
});

test("a node that starts late or has missed many maps fetches the latest map's base", async () => {
  const [a, b] = [await tableStore("a"), await tableStore("b")];
  await a.tables.publish(first);
  await runtime.settle();
  b.bucket.deaf = true;
  for (let epoch = 2; epoch <= 100; epoch++) {
    await a.tables.publish(move(epoch, ownerAfter(epoch)));
    if (epoch % 7 === 0) expect((await tableStore(`c${epoch}`)).tables.table).toEqual(a.tables.table);
  }
  expect(b.tables.table.epoch).toBe(1);
  b.bucket.deaf = false;
  await runtime.settle();
  expect(b.tables.table).toEqual(a.tables.table);
});

test("maps are written in full while their base can't be stored", async () => {
  const { tables, bucket } = await tableStore("a");
  await tables.publish(first);
  // The write of the base is lost, and the write of the map succeeds.
  bucket.faults.push("lost", "none");
  const published = tables.publish(move(1, ownerAfter(5)));
  await runtime.advance(5_000);
  await published;
  expect(decodeTable((await bucket.get("table"))!.value)).toEqual(tables.table);
});

test("after the latest map's base is deleted, a newcomer can still read the map that admits it", async () => {
  const a = await tableStore("a");
  await a.tables.publish(first);
  await a.tables.publish(move(1, ownerAfter(5)));
  const { base } = parseTable((await a.bucket.get("table"))!.value);
  const key = keyFor(base!);
  await a.bucket.remove(key, (await a.bucket.get(key))!.revision);
  const late = tableStore("b");
  await runtime.advance(20_000);
  const { tables } = await late;
  expect(tables.table.epoch).toBe(0);
  const newcomer = { ...members[0]!, id: "newcomer", incarnation: "newcomer" };
  await a.tables.publish((table) => {
    const isIn = table.members.length > membersCount;
    return isIn ? undefined : { ...table, epoch: 3, members: [...table.members, newcomer] };
  });
  await runtime.settle();
  expect(tables.table).toEqual(a.tables.table);
});
