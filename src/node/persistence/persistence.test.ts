import { expect, test } from "vitest";
import { SimDisk } from "../../../tests/simulation/fakes/sim-disk.ts";
import { Random } from "../../../tests/simulation/random.ts";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { contentsOf, testStores } from "../../../tests/support/node/stores.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { BackupReader } from "../../disk/backup-file.ts";
import { EffectKind, patchSpan } from "../../engine/keyspace/effects.ts";
import { keyOf, type Span, spanOf } from "../../storage/span.ts";
import { silentLog } from "../../telemetry/log.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import { type DataOptions, Persistence } from "./persistence.ts";

/** A minimal node with only partitions and a disk. Each `start` simulates a new process on the same disk. */
class Machine {
  readonly disk = new SimDisk(new Random(1));
  readonly runtime = new ManualRuntime();
  /** The errors that the current process has logged. */
  logged: object[] = [];
  persistence!: Persistence;

  async start(options: Partial<DataOptions> = {}): Promise<void> {
    this.disk.cutPower(1);
    this.logged = [];
    const opening = Persistence.open({
      ...{ disk: this.disk.mount(this.runtime), runtime: this.runtime, stores: testStores(), fsync: "never" },
      ...{ node: "a", platform: "p", partitions: 4 },
      log: { ...silentLog, error: (fields) => void this.logged.push(fields) },
      failed: () => {},
      ...options,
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
    const data = { store: testStores().create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
    this.persistence.follow(new OwnedPartition(testHost("a"), partition, 1, data), true);
  }

  /** Journals a set with the given LSN. */
  set(partition: number, lsn: number, key: string, text = "x"): void {
    this.#write(partition, lsn, key, EffectKind.set, spanOf(Buffer.from(text)));
  }

  /** Inserts the text in front of the value. */
  prepend(partition: number, lsn: number, key: string, text: string): void {
    this.#write(partition, lsn, key, EffectKind.patch, patchSpan(0, 0, spanOf(Buffer.from(text))));
  }

  delete(partition: number, lsn: number, key: string): void {
    this.#write(partition, lsn, key, EffectKind.delete, spanOf(Buffer.alloc(0)));
  }

  /** Where the next frame goes. */
  get journalEnd(): number {
    return this.disk.content("journal/1.log").length;
  }

  flip(at: number, path = "journal/1.log"): Buffer {
    const bytes = this.disk.content(path);
    bytes[at]! ^= 1;
    this.disk.put(path, bytes);
    return bytes;
  }

  async salvaged(): Promise<[partition: number, entries: string[]][]> {
    const found: [partition: number, entries: string[]][] = [];
    const reader = new BackupReader("damaged.bak", {
      partition: ({ partition }) => found.push([partition, []]),
      image: (image) => {
        const store = testStores().create();
        store.apply(image);
        found.at(-1)![1].push(...contentsOf(store));
      },
    });
    const replica = this.disk.content("attic/damaged.bak");
    await reader.read({ read: async (into, from) => replica.copy(into, 0, from) });
    return found;
  }

  #write(partition: number, lsn: number, key: string, kind: number, value: Span): void {
    const write = { kind, completes: false, expiresAtMs: 0, value, dedupRecord: undefined };
    const place = { session: 0, partition, lsn, committedLsn: lsn };
    this.persistence.write(place, { ...write, key: keyOf(Buffer.from(key)) }, { confirmed: () => {} }, lsn);
    this.persistence.flush();
  }

  /** The entries loaded from disk, by partition. */
  get found(): [partition: number, entries: string[]][] {
    return [...this.persistence.replicas].map(([partition, { store }]) => [partition, contentsOf(store)]);
  }
}

test("a partition with a gap in its journal is not loaded, while the others are", async () => {
  const machine = new Machine();
  await machine.start();
  for (const partition of [0, 1]) machine.begin(partition);
  for (const lsn of [1, 2, 4, 5]) machine.set(0, lsn, `key${lsn}`);
  for (const lsn of [1, 2]) machine.set(1, lsn, `key${lsn}`);
  await machine.start();
  expect(machine.logged).toMatchObject([
    { event: "writes-missing", partition: 0 },
    { event: "entries-salvaged", partitions: 1, entries: 4 },
  ]);
  expect(machine.found).toEqual([[1, ["key1=x@0", "key2=x@0"]]]);
});

test("a damaged journal goes to the attic with a backup of its intact writes, and no partition resumes from it", async () => {
  const machine = new Machine();
  await machine.start();
  for (const partition of [0, 1]) machine.begin(partition);
  machine.set(0, 1, "before");
  machine.set(1, 1, "before");
  const at = machine.journalEnd;
  machine.set(0, 2, "lost");
  machine.set(0, 3, "after");
  await machine.stop();
  const damaged = machine.flip(at + 40);
  await machine.start();
  expect(machine.found).toEqual([]);
  const file = "attic/damaged.bak";
  expect(machine.logged).toMatchObject([
    { event: "journal-damaged" },
    { event: "entries-salvaged", partitions: 2, entries: 3, file },
  ]);
  expect(machine.disk.content("attic/journal-1.log")).toEqual(damaged);
  expect(await machine.salvaged()).toEqual([
    [0, ["after=x@0", "before=x@0"]],
    [1, ["before=x@0"]],
  ]);
  // The journal still has the gap, but no partition starts before it.
  machine.disk.put("attic/journal-1.log", Buffer.from("not copied again"));
  await machine.start();
  expect(machine.logged).toMatchObject([{ event: "journal-damaged", partitions: 0 }]);
  expect(machine.disk.content("attic/journal-1.log").toString()).toBe("not copied again");
});

test("a change that builds on a lost write is not salvaged, and neither are the changes after it", async () => {
  const machine = new Machine();
  await machine.start();
  machine.begin(0);
  machine.set(0, 1, "hit", "a");
  const at = machine.journalEnd;
  machine.prepend(0, 2, "hit", "b");
  machine.prepend(0, 3, "hit", "c");
  machine.set(0, 4, "new", "a");
  machine.prepend(0, 5, "new", "b");
  machine.prepend(0, 6, "hit", "d");
  await machine.stop();
  machine.flip(at + 40);
  await machine.start();
  expect(await machine.salvaged()).toEqual([[0, ["hit=a@0", "new=ba@0"]]]);
});

test("the writes to a partition are salvaged if the frame with which it began is damaged", async () => {
  const machine = new Machine();
  await machine.start();
  const at = machine.journalEnd;
  machine.begin(0);
  machine.set(0, 1, "key");
  await machine.stop();
  machine.flip(at + 33);
  await machine.start();
  expect(machine.found).toEqual([]);
  expect(await machine.salvaged()).toEqual([[0, ["key=x@0"]]]);
  await machine.stop();
  await machine.start();
  expect(machine.logged).toMatchObject([{ event: "journal-damaged", partitions: 0 }]);
});

test("intact writes after damage that looks like a torn write are salvaged, and the earlier state is served", async () => {
  const machine = new Machine();
  await machine.start();
  machine.begin(0);
  machine.set(0, 1, "before");
  const at = machine.journalEnd;
  machine.set(0, 2, "lost");
  machine.set(0, 3, "after");
  machine.delete(0, 4, "before");
  // No frame says that these were synced.
  const damaged = machine.flip(at + 40);
  await machine.start();
  expect(machine.found).toEqual([[0, ["before=x@0"]]]);
  expect(await machine.salvaged()).toEqual([[0, ["after=x@0", "before=@1"]]]);
  expect(machine.disk.content("attic/journal-1.log")).toEqual(damaged);
  await machine.start();
  expect(machine.logged).toEqual([]);
});

test("a damaged journal that doesn't fit in the attic is skipped, so that the backup of its writes still fits", async () => {
  const machine = new Machine();
  await machine.start();
  machine.begin(0);
  const at = machine.journalEnd;
  for (let lsn = 1; lsn <= 100; lsn++) machine.set(0, lsn, "key", `${lsn}`);
  await machine.stop();
  machine.flip(at + 40);
  await machine.start({ atticBytesMax: 4_000, atticFull: "discard" });
  expect(await machine.salvaged()).toEqual([[0, ["key=100@0"]]]);
  expect(machine.disk.names.has("attic/journal-1.log")).toBe(false);
});
