/**
 * Tests the data folder in isolation, against a model that knows every write. Processes are killed and power
 * is cut at random moments. Each recovered partition must be in a state that it once had, and must include
 * every write that was guaranteed durable.
 */

import type { Fsync } from "../../../src/config/config.ts";
import type { CheckpointContent, Chunk } from "../../../src/disk/checkpoints.ts";
import { DataFolder } from "../../../src/disk/data-folder.ts";
import { FrameKind } from "../../../src/disk/frames.ts";
import type { PartitionLoader } from "../../../src/disk/recovery.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { calmDisk, type DiskFaults, SimDisk } from "../fakes/sim-disk.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const partitions = 4;
const keys = 30;
const keysPerImage = 5;
/** u16 partition, u32 life, u32 lsn, u8 key, u32 value. */
const writeBytes = 15;
/**
 * Changes that no caller waits for reach the disk within this time. With `everysec`, writes block once a sync
 * is two seconds late.
 */
const flushDelayMs = 50;
const unsyncedMs = 2_000 + flushDelayMs;

const failingDisk: DiskFaults = { ...calmDisk, failedSync: 0.02, failedWrite: 0.001 };
const slowDisk: DiskFaults = { ...calmDisk, syncMs: [0.5, 5_000] };

interface Write {
  readonly key: number;
  readonly value: number;
  /** When the write was acknowledged, or Infinity if it wasn't. */
  safeAtMs: number;
}

/** One period during which this node held a partition. */
interface Life {
  readonly number: number;
  readonly partition: number;
  writes: Write[];
  /** The current contents. */
  readonly data: Map<number, number>;
  /**
   * The partition began empty, which the journal records. Otherwise it is durable only after its first
   * checkpoint.
   */
  readonly isBegun: boolean;
  /** When the partition was known to be durable, and when it was dropped. */
  keptAtMs: number;
  endedAtMs: number;
}

interface Loaded {
  life: number;
  lsn: number;
  readonly data: Map<number, number>;
}

/** Collects the recovered data and reports writes that are out of sequence. */
class Loader implements PartitionLoader {
  readonly loaded = new Map<number, Loaded>();
  readonly wrong: string[] = [];

  begin(partition: number, about: Buffer | undefined): void {
    const [life, lsn] = about === undefined ? [0, 0] : [about.readUInt32BE(), about.readUInt32BE(4)];
    this.loaded.set(partition, { life, lsn, data: new Map() });
  }

  dedupRecords(): void {}

  salvage(): void {}

  image(partition: number, bytes: Buffer): void {
    const { data } = this.loaded.get(partition)!;
    for (let at = 0; at < bytes.length; at += 5) data.set(bytes[at]!, bytes.readUInt32BE(at + 1));
  }

  note(partition: number, bytes: Buffer): void {
    this.loaded.get(partition)!.life = bytes.readUInt32BE();
  }

  drop(partition: number): void {
    this.loaded.delete(partition);
  }

  writes(bytes: Buffer, counts: (partition: number) => boolean): void {
    for (let at = 0; at < bytes.length; at += writeBytes) {
      const partition = bytes.readUInt16BE(at);
      if (!counts(partition)) continue;
      const loaded = this.loaded.get(partition)!;
      const [life, lsn] = [bytes.readUInt32BE(at + 2), bytes.readUInt32BE(at + 6)];
      if (life !== loaded.life || lsn !== loaded.lsn + 1) {
        this.wrong.push(
          `write ${lsn} of lifetime ${life} follows write ${loaded.lsn} of lifetime ${loaded.life}`,
        );
      }
      loaded.lsn = lsn;
      loaded.data.set(bytes[at + 10]!, bytes.readUInt32BE(at + 11));
    }
  }
}

/** What the next process must recover. */
interface Verdict {
  /** Writes acknowledged before this time must be present. */
  readonly safeBeforeMs: number;
  /** Partitions dropped before this time must be absent. */
  readonly endedBeforeMs: number;
}

export class DiskWorld {
  readonly seen = { partitions: 0, writes: 0, lostWrites: 0 };
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #fsync: Fsync;
  readonly #disk: SimDisk;
  /** Whether the disk corrupts stored data. */
  readonly #rots: boolean;
  readonly #journalBytesMin: number;
  readonly #dropShare: number;
  /** The times of the last journal write and the last acknowledgement. */
  #writtenAtMs = 0;
  #safeAtMs = 0;
  /** All lives so far. Life number n is at index n - 1. */
  readonly #lives: Life[] = [];
  /** The current lives, by partition. */
  readonly #present = new Map<number, Life>();
  #values = 0;
  #folder!: DataFolder;

