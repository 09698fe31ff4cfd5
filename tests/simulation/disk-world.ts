/**
 * A node that does nothing but write to its disk, and a judge who knows all that it wrote. Processes are killed and power is cut at any moment;
 * what the next one is given back of a partition must be what it once was, with everything that may not be lost.
 */
import type { CheckpointContent, Chunk } from "../../src/disk/checkpoints.ts";
import { DataFolder } from "../../src/disk/data-folder.ts";
import { FrameKind } from "../../src/disk/frames.ts";
import type { Fsync } from "../../src/disk/journal-sync.ts";
import type { PartitionLoader } from "../../src/disk/recovery.ts";
import { silentLog } from "../../src/telemetry/log.ts";
import type { Random } from "./random.ts";
import { calmDisk, type DiskFaults, SimDisk } from "./sim-disk.ts";
import { Simulation } from "./sim-runtime.ts";

const partitions = 4;
const keys = 30;
const keysPerImage = 5;
/** u16 partition, u32 life, u32 lsn, u8 key, u32 value. */
const writeBytes = 15;
/** What nobody was told of is on the disk so long after at the latest; with `everysec` writes wait from two seconds on. */
const underWayMs = 50;
const unsyncedMs = 2_000 + underWayMs;

const failingDisk: DiskFaults = { ...calmDisk, failedSync: 0.02, failedWrite: 0.001 };
const slowDisk: DiskFaults = { ...calmDisk, syncMs: [0.5, 5_000] };

interface Write {
  readonly key: number;
  readonly value: number;
  /** When it was acknowledged; Infinity: it wasn't. */
  safeAtMs: number;
}

/** A partition from when it came to this node until it left. */
interface Life {
  readonly number: number;
  readonly partition: number;
  writes: Write[];
  /** What it has now. */
  readonly data: Map<number, number>;
  /** It began empty, on the disk too; else the disk has it once there is a checkpoint. */
  readonly isBegun: boolean;
  /** When the disk was known to have it, and when it was told that it is over. */
  keptAtMs: number;
  endedAtMs: number;
}

interface Loaded {
  life: number;
  lsn: number;
  readonly data: Map<number, number>;
}

/** What the disk gives back, and what is wrong with that by itself. */
class Loader implements PartitionLoader {
  readonly loaded = new Map<number, Loaded>();
  readonly wrong: string[] = [];

  begin(partition: number, about: Buffer | undefined): void {
    const [life, lsn] = about === undefined ? [0, 0] : [about.readUInt32BE(), about.readUInt32BE(4)];
    this.loaded.set(partition, { life, lsn, data: new Map() });
  }

  receipts(): void {}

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
        this.wrong.push(`write ${lsn} of life ${life} follows ${loaded.lsn} of ${loaded.life}`);
      }
      loaded.lsn = lsn;
      loaded.data.set(bytes[at + 10]!, bytes.readUInt32BE(at + 11));
    }
  }
}

/** What the next process must be given back. */
interface Verdict {
  /** Writes that were acknowledged before. */
  readonly safeBeforeMs: number;
  /** And that partitions were dropped before. */
  readonly endedBeforeMs: number;
}

export class DiskWorld {
  readonly seen = { partitions: 0, writes: 0, lostWrites: 0 };
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #fsync: Fsync;
  readonly #disk: SimDisk;
  /** The disk damages what it has. */
  readonly #rots: boolean;
  readonly #journalBytesMin: number;
  readonly #dropShare: number;
  /** When something was written last, and when a write was acknowledged. */
  #writtenAtMs = 0;
  #safeAtMs = 0;
  /** All that ever were: the one with number n is at n - 1. */
  readonly #lives: Life[] = [];
  /** Those that this node has now, by partition. */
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

