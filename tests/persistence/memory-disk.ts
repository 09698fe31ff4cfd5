/**
 * In-memory files without faults or delays, because the fuzzer reads millions of them. The simulator has a
 * disk that injects faults.
 */
import type { Disk, DiskFile } from "../../src/disk/disk.ts";

const done = Promise.resolve();

class MemoryFile implements DiskFile {
  bytes: Buffer;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  async read(bytes: Buffer, at: number): Promise<number> {
    return this.bytes.copy(bytes, 0, at, at + bytes.length);
  }

  write(bytes: Uint8Array, at: number): Promise<void> {
    this.writeNow(bytes, at);
    return done;
  }

  writeNow(bytes: Uint8Array, at: number): void {
    const end = at + bytes.length;
    if (end > this.bytes.length) this.bytes = Buffer.concat([this.bytes], end);
    this.bytes.set(bytes, at);
  }

  sync(): Promise<void> {
    return done;
  }

  close(): Promise<void> {
    return done;
  }
}

export class MemoryDisk implements Pick<Disk, "open"> {
  readonly #files = new Map<string, MemoryFile>();

  /** Takes ownership of the buffer. */
  put(path: string, bytes: Buffer): void {
    this.#files.set(path, new MemoryFile(bytes));
  }

  content(path: string): Buffer {
    return this.#files.get(path)!.bytes;
  }

  async open(path: string): Promise<DiskFile> {
    if (!this.#files.has(path)) this.put(path, Buffer.alloc(0));
    return this.#files.get(path)!;
  }
}
