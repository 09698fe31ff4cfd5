/** Backup targets and sources: files, pipes, devices, or `-` for standard output and input. */
import { fstatSync, type Stats } from "node:fs";
import { open, stat } from "node:fs/promises";
import { isatty } from "node:tty";
import { messageOf } from "../../base/errors.ts";
import type { DiskFile } from "../../disk/disk.ts";
import { copyBytes } from "../../storage/span.ts";
import { CommandError } from "../args/command-error.ts";
import type { ClientContext } from "./client.ts";
import { beginReplacement, type Replacement } from "./replace-file.ts";

export const pipe = "-";

export interface Target {
  readonly isStdout: boolean;
  readonly file: Pick<DiskFile, "write" | "sync">;
  /** Completes the backup. Only now does a file get its final name, replacing any existing file. */
  done(): Promise<void>;
  /** Discards the incomplete file. */
  abandon(): Promise<void>;
}

/** Throws a {@link CommandError}. */
export async function openTarget(path: string, { terminal }: ClientContext): Promise<Target> {
  const found = await stat(path).catch(() => undefined);
  if (path === pipe || isSameFile(found, terminal.stdout)) return stdoutTarget(terminal.stdout);
  const opening = found === undefined || found.isFile() ? beginReplacement(path) : openInPlace(path);
  const output = await opening.catch(refuse(path));
  return {
    isStdout: false,
    // One sync at the end is enough.
    file: { write: (bytes) => output.write(bytes).catch(refuse(path)), sync: async () => {} },
    done: () => output.commit().catch(refuse(path)),
    abandon: () => output.abort(),
  };
}

/** A FIFO or a device. */
async function openInPlace(path: string): Promise<Replacement> {
  const file = await open(path, "w");
  const close = (): Promise<void> => file.close();
  if (!isatty(file.fd)) return { write: (bytes) => file.writeFile(bytes), commit: close, abort: close };
  await close();
  throw new Error("cannot write a backup to a terminal");
}

/** Recognizes paths such as `/dev/stdout`, which can't always be opened again. */
function isSameFile(found: Stats | undefined, stream: object): boolean {
  if (found === undefined || !("fd" in stream) || typeof stream.fd !== "number") return false;
  const { dev, ino } = fstatSync(stream.fd);
  return ino !== 0 && found.dev === dev && found.ino === ino;
}

function stdoutTarget(stdout: NodeJS.WriteStream): Target {
  if (stdout.isTTY)
    throw new CommandError("Cannot write a backup to a terminal: specify a file or use a pipe.", 2);
  const write = (bytes: Uint8Array): Promise<void> =>
    new Promise((written, failed) => {
      stdout.write(bytes, (error) => (error ? failed(new CommandError(messageOf(error), 1)) : written()));
    });
  const nothing = async (): Promise<void> => {};
  return { isStdout: true, file: { write, sync: nothing }, done: nothing, abandon: nothing };
}

export interface Source {
  /** The name to show in messages. */
  readonly name: string;
  /** 0 if unknown. */
  readonly sizeBytes: number;
  /** Must be read sequentially. */
  readonly file: Pick<DiskFile, "read">;
}

/** Opens `path` for the duration of `use`. Throws a {@link CommandError} if it can't be opened. */
export async function withSource<T>(
  path: string,
  { terminal }: ClientContext,
  use: (source: Source) => Promise<T>,
): Promise<T> {
  const found = path === pipe ? undefined : await stat(path).catch(refuse(path));
  const name = path === pipe ? "Standard input" : path;
  const stream =
    path === pipe || isSameFile(found, terminal.stdin)
      ? terminal.stdin
      : (await open(path).catch(refuse(path))).createReadStream();
  try {
    return await use({ name, sizeBytes: found?.isFile() ? found.size : 0, file: sequentialFile(stream) });
  } finally {
    stream.destroy();
  }
}

function sequentialFile(stream: AsyncIterable<Buffer>): Source["file"] {
  const chunks = stream[Symbol.asyncIterator]();
  let rest: Buffer = Buffer.alloc(0);
  const read = async (bytes: Buffer): Promise<number> => {
    let have = 0;
    while (have < bytes.length) {
      if (rest.length === 0) {
        const next = await chunks.next();
        if (next.done === true) break;
        rest = next.value;
      }
      const count = Math.min(rest.length, bytes.length - have);
      copyBytes(rest, 0, count, bytes, have);
      rest = rest.subarray(count);
      have += count;
    }
    return have;
  };
  return { read };
}

function refuse(path: string): (error: unknown) => never {
  return (error) => {
    throw new CommandError(`${path}: ${messageOf(error)}.`, 1, { cause: error });
  };
}
