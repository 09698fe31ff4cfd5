/**
 * Reads the journal at startup. Its frames form one chain across all files. Where the chain breaks, later
 * frames show whether that position had been synced. If so, the disk has corrupted it, and the following
 * frames still count. Otherwise it is a write torn by a power loss and the journal ends there, even if some
 * later frames survived. The next process continues beyond all of them, so no position is ever reused, and
 * its first frame records where the journal ended.
 */
import type { Disk, ListedFile } from "./disk.ts";
import { FrameReader } from "./frame-reader.ts";
import { BodyAssembler, type Chain, type Frame, FrameKind, frameBytesMax } from "./frames.ts";

export const journalFolder = "journal";

export interface JournalVisitor {
  /** Reports the journal's first position. Earlier files were removed when they were no longer needed. */
  begins(position: number): void;
  /** `position`: where its frame began. The body is valid during the call. */
  frame(kind: number, position: number, body: Buffer): void;
  /** The data between these positions was synced, but is now corrupt or missing. */
  lost(from: number, to: number): void;
  /** An intact frame after the journal's end. It follows a torn write, or damage to one that wasn't known to be synced. */
  stray(kind: number, body: Buffer): void;
}

export interface JournalFile {
  readonly number: number;
  readonly sizeBytes: number;
  /** The file's range of journal positions, set once it is read. Both are 0 if it has no usable frames. */
  start: number;
  end: number;
}

/** Lists the `journal/N.log` files in order. */
export async function journalFiles(disk: Pick<Disk, "list">): Promise<JournalFile[]> {
  const numbered = ({ name, sizeBytes }: ListedFile): JournalFile[] => {
    const number = Number(/^(\d{1,15})\.log$/.exec(name)?.[1]);
    return Number.isNaN(number) ? [] : [{ number, sizeBytes, start: 0, end: 0 }];
  };
  return (await disk.list(journalFolder)).flatMap(numbered).sort((a, b) => a.number - b.number);
}

export function journalPath(number: number): string {
  return `${journalFolder}/${number}.log`;
}

export interface JournalEnd {
  readonly end: Readonly<Chain>;
  /**
   * The position at which the next process writes its `opened` frame. Neither it nor any later position has
   * ever been used.
   */
  readonly next: number;
}

interface Place {
  /** An index into the list of files. */
  readonly index: number;
  readonly at: number;
}

interface Next extends Place {
  readonly chain: Chain;
  /** Whether the frame continues the journal without lost data. */
  readonly isNext: boolean;
}

export interface JournalReaderOptions {
  readonly disk: Pick<Disk, "open">;
  /** See `frames.ts`. */
  readonly mark: number;
  /** Must not include empty files. */
  readonly files: readonly JournalFile[];
  readonly visitor: JournalVisitor;
}

/** For the first frame of a process, the position at which the journal previously ended. */
function endBefore({ kind, body }: Frame): number | undefined {
  return kind === FrameKind.opened && body.length === 8 ? body.readDoubleBE() : undefined;
}

export class JournalReader {
  readonly #options: JournalReaderOptions;
  readonly #chain: Chain = { position: 0, checksum: 0 };
  readonly #bodies: BodyAssembler;
  /** The durable position recorded in the last frame read. */
  #durable = 0;

  constructor(options: JournalReaderOptions) {
    this.#options = options;
    this.#bodies = new BodyAssembler((kind, position, body) => options.visitor.frame(kind, position, body));
  }

  /** `durable` is a position up to which the journal is known to have been synced. */
  async read(durable: number): Promise<JournalEnd> {
    const { files, visitor } = this.#options;
    const chain = this.#chain;
    let place: Place = { index: 0, at: 0 };
    let next = await this.#next(place, Number.POSITIVE_INFINITY);
    if (next?.index === 0 && next.at === 0) {
      Object.assign(chain, next.chain);
      next = { ...next, isNext: true };
    }
    visitor.begins(chain.position);
    for (; next !== undefined; next = await this.#next(place, durable)) {
      if (!next.isNext) this.#lose(place.index, next);
      Object.assign(chain, next.chain);
      this.#bodies.interrupt();
      place = await this.#follow(next);
    }
    await this.#visitStrays(place);
    if (durable > chain.position) {
      visitor.lost(chain.position, durable);
      chain.position = durable;
    }
    await this.#rewriteUnsynced(Math.max(durable, this.#durable));
    let leftBytes = -place.at;
    for (const { sizeBytes } of files.slice(place.index)) leftBytes += sizeBytes;
    return { end: chain, next: 8 * Math.ceil((chain.position + leftBytes) / 8) };
  }