  constructor(seed: number, fsync: Fsync, rots = false) {
    this.#sim = new Simulation(seed);
    this.#random = this.#sim.random.fork();
    this.#fsync = fsync;
    this.#rots = rots;
    this.#disk = new SimDisk(this.#sim.random.fork());
    this.#journalBytesMin = this.#random.pick([8_192, 65_536]);
    this.#dropShare = this.#random.pick([0.02, 0.1, 0.4]);
  }

  /** Runs `processes` processes in sequence. Throws if one recovers an invalid state. */
  async run(processes: number): Promise<void> {
    let verdict: Verdict = { safeBeforeMs: 0, endedBeforeMs: 0 };
    for (let i = 0; i < processes; i++) verdict = await this.#process(verdict);
  }

  async #process(verdict: Verdict): Promise<Verdict> {
    const disk = this.#disk;
    const node = this.#sim.node("host");
    const process = disk.mount(node.runtime);
    const loader = new Loader();
    let hasFailed = false;
    const options = {
      disk: process,
      runtime: node.runtime,
      log: silentLog,
      owner: { node: "a", platform: "p", partitions },
      fsync: this.#fsync,
      journalBytesMin: this.#journalBytesMin,
      content: (partition: number) => this.#content(partition),
      failed: (error: unknown) => {
        if (disk.faults !== failingDisk) loader.wrong.push(`the disk failed: ${error}`);
        hasFailed = true;
      },
    };
    this.#folder = await this.#sim.settle(DataFolder.open(options, loader), 60_000);
    for (let partition = 0; partition < partitions; partition++) this.#judge(partition, loader, verdict);
    // A corrupting disk gets no other faults, or the expected state would be unknowable.
    const isOftenFull = !this.#rots && this.#random.chance(0.2);
    disk.faults = this.#rots ? calmDisk : this.#random.pick([calmDisk, calmDisk, failingDisk, slowDisk]);
    // A node whose disk fails ends.
    for (let turns = this.#random.pick([0, 10, 100, 400]); turns > 0 && !hasFailed; turns--) {
      this.#act();
      if (isOftenFull)
        disk.capacityBytes = this.#random.chance(0.3) ? disk.usedBytes : Number.POSITIVE_INFINITY;
      await this.#sim.run(this.#sim.nowMs + this.#random.pick([0, 0.1, 2, 30, 200]));
    }
    const isSteady = disk.faults !== slowDisk && !isOftenFull && !hasFailed;
    disk.faults = calmDisk;
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    let end = this.#random.pick([hasFailed ? "killed" : "closed", "killed", "cut", "cut"]);
    try {
      if (end === "closed") await this.#sim.settle(this.#folder.close(), 60_000);
    } catch {
      // An earlier failure surfaced only during close.
      end = "killed";
    }
    node.crash();
    process.kill();
    if (loader.wrong.length > 0) throw new Error(loader.wrong.join("; "));
    if (disk.descriptorsMax > 8) throw new Error(`${disk.descriptorsMax} file descriptors were open at once`);
    if (end === "cut") disk.cutPower(this.#random.pick([0, 0.3, 0.7, 0.95, 1]));
    return this.#verdict(end, isSteady);
  }

