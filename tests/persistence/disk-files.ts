/**
 * Fuzzes the journal and checkpoint readers with damaged files. A reader must always terminate. The journal
 * reader must return only written data, in order, report every gap, and end the journal only where no
 * surviving frame shows that more was durable. The checkpoint reader must reject any damaged file.
 */
import { CheckpointReader, CheckpointWriter } from "../../src/disk/checkpoint-file.ts";
import {
  type Chain,
  continues,
  FrameKind,
  FrameSlab,
  frameAt,
  headerBytes,
  isContinuation,
} from "../../src/disk/frames.ts";
import { JournalReader, type JournalVisitor, journalPath } from "../../src/disk/journal-reader.ts";
import { Random } from "../simulation/random.ts";
import { MemoryDisk } from "./memory-disk.ts";

const mark = 0xf0220001;
const inputsPerJournal = 200;
/**
 * The share of inputs that are also tested with a restart. Doing it for all would double the time and rarely
 * find more.
 */
const restartShare = 0.25;
interface Body {
  readonly from: number;
  readonly end: number;
  readonly text: string;
}

interface Written {
  readonly files: readonly Buffer[];
  /** By start position. */
  readonly bodies: ReadonlyMap<number, Body>;
}

interface Result {
  start: number;
  end: Chain;
  next: number;
  readonly found: { readonly position: number; readonly text: string }[];
  readonly lost: { readonly from: number; readonly to: number }[];
}

export class DiskFuzzer {
  readonly seen = { bodies: 0, gaps: 0, cut: 0, whole: 0, checkpoints: 0 };
  readonly #random: Random;
  #written: Written | undefined;
  #inputs = 0;
  #journals = 0;
  readonly #slab = new FrameSlab(512);
  /** An undamaged checkpoint. */
  #sound: Buffer | undefined;

  constructor(seed: number) {
    this.#random = new Random(seed);
  }

