import { expect, test } from "vitest";
import { Random } from "../../../tests/simulation/random.ts";
import { contentsOf, testStores } from "../../../tests/support/node/stores.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { systemRuntime } from "../../base/runtime.ts";
import {
  atomicBatchOf,
  Code,
  ofKey,
  operation,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { StoreMemory } from "../../storage/memory.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import { ExportedPartition } from "./exported-partition.ts";
import { PartitionExport } from "./partition-export.ts";

const stores = testStores();

function partitionOf(): OwnedPartition {
  const data = { store: stores.create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
  return new OwnedPartition(testHost("a"), 0, 1, data);
}

function run(owned: OwnedPartition, request: Request): void {
  owned.submit(
    request,
    { waits: () => 0, done: () => {}, failed: (_, error) => expect(error).toBeUndefined() },
    0,
    0,
  );
}

/** `key=value@expiry`, sorted. */
function contentsOfImages(exported: ExportedPartition): string[] {
  const store = new PartitionStore({ seed: { low: 1, high: 2 } });
  for (const image of exported.images()) store.apply(image);
  return contentsOf(store);
}

test("an export taken during writes matches the partition's state after the last write", () => {
  for (let seed = 0; seed < 6; seed++) {
    const random = new Random(seed);
    const owned = partitionOf();
    const key = (): Buffer => Buffer.from(`key:${random.integer(0, 4_000)}`);
    const change = (): void => {
      const value = Buffer.alloc(random.integer(0, 300), "v");
      const changes: Request[] = [
        setOf(key(), value, random.integer(0, 3) * 1_000),
        ofKey(Code.delete, key()),
        operation(Code.append, [key()], { value: value }),
        atomicBatchOf([setOf(key(), value), ofKey(Code.delete, key()), setOf(key(), value)]),
      ];
      run(owned, changes[random.integer(0, changes.length - 1)]!);
    };
    for (let i = 0; i < 6_000; i++) change();
    const exported = new ExportedPartition(systemRuntime, new StoreMemory());
    const reading = new PartitionExport(owned);
    let chunks = 0;
    for (let isWhole = false; !isWhole; chunks++) {
      isWhole = exported.add({ id: "", ...reading.next() });
      if (!isWhole) for (let i = random.integer(0, 500); i > 0; i--) change();
    }
    expect(chunks).toBeGreaterThan(2);
    expect(exported.about).toMatchObject({ lsn: owned.data.lsn, entries: owned.data.store.size });
    expect(contentsOfImages(exported)).toEqual(contentsOf(owned.data.store));
  }
});

test("an export that can't keep up with writes fails instead of using more memory", () => {
  const owned = partitionOf();
  const value = Buffer.alloc(0);
  const keyOf = (i: number): Buffer => Buffer.from(`${i}`.padStart(50_000));
  for (let i = 0; i < 340; i++) run(owned, setOf(keyOf(i), value));
  const reading = new PartitionExport(owned);
  while (reading.next().kind === "image");
  for (let i = 0; i < 340; i++) run(owned, setOf(keyOf(i), value));
  expect(reading.failure).toBe("the export can't keep up with writes");
});

test("an export fails when the partition changes owner", () => {
  const owned = partitionOf();
  const reading = new PartitionExport(owned);
  expect(reading.failure).toBe("");
  owned.close(Object.assign(new Error("over"), { code: "CLOSED" }) as never);
  expect(reading.failure).toBe("its owner has changed");
});
