/** Appends frames to the journal in order. When the disk is full, it frees the reserve or waits for space. */
import { freeBuffer } from "../base/free-buffer.ts";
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
  /** Once set, the writer stops retrying and writes nothing more. */
  isClosed = false;
  readonly #options: JournalWriterOptions;
  readonly #chain: Chain;

  /** `chain` is the state that the first frame continues. */
  constructor(options: JournalWriterOptions, chain: Chain) {
    this.#options = options;
    this.#chain = chain;
  }

  /**
   * Passes the slab's frames to the kernel synchronously. Returns false, keeping the slab's content, if the
   * disk is full.
   */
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

  /** `content` is a slab of frames, or writes that are too long for one frame, whose buffer is then freed. */
  async write(content: FrameSlab | Buffer): Promise<void> {
    if (content instanceof FrameSlab) {
      await this.#writeSlab(content);
      return;
    }
    const slab = new FrameSlab();
    await putBody(slab, FrameKind.writes, content, () => this.#writeSlab(slab));
    freeBuffer(content);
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
