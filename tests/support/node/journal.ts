/** A test harness that writes and recovers a journal on a simulated disk with a manual clock. */

import type { Fsync } from "../../../src/config/config.ts";
import { FrameKind } from "../../../src/disk/frames.ts";
import { Journal } from "../../../src/disk/journal.ts";
import { JournalFiles } from "../../../src/disk/journal-files.ts";
import { JournalReader, journalFiles, journalFolder } from "../../../src/disk/journal-reader.ts";
import { Reserve } from "../../../src/disk/reserve.ts";
import { SimDisk, type SimDiskProcess } from "../../simulation/fakes/sim-disk.ts";
import { Random } from "../../simulation/random.ts";
import { ManualRuntime } from "../manual-runtime.ts";

const mark = 0x5eed1234;

export interface Found {
  readonly bodies: string[];
  readonly lost: (readonly [from: number, to: number])[];
}

export class JournalBench {
  readonly runtime = new ManualRuntime();
  readonly disk: SimDisk;
  process!: SimDiskProcess;
  journal!: Journal;
  files!: JournalFiles;
  reserve!: Reserve;
  /** The LSNs confirmed asynchronously, after the tick of their write. */
  readonly confirmed: number[] = [];
  readonly failures: unknown[] = [];
  readonly #fsync: Fsync;
  readonly #fileBytesMin: number;
  readonly #waiter = { confirmed: (lsn: number): void => void this.confirmed.push(lsn) };

  constructor(fsync: Fsync, fileBytesMin = 64 * 1024 * 1024, seed = 1) {
    this.#fsync = fsync;
    this.#fileBytesMin = fileBytesMin;
    this.disk = new SimDisk(new Random(seed));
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

  /** Simulates a process restart: reads the journal, including unsynced data, and reopens it for writing. */
  async start(durable = 0): Promise<Found> {
    this.process?.kill();
    const process = this.disk.mount(this.runtime);
    this.process = process;
    const found: Found = { bodies: [], lost: [] };
    return this.settle(this.#start(process, found, durable));
  }

  /** Returns true if the write may be acknowledged after the next `flush`. */
  write(lsn: number, body = `${lsn};`): boolean {
    const { journal } = this;
    const at = journal.room(body.length);
    journal.touched(0);
    return journal.filled(at + journal.bytes.write(body, at, "latin1"), this.#waiter, lsn);
  }

  async #start(process: SimDiskProcess, found: Found, durable: number): Promise<Found> {
    await process.makeFolder(journalFolder);
    const before = await journalFiles(process);
    const reader = new JournalReader({
      disk: process,
      mark,
      files: before.filter(({ sizeBytes }) => sizeBytes > 0),
      visitor: {
        begins: () => {},
        frame: (kind, _, body) => {
          if (kind === FrameKind.writes) found.bodies.push(body.toString("latin1"));
        },
        lost: (from, to) => void found.lost.push([from, to]),
        stray: () => {},
      },
    });
    const journalEnd = await reader.read(durable);
    this.reserve = new Reserve(process, this.runtime, 4096);
    await this.reserve.create();
    const { runtime, reserve } = this;
    this.files = new JournalFiles({
      disk: process,
      runtime,
      syncsWrites: this.#fsync === "always",
      before,
      journalEnd,
      fileBytesMin: this.#fileBytesMin,
    });
    await this.files.open();
    this.journal = new Journal({
      files: this.files,
      reserve,
      runtime,
      fsync: this.#fsync,
      mark,
      journalEnd,
      lastFrames: new Float64Array(1),
      failed: (error) => void this.failures.push(error),
    });
    await this.journal.sync();
    await this.files.removeVoid();
    return found;
  }
}
