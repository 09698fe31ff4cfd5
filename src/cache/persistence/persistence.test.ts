import { expect, test } from "vitest";
import { Random } from "../../../tests/simulation/random.ts";
import { SimDisk } from "../../../tests/simulation/sim-disk.ts";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { testHost } from "../../../tests/support/owner-host.ts";
import { contentsOf, testStores } from "../../../tests/support/stores.ts";
import { BackupReader } from "../../disk/backup-file.ts";
import { keyOf, Span } from "../../storage/span.ts";
import { silentLog } from "../../telemetry/log.ts";
import { EffectKind } from "../keyspace/effects.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import { Persistence } from "./persistence.ts";

/** A node that owns partitions and has a disk, and no more. One process follows the other. */
class Machine {
  readonly disk = new SimDisk(new Random(1));
  readonly runtime = new ManualRuntime();
  /** What the present process has logged as errors. */
  logged: object[] = [];
  persistence!: Persistence;

  async start(): Promise<void> {
    this.disk.cutPower(1);
    this.logged = [];
    const opening = Persistence.open({
      ...{ disk: this.disk.mount(this.runtime), runtime: this.runtime, stores: testStores(), fsync: "never" },
      ...{ node: "a", platform: "p", partitions: 4 },
      log: { ...silentLog, error: (fields) => void this.logged.push(fields) },
      failed: () => {},
    });
    this.persistence = await this.#settle(opening);
  }

  async stop(): Promise<void> {
    await this.#settle(this.persistence.close());
  }

  async #settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void promise.finally(() => {
      isSettled = true;
    });
    while (!isSettled) await this.runtime.advance(1);
    return promise;
  }

  begin(partition: number): void {
    const data = { store: testStores().create(), receipts: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
    this.persistence.follow(new OwnedPartition(testHost("a"), partition, 1, data), true);
  }

  /** As the partition's write of that number. */
  set(partition: number, lsn: number, key: string): void {
    const value = new Span().of(Buffer.from("x"), 0, 1);
    const write = { kind: EffectKind.set, completes: false, expiresAtMs: 0, value, receipt: undefined };
    const place = { session: 0, partition, lsn, settled: lsn };
    this.persistence.write(place, { ...write, key: keyOf(Buffer.from(key)) }, { confirmed: () => {} }, lsn);
    this.persistence.flush();
  }

  /** The keys that came back, by partition. */
  get found(): [partition: number, entries: string[]][] {
    return [...this.persistence.copies].map(([partition, { store }]) => [partition, contentsOf(store)]);
  }
}

test("a partition of which the journal lacks a write isn't taken for whole, and the others are", async () => {
  const machine = new Machine();
  await machine.start();
  for (const partition of [0, 1]) machine.begin(partition);
  for (const lsn of [1, 2, 4, 5]) machine.set(0, lsn, `key${lsn}`);
  for (const lsn of [1, 2]) machine.set(1, lsn, `key${lsn}`);
  await machine.start();
  expect(machine.logged).toMatchObject([
    { event: "writes-missing", partition: 0 },
    { event: "entries-salvaged", partitions: 1, entries: 2 },
  ]);
  expect(machine.found).toEqual([[1, ["key1=x@0", "key2=x@0"]]]);
});

test("what a damaged journal has from before the damage is kept as a backup, and nothing begins with it", async () => {
  const machine = new Machine();
  await machine.start();
  for (const partition of [0, 1]) machine.begin(partition);
  machine.set(0, 1, "before");
  machine.set(1, 1, "before");
  const at = machine.disk.content("journal/1.log").length;
  machine.set(0, 2, "lost");
  machine.set(0, 3, "after");
  await machine.stop();
  const bytes = machine.disk.content("journal/1.log");
  bytes[at + 40]! ^= 1;
  machine.disk.put("journal/1.log", bytes);
  await machine.start();
  expect(machine.found).toEqual([]);
  const file = "attic/damaged.bak";
  expect(machine.logged).toMatchObject([
    { event: "journal-damaged" },
    { event: "entries-salvaged", partitions: 2, entries: 2, file },
  ]);
  const found: [partition: number, entries: string[]][] = [];
  const reader = new BackupReader(file, {
    begin: () => {},
    partition: ({ partition }) => found.push([partition, []]),
    image: (image) => {
      const store = testStores().create();
      store.apply(image);
      found.at(-1)![1].push(...contentsOf(store));
    },
  });
  const backup = machine.disk.content(file);
  await reader.read({ read: async (into, from) => backup.copy(into, 0, from) });
  expect(found).toEqual([
    [0, ["before=x@0"]],
    [1, ["before=x@0"]],
  ]);
  // The journal still has the gap, but nothing that begins before it.
  await machine.start();
  expect(machine.logged).toMatchObject([{ event: "journal-damaged" }]);
});
