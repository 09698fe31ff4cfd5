import { nameOf } from "../../../engine/keyspace/key-name.ts";
import { Code, type Operation, ofKey, operation } from "../../../engine/keyspace/operation.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { Call } from "../../execution/call.ts";
import { eachResult } from "../../execution/multi-key.ts";
import type { OperationList } from "../../execution/operation-list.ts";

/** Heap overhead per key: a map entry and two strings. */
const overheadBytes = 128;

export interface WatchedKey {
  readonly key: Buffer;
  readonly version: readonly number[];
}

/**
 * The keys of one connection's WATCH, with their versions at that time. They are stored as strings: a Buffer and an
 * array per key would triple the live heap, and V8 lets garbage grow in proportion to that.
 */
export class WatchedKeys {
  /** Counts against `--max-buffers`. */
  sizeBytes = 0;
  readonly #versions = new Map<string, string>();
  /** Keys whose name is a digest. */
  #longKeys: Map<string, Buffer> | undefined;

  get size(): number {
    return this.#versions.size;
  }

  /** A key that is already watched keeps its earlier version. */
  add(key: Buffer, version: readonly number[]): void {
    const name = nameOf({ buffer: key });
    if (this.#versions.has(name)) return;
    this.#versions.set(name, version.join());
    this.sizeBytes += overheadBytes + key.length;
    if (name.length === key.length) return;
    this.#longKeys ??= new Map();
    this.#longKeys.set(name, Buffer.from(key));
  }

  *keys(): Generator<Buffer> {
    const read = this.reader();
    for (let i = 0; i < this.size; i++) yield read(i).key;
  }

  /** Operations that end an atomic batch if a key has changed. */
  guards(): OperationList {
    const read = this.reader();
    const at = (i: number): Operation => {
      const { key, version: versions } = read(i);
      return operation(Code.guard, [key], { versions });
    };
    return { length: this.size, at };
  }

  /** Reads the versions again. If that fails, so does the call. */
  check(call: Call, then: (isUnchanged: boolean) => void): void {
    const read = this.reader();
    const at = (i: number): Operation => {
      const { key, version } = read(i);
      return ofKey(version[0]! < 0 ? Code.watch : Code.version, key);
    };
    let index = 0;
    let isUnchanged = true;
    const compare = (version: Result): void => {
      isUnchanged &&= String(version) === String(read(index++).version);
    };
    eachResult(call, { length: this.size, at }, compare, (error) =>
      error === undefined ? then(isUnchanged) : call.fail(error),
    );
  }

  /** Returns a function that decodes the key at an index below {@link size}. */
  reader(): (index: number) => WatchedKey {
    const names = [...this.#versions.keys()];
    return (index) => {
      const name = names[index]!;
      const key = this.#longKeys?.get(name) ?? Buffer.from(name, "latin1");
      return { key, version: this.#versions.get(name)!.split(",").map(Number) };
    };
  }
}