  /**
   * Tests one input, alternating between journals and checkpoints, which share the frame format. Throws if a
   * reader misbehaves.
   */
  async one(): Promise<void> {
    if (this.#inputs++ % 2 === 0) await this.#damagedJournal();
    else await this.#damagedCheckpoint();
  }

  /** Tests every single-bit flip and every truncation of a journal and a checkpoint. */
  async all(): Promise<void> {
    const written = writeJournal(this.#random);
    for (const [index, file] of written.files.entries()) {
      for (const damaged of damagedEverywhere(file)) {
        await this.#readJournal(written, written.files.with(index, damaged), false);
      }
    }
    for (const damaged of damagedEverywhere(await this.#checkpoint())) await this.#readCheckpoint(damaged);
  }

  async #damagedJournal(): Promise<void> {
    if (this.#journals++ % inputsPerJournal === 0) this.#written = writeJournal(this.#random);
    const files = this.#written!.files.map((file) => Buffer.from(file));
    let isMoved = false;
    for (let left = this.#random.integer(1, 3); left > 0; left--) {
      if (damage(this.#random, files)) isMoved = true;
    }
    await this.#readJournal(this.#written!, files, isMoved);
  }

  async #damagedCheckpoint(): Promise<void> {
    const sound = await this.#checkpoint();
    const files = [sound];
    while (files[0]!.equals(sound)) {
      files[0] = Buffer.from(sound);
      damage(this.#random, files);
    }
    await this.#readCheckpoint(files[0]!);
  }

  async #readJournal(written: Written, files: readonly Buffer[], isMoved: boolean): Promise<void> {
    const result = await read(files);
    check(written, result);
    if (!isMoved) checkEnd(files, result.end.position);
    if (this.#random.chance(restartShare)) await this.#checkRestart(files, result);
    this.seen.bodies += result.found.length;
    this.seen.gaps += result.lost.length;
    if (result.found.length === written.bodies.size) this.seen.whole++;
    else if (result.lost.length === 0) this.seen.cut++;
  }

  async #readCheckpoint(damaged: Buffer): Promise<void> {
    const disk = new MemoryDisk();
    disk.put("7.ckpt", damaged);
    const reader = new CheckpointReader(7, { begin: () => {}, chunk: () => {} });
    const span = await reader.read(disk, "7.ckpt", damaged.length, mark);
    if (span !== undefined) throw new Error("a corrupt checkpoint was accepted");
    this.seen.checkpoints++;
  }

  async #checkpoint(): Promise<Buffer> {
    if (this.#sound !== undefined) return this.#sound;
    const disk = new MemoryDisk();
    const writer = new CheckpointWriter(await disk.open("7.ckpt"), mark);
    await writer.begin(7, 800, 1, Buffer.from("about"));
    for (let i = 0; i < 5; i++) await writer.add(FrameKind.image, this.#random.bytes(10 * i));
    await writer.end(1_600, true);
    this.#sound = disk.content("7.ckpt");
    return this.#sound;
  }

  /**
   * Simulates a restart that appends to the journal. The next read must find the same frames plus the new
   * ones.
   */
  async #checkRestart(files: readonly Buffer[], { end, next, found, lost }: Result): Promise<void> {
    const slab = this.#slab;
    slab.clear();
    slab.open(FrameKind.opened);
    slab.end = slab.bytes.writeDoubleBE(end.position, slab.end);
    slab.open(FrameKind.writes);
    const bytes = slab.seal({ position: next, checksum: end.checksum }, mark, end.position);
    const again = await read([...files, Buffer.from(bytes)]);
    const expected = [...found.map(({ position }) => position), next, next + bytes.length - headerBytes];
    if (again.found.map(({ position }) => position).join() !== expected.join()) {
      throw new Error(
        `the next process reads ${again.found.map(({ position }) => position)} instead of ${expected}`,
      );
    }
    if (again.lost.length < lost.length) throw new Error("fewer gaps are reported after a restart");
  }
}

/** Builds a random journal of a few files, with bodies of one to three frames. */
function writeJournal(random: Random): Written {
  const files: Buffer[] = [];
  const bodies = new Map<number, Body>();
  const chain: Chain = { position: 8 * random.integer(0, 1_000), checksum: random.uint32() };
  let durable = chain.position;
  for (let file = random.integer(1, 4); file > 0; file--) {
    const parts: Buffer[] = [];
    for (let body = random.integer(0, 8); body > 0; body--) {
      const from = chain.position;
      let text = "";
      const frames = random.chance(0.2) ? random.integer(2, 3) : 1;
      for (let i = 1; i <= frames; i++) {
        const slab = new FrameSlab(256);
        slab.open(FrameKind.writes | (i > 1 ? isContinuation : 0) | (i < frames ? continues : 0));
        const part = `${from}:${i}`.padEnd(random.integer(0, 60), "x");
        slab.end += slab.bytes.write(part, slab.end, "latin1");
        text += part;
        // Simulate occasional syncs.
        if (random.chance(0.4)) durable = chain.position;
        parts.push(Buffer.from(slab.seal(chain, mark, durable)));
      }
      bodies.set(from, { from, end: chain.position, text });
    }
    files.push(Buffer.concat(parts));
  }
  return { files, bodies };
}

function* damagedEverywhere(file: Buffer): Generator<Buffer> {
  for (let bit = 0; bit < 8 * file.length; bit++) {
    const damaged = Buffer.from(file);
    damaged[bit >> 3]! ^= 1 << (bit & 7);
    yield damaged;
  }
  for (let length = 0; length < file.length; length++) yield Buffer.from(file.subarray(0, length));
}

/** Applies random damage. Returns true if data may have moved from where it was written. */
function damage(random: Random, files: Buffer[]): boolean {
  const index = random.integer(0, files.length - 1);
  const file = files[index]!;
  const at = random.integer(0, Math.max(file.length - 1, 0));
  const length = random.chance(0.5) ? 8 * random.integer(0, 12) : random.integer(0, 200);
  switch (random.integer(0, 8)) {
    case 0:
      files[index] = Buffer.from(file.subarray(0, at));
      return false;
    case 1:
      file.fill(0, at, Math.min(at + length, file.length));
      return false;
    case 2:
      file.set(random.bytes(Math.min(length, file.length - at)), at);
      return false;
    case 3:
      files[index] = Buffer.alloc(0);
      return false;
    case 4:
      files[index] = Buffer.concat([file, Buffer.alloc(length)]);
      return false;
    case 5: {
      const from = random.pick(files);
      const start = 8 * random.integer(0, from.length >> 3);
      from.copy(file, at - (at % 8), start, start + length);
      return true;
    }
    case 6: {
      const other = random.integer(0, files.length - 1);
      [files[index], files[other]] = [files[other]!, file];
      return true;
    }
    case 7:
      files[index] = Buffer.concat([file.subarray(0, at), file.subarray(at + length)]);
      return true;
    default:
      if (file.length > 0) file[at]! ^= 1 << random.integer(0, 7);
      return false;
  }
}

async function read(contents: readonly Buffer[]): Promise<Result> {
  const result: Result = { start: 0, end: { position: 0, checksum: 0 }, next: 0, found: [], lost: [] };
  const disk = new MemoryDisk();
  const files = contents.flatMap(({ length: sizeBytes }, i) => {
    if (sizeBytes === 0) return [];
    disk.put(journalPath(i + 1), contents[i]!);
    return [{ number: i + 1, sizeBytes, start: 0, end: 0 }];
  });
  const visitor: JournalVisitor = {
    begins(position) {
      result.start = position;
    },
    frame: (_, position, body) => void result.found.push({ position, text: body.toString("latin1") }),
    lost: (from, to) => void result.lost.push({ from, to }),
    stray() {},
  };
  const { end, next } = await new JournalReader({ disk, mark, files, visitor }).read(0);
  Object.assign(result, { end, next });
  return result;
}

function check({ bodies }: Written, { start, end, found, lost }: Result): void {
  let before = -1;
  for (const { position, text } of found) {
    if (bodies.get(position)?.text !== text)
      throw new Error(`the record read at ${position} was never written`);
    if (position <= before) throw new Error(`${position} comes after ${before}`);
    before = position;
  }
  const positions = new Set(found.map(({ position }) => position));
  for (const body of bodies.values()) {
    if (positions.has(body.from) || body.from < start || body.end > end.position) continue;
    if (!lost.some(({ from, to }) => from < body.end && to >= body.from)) {
      throw new Error(`the missing record at ${body.from} was not reported`);
    }
  }
}

/** No surviving frame may show that data after the journal's end was durable. */
function checkEnd(files: readonly Buffer[], end: number): void {
  for (const file of files) {
    for (let at = 0; at < file.length; at += 8) {
      const frame = frameAt(file, at, file.length, mark);
      if (frame !== undefined && frame.durable > end) {
        throw new Error(`replay ended at ${end}, but the journal was durable up to ${frame.durable}`);
      }
    }
  }
}
