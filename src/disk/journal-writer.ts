/** Puts frames at the journal's end, in the order in which they are given. When the disk is full, it gives the reserve up, or waits. */
import { type Runtime, sleep } from "../base/runtime.ts";
import { isFullError } from "./disk.ts";
import { type Chain, FrameKind, FrameSlab, putBody } from "./frames.ts";
import type { JournalFiles } from "./journal-files.ts";
import type { Reserve } from "./reserve.ts";

const fullRetryMs = 100;

export interface JournalWriterOptions {
  readonly files: JournalFiles;
  readonly reserve: Reserve;
  readonly runtime: Runtime;
  /** See `frames.ts`. */
  readonly mark: number;
}

export class JournalWriter {
  /** It gives up: nothing more is written. */
  isClosed = false;
  readonly #options: JournalWriterOptions;
  readonly #chain: Chain;

  /** `chain`: what the first frame follows. */
  constructor(options: JournalWriterOptions, chain: Chain) {
    this.#options = options;
    this.#chain = chain;
  }

  /** The slab's frames are with the kernel when this returns. False: the disk is full, and the slab is as it was. */
  writeNow(slab: FrameSlab): boolean {
    const { files, mark, reserve } = this.#options;
    const { position, checksum } = this.#chain;
    const bytes = slab.seal(this.#chain, mark, files.durable);
    for (;;) {
      try {
        files.writeNow(bytes, position);
        return true;
      } catch (error) {
        if (!isFullError(error)) throw error;
        if (reserve.release()) continue;
        Object.assign(this.#chain, { position, checksum });
        return false;
      }
    }
  }

  /** `content`: frames, or writes that are too long for one. */
  async write(content: FrameSlab | Buffer): Promise<void> {
    if (content instanceof FrameSlab) {
      await this.#writeSlab(content);
      return;
    }
    const slab = new FrameSlab();
    await putBody(slab, FrameKind.writes, content, () => this.#writeSlab(slab));
    await this.#writeSlab(slab);
  }

  async #writeSlab(slab: FrameSlab): Promise<void> {
    const { files, mark, reserve, runtime } = this.#options;
    const { position } = this.#chain;
    const bytes = slab.seal(this.#chain, mark, files.durable);
    while (!this.isClosed) {
      try {
        await files.write(bytes, position);
        break;
      } catch (error) {
        if (!isFullError(error)) throw error;
        if (!reserve.release()) await sleep(runtime, fullRetryMs);
      }
    }
    slab.clear();
  }
}