  /** `isSteady` means that the disk promptly wrote even the changes that no caller waited for. */
  #verdict(end: string, isSteady: boolean): Verdict {
    const { nowMs } = this.#sim;
    if (this.#rots) {
      for (let left = this.#random.integer(0, 2); left > 0; left--) this.#disk.rot(/^(journal|parts)/);
      // Nothing on the disk proves that the last frames were ever written, so their loss is undetectable.
      const provenMs = this.#fsync === "never" || !isSteady ? 0 : this.#writtenAtMs - unsyncedMs;
      return { safeBeforeMs: provenMs, endedBeforeMs: provenMs };
    }
    if (end === "closed") return { safeBeforeMs: nowMs, endedBeforeMs: nowMs };
    if (end === "killed" || this.#fsync === "always") {
      return { safeBeforeMs: nowMs, endedBeforeMs: isSteady ? nowMs - flushDelayMs : 0 };
    }
    if (this.#fsync === "never") return { safeBeforeMs: 0, endedBeforeMs: 0 };
    // While the disk stalled, new writes were blocked. Only those already in flight are at risk.
    if (!isSteady) return { safeBeforeMs: this.#safeAtMs - unsyncedMs - 1_000, endedBeforeMs: 0 };
    return { safeBeforeMs: nowMs - unsyncedMs, endedBeforeMs: nowMs - unsyncedMs };
  }

  /** Checks a recovered partition against the model, then continues from the recovered state. */
  #judge(partition: number, loader: Loader, verdict: Verdict): void {
    const found = loader.loaded.get(partition);
    const present = this.#present.get(partition);
    const life = found === undefined ? undefined : this.#lives[found.life - 1];
    const isWhole = this.#folder.partitions.get(partition);
    const wrong =
      loader.wrong[0] ??
      ((found === undefined) !== (isWhole === undefined)
        ? "the loader and the data folder disagree on whether it exists"
        : undefined) ??
      (isWhole === false && !this.#rots ? "it is incomplete" : undefined) ??
      (found === undefined ? undefined : whatIsWrong(partition, life, found)) ??
      (this.#rots && isWhole !== true ? undefined : whatIsLost(present, life, found, verdict));
    if (wrong !== undefined) {
      const had = `${present?.writes.length} writes in lifetime ${present?.number}`;
      throw new Error(
        `partition ${partition} had ${had}: ${wrong}; loaded LSN ${found?.lsn} of lifetime ${found?.life}`,
      );
    }
    // A dropped partition may reappear if the drop wasn't durable. Drop it again.
    if (life !== undefined && life !== present) life.endedAtMs = this.#sim.nowMs;
    this.#resumeFrom(partition, present, life === present && isWhole === true ? found : undefined);
  }

  #resumeFrom(partition: number, present: Life | undefined, found: Loaded | undefined): void {
    if (present === undefined || found === undefined) {
      if (present !== undefined) present.endedAtMs = this.#sim.nowMs;
      this.#present.delete(partition);
      this.#folder.checkpoints.drop(partition);
      return;
    }
    this.seen.partitions++;
    this.seen.writes += found.lsn;
    this.seen.lostWrites += present.writes.length - found.lsn;
    present.writes = present.writes.slice(0, found.lsn);
    // Recovered data is durable from now on, although after corruption there may be no record that proves it.
    const safeAtMs = this.#rots ? this.#sim.nowMs : 0;
    for (const write of present.writes) write.safeAtMs = safeAtMs;
    present.keptAtMs = safeAtMs;
    present.data.clear();
    for (const [key, value] of found.data) present.data.set(key, value);
  }

  #act(): void {
    const before = this.#folder.journal.frame;
    this.#actOnce();
    if (this.#folder.journal.frame !== before) this.#writtenAtMs = this.#sim.nowMs;
  }

  #actOnce(): void {
    const partition = this.#random.integer(0, partitions - 1);
    const life = this.#present.get(partition);
    if (life === undefined) this.#begin(partition);
    else if (this.#random.chance(this.#dropShare)) this.#drop(life);
    else if (this.#random.chance(0.05)) void this.#folder.checkpoints.request(partition);
    else this.#write();
  }

  #begin(partition: number): void {
    const { checkpoints, journal } = this.#folder;
    const { nowMs } = this.#sim;
    const number = this.#lives.length + 1;
    const life: Life = {
      number,
      partition,
      writes: [],
      data: new Map(),
      isBegun: this.#random.chance(0.5),
      keptAtMs: Number.POSITIVE_INFINITY,
      endedAtMs: Number.POSITIVE_INFINITY,
    };
    this.#lives.push(life);
    this.#present.set(partition, life);
    if (life.isBegun) {
      checkpoints.begin(partition);
      const about = Buffer.alloc(4);
      about.writeUInt32BE(number);
      journal.add(FrameKind.note, partition, about);
      return;
    }
    // Simulate a partition that arrives with another node's data.
    for (let i = this.#random.integer(0, 50); i > 0; i--) this.#change(life, nowMs);
    void checkpoints.request(partition).then((isThere) => {
      if (isThere) life.keptAtMs = this.#sim.nowMs;
    });
  }

  #drop(life: Life): void {
    life.endedAtMs = this.#sim.nowMs;
    this.#present.delete(life.partition);
    this.#folder.checkpoints.drop(life.partition);
  }

  /** Makes several writes in one tick. */
  #write(): void {
    const { journal } = this.#folder;
    const promised: (() => void)[] = [];
    for (let left = this.#random.integer(1, 40); left > 0; left--) {
      const life = this.#random.pick([...this.#present.values()]);
      const write = this.#change(life, Number.POSITIVE_INFINITY);
      const lsn = life.writes.length;
      const at = journal.room(writeBytes);
      const { bytes } = journal;
      bytes.writeUInt16BE(life.partition, at);
      bytes.writeUInt32BE(life.number, at + 2);
      bytes.writeUInt32BE(lsn, at + 6);
      bytes[at + 10] = write.key;
      const end = bytes.writeUInt32BE(write.value, at + 11);
      journal.touched(life.partition);
      const waiter = { confirmed: (upTo: number): void => this.#safe(life, life.writes.slice(0, upTo)) };
      if (journal.filled(end, waiter, lsn)) promised.push(() => this.#safe(life, [write]));
    }
    if (this.#random.chance(0.5)) return;
    if (!journal.flush()) return;
    for (const acknowledge of promised) acknowledge();
  }

  #safe(life: Life, writes: readonly Write[]): void {
    const { nowMs } = this.#sim;
    this.#safeAtMs = nowMs;
    if (life.isBegun) life.keptAtMs = Math.min(life.keptAtMs, nowMs);
    for (const write of writes) write.safeAtMs = Math.min(write.safeAtMs, nowMs);
  }

  #change(life: Life, safeAtMs: number): Write {
    const write = { key: this.#random.integer(0, keys - 1), value: ++this.#values, safeAtMs };
    life.writes.push(write);
    life.data.set(write.key, write.value);
    return write;
  }

  #content(partition: number): CheckpointContent | undefined {
    const life = this.#present.get(partition);
    if (life === undefined) return undefined;
    const about = Buffer.alloc(8);
    about.writeUInt32BE(life.writes.length, about.writeUInt32BE(life.number));
    return { about, chunks: this.#chunks(life) };
  }

  *#chunks(life: Life): Generator<Chunk> {
    yield { kind: "dedupRecords", bytes: Buffer.from("none") };
    for (let from = 0; from < keys; from += keysPerImage) {
      if (this.#present.get(life.partition) !== life)
        throw new Error("a dropped partition is being checkpointed");
      const entries = [...life.data].filter(([key]) => key >= from && key < from + keysPerImage);
      const bytes = Buffer.alloc(entries.length * 5);
      for (const [i, [key, value]] of entries.entries()) {
        bytes[i * 5] = key;
        bytes.writeUInt32BE(value, i * 5 + 1);
      }
      yield { kind: "image", bytes };
    }
  }
}

/** Checks that the recovered state is one that the partition once had. */
function whatIsWrong(partition: number, life: Life | undefined, found: Loaded): string | undefined {
  // Only the partition's begin record survived.
  if (found.life === 0 && found.lsn === 0) return undefined;
  if (life?.partition !== partition || found.lsn > life.writes.length)
    return "the loaded lifetime or LSN never existed";
  const data = new Map(life.writes.slice(0, found.lsn).map(({ key, value }) => [key, value]));
  return sameData(data, found.data) ? undefined : "the loaded entries don't match its writes";
}

function whatIsLost(
  present: Life | undefined,
  life: Life | undefined,
  found: Loaded | undefined,
  { safeBeforeMs, endedBeforeMs }: Verdict,
): string | undefined {
  if (life !== undefined && life !== present && life.endedAtMs < endedBeforeMs)
    return "it was loaded although it had been dropped";
  if (present === undefined || present.keptAtMs >= safeBeforeMs) return undefined;
  const safe = present.writes.filter(({ safeAtMs }) => safeAtMs < safeBeforeMs).length;
  return life !== present || found!.lsn < safe ? `${safe} writes should have been durable` : undefined;
}

function sameData(one: ReadonlyMap<number, number>, other: ReadonlyMap<number, number>): boolean {
  return one.size === other.size && [...one].every(([key, value]) => other.get(key) === value);
}
