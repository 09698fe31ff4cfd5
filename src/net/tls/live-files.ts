/**
 * Hot reloading of small files: certificates, keys and secrets. An invalid change is logged once, and the
 * previous version stays in use.
 */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { normalizeLines } from "../../input/text-file.ts";
import type { Log } from "../../telemetry/log.ts";

const fileSizeBytesMax = 1024 * 1024;
/**
 * Related files are replaced one at a time, so a change applies only once two consecutive polls see the same
 * contents.
 */
const pollEveryMs = 1_000;

/** Parses the files' contents, given in the order of their paths. Throws a readable error if they are invalid. */
export type Parse<T> = (contents: readonly Buffer[]) => T;

export interface LiveFilesOptions<T> {
  /** Describes the files in messages, for example "the TLS certificate". */
  readonly what: string;
  readonly paths: readonly string[];
  readonly parse: Parse<T>;
  /** Passes the bytes as they are, for passwords. Default: lines are trimmed. */
  readonly isRaw?: boolean;
  readonly runtime: Runtime;
  readonly log: Log;
}

/** The result of reading the files. `text` identifies the contents or the error, for detecting changes. */
interface ReadResult {
  readonly text: string;
  readonly contents: readonly Buffer[];
  readonly error?: unknown;
  readonly isOnce: boolean;
}

/** The error itself is only logged, because it may quote the file, and any user with the role read sees warnings. */
export function refusalWarning(what: string): string {
  return `cannot reload ${what}, so the previous version is in use: see file-refused in the log`;
}

export class LiveFiles<T> {
  readonly #options: LiveFilesOptions<T>;
  readonly #listeners = new Set<(value: T) => void>();
  #value: T;
  /** The `text` of the last poll. */
  #last: string;
  /** The `text` that was last applied or rejected. */
  #handled: string;
  #timer: Timer | undefined;
  #isClosed = false;
  #isRefused = false;
  /** A path is a pipe, which can be read only once. */
  readonly #isOnce: boolean;

  /** Throws OPTION_INVALID if the files are unreadable or invalid. */
  static async open<T>(options: LiveFilesOptions<T>): Promise<LiveFiles<T>> {
    const found = await readFiles(options.paths, true);
    return new LiveFiles(options, found, parsed(options, found));
  }

  private constructor(options: LiveFilesOptions<T>, { text, isOnce }: ReadResult, value: T) {
    this.#isOnce = isOnce;
    this.#options = options;
    this.#value = value;
    this.#last = text;
    this.#handled = text;
    if (!isOnce) this.#arm();
  }

  get value(): T {
    return this.#value;
  }

  /** Empty unless the current contents were rejected. */
  warnings(): readonly string[] {
    return this.#isRefused ? [refusalWarning(this.#options.what)] : [];
  }

  /** Calls `listener` with each newly loaded value. */
  onChange(listener: (value: T) => void): void {
    this.#listeners.add(listener);
  }

  /** Reloads immediately, assuming that all files have been replaced. */
  async reload(): Promise<void> {
    if (!this.#isOnce) this.#apply(await readFiles(this.#options.paths));
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#listeners.clear();
  }

  #arm(): void {
    if (this.#isClosed) return;
    this.#timer = this.#options.runtime.after(pollEveryMs, () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const found = await readFiles(this.#options.paths);
    if (found.text === this.#last) this.#apply(found);
    this.#last = found.text;
    this.#arm();
  }

  #apply(found: ReadResult): void {
    if (this.#isClosed || found.text === this.#handled) return;
    this.#handled = found.text;
    const { what, log } = this.#options;
    try {
      const value = parsed(this.#options, found);
      for (const listener of this.#listeners) listener(value);
      this.#value = value;
      this.#isRefused = false;
      log.info({ event: "file-reloaded", what }, `reloaded ${what}`);
    } catch (error) {
      this.#isRefused = true;
      const message = `cannot reload ${what}: keeping the previous version`;
      log.error({ event: "file-refused", what, error: messageOf(error) }, message);
    }
  }
}

function parsed<T>({ what, parse, isRaw }: LiveFilesOptions<T>, { contents, error }: ReadResult): T {
  try {
    if (error !== undefined) throw error;
    return parse(isRaw === true ? contents : contents.map(normalizeLines));
  } catch (cause) {
    throw new RingcacheError("OPTION_INVALID", `${what} can't be used: ${messageOf(cause)}`, { cause });
  }
}

/** `mayBePipe` also allows pipes, such as those from the shell's `<(…)`. */
async function readFiles(paths: readonly string[], mayBePipe = false): Promise<ReadResult> {
  let isOnce = false;
  try {
    const contents: Buffer[] = [];
    for (const path of paths) {
      // Opening a pipe without a writer would block forever.
      const isFile = (await stat(path)).isFile();
      if (!isFile && !mayBePipe) throw new Error(`${path} isn't a regular file`);
      isOnce ||= !isFile;
      contents.push(await readSmall(path));
    }
    return { text: contents.map((bytes) => bytes.toString("latin1")).join("\0"), contents, isOnce };
  } catch (error) {
    return { text: messageOf(error), contents: [], error, isOnce };
  }
}

async function readSmall(path: string): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    sizeBytes += chunk.length;
    if (sizeBytes > fileSizeBytesMax) throw new Error(`${path} is larger than 1 MiB`);
  }
  return Buffer.concat(chunks);
}
