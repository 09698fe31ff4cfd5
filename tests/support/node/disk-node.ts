/**
 * A minimal node with only a data folder, a simulated disk and a manual clock. Its partitions are small
 * string maps.
 */
import type { CheckpointContent, Chunk } from "../../../src/disk/checkpoints.ts";
import { DataFolder, type DataFolderOptions } from "../../../src/disk/data-folder.ts";
import type { PartitionLoader } from "../../../src/disk/recovery.ts";
import { type Log, silentLog } from "../../../src/telemetry/log.ts";
import type { SimDisk, SimDiskProcess } from "../../simulation/fakes/sim-disk.ts";
import type { ManualRuntime } from "../manual-runtime.ts";

export class DiskNode implements PartitionLoader {
  readonly runtime: ManualRuntime;
  readonly process: SimDiskProcess;
  folder!: DataFolder;
  /** Each partition's entries. */
  readonly partitions = new Map<number, Map<string, string>>();
  readonly failures: unknown[] = [];
  /** The event names of logged errors. */
  readonly logged: string[] = [];
  readonly #options: Partial<DataFolderOptions>;

  constructor(disk: SimDisk, runtime: ManualRuntime, options: Partial<DataFolderOptions> = {}) {
    this.runtime = runtime;
    this.process = disk.mount(runtime);
    this.#options = options;
  }

  /** Lets time pass until the promise has settled. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    promise.then(settled, settled);
    while (!isSettled) await this.runtime.advance(1);
    return promise;
  }

  async start(): Promise<this> {
    const log: Log = { ...silentLog, error: ({ event }) => void this.logged.push(event) };
    const options: DataFolderOptions = {
      disk: this.process,
      runtime: this.runtime,
      log,
      owner: { node: "a", platform: "p", partitions: 8 },
      fsync: "always",
      journalBytesMin: 8_192,
      content: (partition) => this.#content(partition),
      failed: (error) => void this.failures.push(error),
      ...this.#options,
    };
    this.folder = await this.settle(DataFolder.open(options, this));
    return this;
  }

  /** A partition's entries as sorted `key=value` pairs, or undefined if this node doesn't have it. */
  text(partition: number): string | undefined {
    const entries = this.partitions.get(partition);
    return (
      entries &&
      [...entries]
        .map(([key, value]) => `${key}=${value}`)
        .sort()
        .join()
    );
  }

  /** Creates an empty partition. */
  open(partition: number): void {
    this.partitions.set(partition, new Map());
    this.folder.checkpoints.begin(partition);
  }

  /** Resolves when the fsync policy allows the write to be acknowledged. */
  set(partition: number, key: string, value: string): Promise<void> {
    this.partitions.get(partition)!.set(key, value);
    const { journal } = this.folder;
    const line = `${partition} ${key}=${value}\n`;
    return new Promise((resolve) => {
      const at = journal.room(line.length);
      journal.touched(partition);
      const isSafe = journal.filled(at + journal.bytes.write(line, at), { confirmed: () => resolve() }, 0);
      journal.flush();
      if (isSafe) resolve();
    });
  }

  begin(partition: number): void {
    this.partitions.set(partition, new Map());
  }

  dedupRecords(): void {}

  image(partition: number, bytes: Buffer): void {
    this.#apply(partition, bytes.toString());
  }

  salvage(): void {}

  note(): void {}

  drop(partition: number): void {
    this.partitions.delete(partition);
  }

  writes(bytes: Buffer, counts: (partition: number) => boolean): void {
    for (const line of bytes.toString().split("\n").filter(Boolean)) {
      const partition = Number(line.split(" ")[0]);
      if (counts(partition)) this.#apply(partition, line.slice(line.indexOf(" ") + 1));
    }
  }

  #apply(partition: number, pair: string): void {
    const at = pair.indexOf("=");
    if (at < 0) throw new RangeError(`no entry: ${pair}`);
    this.partitions.get(partition)!.set(pair.slice(0, at), pair.slice(at + 1));
  }

  #content(partition: number): CheckpointContent | undefined {
    const entries = this.partitions.get(partition);
    return entries && { about: Buffer.alloc(0), chunks: chunksOf(entries) };
  }
}

function* chunksOf(entries: ReadonlyMap<string, string>): Generator<Chunk> {
  for (const [key, value] of entries) yield { kind: "image", bytes: Buffer.from(`${key}=${value}`) };
}