  async #visitStrays(from: Place): Promise<void> {
    const { files, visitor } = this.#options;
    const bodies = new BodyAssembler((kind, _, body) => visitor.stray(kind, body));
    let position = this.#chain.position;
    for (let { index, at } = from; index < files.length; index++, at = 0) {
      await this.#open(index, async (reader) => {
        for (let found = await reader.find(at); found !== undefined; found = await reader.find(at)) {
          const { frame } = found;
          at = found.at + frame.sizeBytes;
          if (frame.position < position) continue;
          if (frame.position > position) bodies.interrupt();
          position = frame.position + frame.sizeBytes;
          bodies.add(frame);
        }
      });
    }
  }

  /** Reports a gap. Completely unreadable files are kept as long as the files before them. */
  #lose(from: number, { index, chain: { position } }: Next): void {
    const { files, visitor } = this.#options;
    visitor.lost(this.#chain.position, position);
    for (const file of files.slice(from, index)) if (file.end === 0) file.start = file.end = position;
  }

  /** Visits frames until the chain breaks or the journal ends. */
  async #follow(from: Place): Promise<Place> {
    const { files } = this.#options;
    let { index, at } = from;
    for (; index < files.length; index++, at = 0) {
      const file = files[index]!;
      const stopped = await this.#open(index, (reader) =>
        reader.follow(at, this.#chain, (frame) => {
          this.#durable = frame.durable;
          this.#bodies.add(frame);
        }),
      );
      if (stopped > 0) {
        file.end = this.#chain.position;
        file.start = file.end - stopped;
      }
      if (stopped < file.sizeBytes) return { index, at: stopped };
    }
    return { index, at: 0 };
  }

  /** Finds where the journal continues after a break; undefined if it ends there. */
  async #next(from: Place, durable: number): Promise<Next | undefined> {
    const { position, checksum } = this.#chain;
    let first: Next | undefined;
    let { index, at } = from;
    for (; index < this.#options.files.length; index++, at = 0) {
      const next = await this.#open(index, async (reader) => {
        for (let found = await reader.find(at); found !== undefined; found = await reader.find(at)) {
          const { frame } = found;
          const chain = { position: frame.position, checksum: frame.previous };
          const isNext = frame.previous === checksum && endBefore(frame) === position;
          if (isNext) return { index, at: found.at, chain, isNext };
          at = found.at + frame.sizeBytes;
          if (frame.position < position) continue;
          first ??= { index, at: found.at, chain, isNext };
          if (frame.durable > position) return first;
        }
        return undefined;
      });
      if (next !== undefined) return next;
    }
    return durable > position ? first : undefined;
  }

  /**
   * Rewrites and syncs the tail that may not be durable, because everything read is relied on from now on. A
   * sync alone isn't enough: after a failed sync, the kernel marks the unwritten pages as clean.
   */
  async #rewriteUnsynced(durable: number): Promise<void> {
    const { disk, files } = this.#options;
    for (const { number, start, end } of files) {
      if (end <= durable) continue;
      const bytes = Buffer.allocUnsafe(Math.min(frameBytesMax, end - start));
      const file = await disk.open(journalPath(number), "change");
      try {
        for (let at = Math.max(durable - start, 0); at < end - start; at += bytes.length) {
          const part = bytes.subarray(0, end - start - at);
          await file.read(part, at);
          await file.write(part, at);
        }
        await file.sync();
      } finally {
        await file.close();
      }
    }
  }

  async #open<T>(index: number, read: (reader: FrameReader) => Promise<T>): Promise<T> {
    const { disk, files, mark } = this.#options;
    const { number, sizeBytes } = files[index]!;
    const file = await disk.open(journalPath(number), "read");
    try {
      return await read(new FrameReader(file, sizeBytes, mark));
    } finally {
      await file.close();
    }
  }
}
