/**
 * Reads the journal back. Its frames form one chain through all files. Where the chain is broken, later frames tell whether that place was on
 * the disk once: then the disk has lost it, and what follows still counts. Else power failed while it was written, and the journal ends there,
 * though the disk may have kept some of what came later. The next process goes on behind all of that, so that no position is ever used twice,
 * and its first frame says where the journal had ended.
 */
import { mutants } from "../base/mutants.ts";
import type { Disk, ListedFile } from "./disk.ts";
import { FrameReader } from "./frame-reader.ts";
import { BodyReader, type Chain, type Frame, FrameKind, frameBytesMax } from "./frames.ts";

export const journalFolder = "journal";

export interface JournalVisitor {
  /** Where the journal begins now: files that nobody needed any more were removed. */
  begins(position: number): void;
  /** `position`: where its frame began. The body is valid during the call. */
  frame(kind: number, position: number, body: Buffer): void;
  /** The disk has lost what was between these positions. */
  lost(from: number, to: number): void;
  /** An intact frame after the journal's end. It follows a torn write, or damage to one that wasn't known to be synced. */
  stray(kind: number, body: Buffer): void;
}

export interface JournalFile {
  readonly number: number;
  readonly sizeBytes: number;
  /** The positions at which it begins and ends, once it was read. Both 0: nothing in it counts. */
  start: number;
  end: number;
}

/** `journal/N.log`, in their order. */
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
  /** The position at which the next process goes on, with a frame of the kind `opened`: nothing ever had it or a later one. */
  readonly next: number;
}

interface Place {
  /** Among the files. */
  readonly index: number;
  readonly at: number;
}

interface Next extends Place {
  readonly chain: Chain;
  /** Nothing is missing before it. */
  readonly isNext: boolean;
}

export interface JournalReaderOptions {
  readonly disk: Pick<Disk, "open">;
  /** See `frames.ts`. */
  readonly mark: number;
  /** None of them empty. */
  readonly files: readonly JournalFile[];
  readonly visitor: JournalVisitor;
}

/** Of the first frame of a process: where the journal had ended before. */
function endBefore({ kind, body }: Frame): number | undefined {
  return kind === FrameKind.opened && body.length === 8 ? body.readDoubleBE() : undefined;
}

export class JournalReader {
  readonly #options: JournalReaderOptions;
  readonly #chain: Chain = { position: 0, checksum: 0 };
  readonly #bodies: BodyReader;
  /** As the last frame says. */
  #durable = 0;

  constructor(options: JournalReaderOptions) {
    this.#options = options;
    this.#bodies = new BodyReader((kind, position, body) => options.visitor.frame(kind, position, body));
  }

  /** `durable`: up to there everything was on the disk once. */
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
    await this.#writeAgain(Math.max(durable, this.#durable));
    let leftBytes = -place.at;
    for (const { sizeBytes } of files.slice(place.index)) leftBytes += sizeBytes;
    return { end: chain, next: 8 * Math.ceil((chain.position + leftBytes) / 8) };
  }

  async #visitStrays(from: Place): Promise<void> {
    const { files, visitor } = this.#options;
    const bodies = new BodyReader((kind, _, body) => visitor.stray(kind, body));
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

  /** Files of which nothing can be read stay as long as those before them. */
  #lose(from: number, { index, chain: { position } }: Next): void {
    const { files, visitor } = this.#options;
    visitor.lost(this.#chain.position, position);
    for (const file of files.slice(from, index)) if (file.end === 0) file.start = file.end = position;
  }

  /** Visits the frames from there on up to where the chain is broken, or the end. */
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

  /** Where the journal goes on behind that place; undefined: it ends there. */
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
          if (mutants.rotIsTornTail) continue;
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
   * Puts on the disk what may not be there: a sync isn't enough, as the kernel takes what it had to write when one failed for written. What is
   * read counts from now on.
   */
  async #writeAgain(durable: number): Promise<void> {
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