  /** So many processes, one after the other. Throws if one is given back what it shouldn't be. */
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
    // One that rots does nothing else, or nobody could say what it must give back.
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
      // What had failed before was noticed only now.
      end = "killed";
    }
    node.crash();
    process.kill();
    if (loader.wrong.length > 0) throw new Error(loader.wrong.join("; "));
    if (disk.descriptorsMax > 8) throw new Error(`${disk.descriptorsMax} descriptors at a time`);
    if (end === "cut") disk.cutPower(this.#random.pick([0, 0.3, 0.7, 0.95, 1]));
    return this.#verdict(end, isSteady);
  }

  /** `isSteady`: what nobody waited for was written soon all the same. */
  #verdict(end: string, isSteady: boolean): Verdict {
    const { nowMs } = this.#sim;
    if (this.#rots) {
      for (let left = this.#random.integer(0, 2); left > 0; left--) this.#disk.rot(/^(journal|parts)/);
      // Nothing tells that the last frames were ever on the disk.
      const toldMs = this.#fsync === "never" || !isSteady ? 0 : this.#writtenAtMs - unsyncedMs;
      return { safeBeforeMs: toldMs, endedBeforeMs: toldMs };
    }
    if (end === "closed") return { safeBeforeMs: nowMs, endedBeforeMs: nowMs };
    if (end === "killed" || this.#fsync === "always") {
      return { safeBeforeMs: nowMs, endedBeforeMs: isSteady ? nowMs - underWayMs : 0 };
    }
    if (this.#fsync === "never") return { safeBeforeMs: 0, endedBeforeMs: 0 };
    // While the disk did nothing, writes waited, but for what was on its way.
    if (!isSteady) return { safeBeforeMs: this.#safeAtMs - unsyncedMs - 1_000, endedBeforeMs: 0 };
    return { safeBeforeMs: nowMs - unsyncedMs, endedBeforeMs: nowMs - unsyncedMs };
  }

  /** Compares what came back of a partition with what it was, and goes on with it. */
  #judge(partition: number, loader: Loader, verdict: Verdict): void {
    const found = loader.loaded.get(partition);
    const present = this.#present.get(partition);
    const life = found === undefined ? undefined : this.#lives[found.life - 1];
    const isWhole = this.#folder.partitions.get(partition);
    const wrong =
      loader.wrong[0] ??
      ((found === undefined) !== (isWhole === undefined) ? "it is there and isn't" : undefined) ??
      (isWhole === false && !this.#rots ? "it isn't whole" : undefined) ??
      (found === undefined ? undefined : whatIsWrong(partition, life, found)) ??
      (this.#rots && isWhole !== true ? undefined : whatIsLost(present, life, found, verdict));
    if (wrong !== undefined) {
      const had = `${present?.writes.length} writes of life ${present?.number}`;
      throw new Error(`partition ${partition} had ${had}: ${wrong}; it has ${found?.lsn} of ${found?.life}`);
    }
    // It may have come back because its end wasn't on the disk: it ends again.
    if (life !== undefined && life !== present) life.endedAtMs = this.#sim.nowMs;
    this.#goOn(partition, present, life === present && isWhole === true ? found : undefined);
  }

  #goOn(partition: number, present: Life | undefined, found: Loaded | undefined): void {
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
    // What was read is on the disk itself from then on, though nothing may tell so when it rots.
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
    // It comes with what another node had.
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

  /** Some writes in one turn. */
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
    yield { kind: "receipts", bytes: Buffer.from("none") };
    for (let from = 0; from < keys; from += keysPerImage) {
      if (this.#present.get(life.partition) !== life) throw new Error("a checkpoint of what was dropped");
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

/** What came back must be what the partition had at some time. */
function whatIsWrong(partition: number, life: Life | undefined, found: Loaded): string | undefined {
  // Its begin was kept, and no more.
  if (found.life === 0 && found.lsn === 0) return undefined;
  if (life?.partition !== partition || found.lsn > life.writes.length) return "it never was that";
  const data = new Map(life.writes.slice(0, found.lsn).map(({ key, value }) => [key, value]));
  return sameData(data, found.data) ? undefined : "it never had these entries";
}

function whatIsLost(
  present: Life | undefined,
  life: Life | undefined,
  found: Loaded | undefined,
  { safeBeforeMs, endedBeforeMs }: Verdict,
): string | undefined {
  if (life !== undefined && life !== present && life.endedAtMs < endedBeforeMs) return "it was dropped";
  if (present === undefined || present.keptAtMs >= safeBeforeMs) return undefined;
  const safe = present.writes.filter(({ safeAtMs }) => safeAtMs < safeBeforeMs).length;
  return life !== present || found!.lsn < safe ? `${safe} writes were safe` : undefined;
}

function sameData(one: ReadonlyMap<number, number>, other: ReadonlyMap<number, number>): boolean {
  return one.size === other.size && [...one].every(([key, value]) => other.get(key) === value);
}
