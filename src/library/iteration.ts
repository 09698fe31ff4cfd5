/**
 * Iterates over the cluster's entries, one partition at a time. A partition's keys have the same order on
 * every node, so each is returned once even if the partition moves.
 */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { described, requireOptions } from "../config/options.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/keyspace/result.ts";
import { scanOf } from "../engine/operations/databases.ts";
import { cursorEnd } from "../storage/key-index.ts";
import { Span } from "../storage/span.ts";
import { find } from "./entries.ts";
import { type CallOptions, callOptionNames } from "./options/calls.ts";
import { isLock, mayBeLock } from "./requests/reserved-keys.ts";
import type { Scope } from "./requests/scope.ts";

export interface IterationOptions extends CallOptions {
  /** Limits iteration to keys with this prefix. */
  readonly prefix?: string;
}

const iterationOptionNames = ["prefix", ...callOptionNames];
/** Limits on the keys and value bytes held in memory at a time. A larger value is read on its own. */
const pageEntries = 256;
const pageBytes = 1024 * 1024;

/** See `Cache.keys`. */
export async function* iterateKeys(
  scope: Scope<unknown>,
  options: IterationOptions,
): AsyncGenerator<string, void> {
  for await (const { keys } of scanPages(scope, options, "keys")) {
    for (const key of keys) yield key.toString("utf8").slice(scope.prefix.length);
  }
}

/** See `Cache.entries`. */
export async function* iterateEntries<V>(
  scope: Scope<V>,
  options: IterationOptions,
): AsyncGenerator<[string, V], void> {
  for await (const { partition, keys } of scanPages(scope, options, "entries")) {
    for (let next = 0; next < keys.length;) {
      const values = await readValues(scope, partition, keys.slice(next), options);
      for (const value of values) {
        const name = keys[next++]!.toString("utf8").slice(scope.prefix.length);
        if (value !== undefined) yield [name, value];
      }
    }
  }
}

interface Page {
  readonly partition: number;
  readonly keys: readonly Buffer[];
}

async function* scanPages(
  scope: Scope<unknown>,
  options: IterationOptions,
  method: string,
): AsyncGenerator<Page, void> {
  requireOptions(options, iterationOptionNames, method, '{ prefix: "user:" }');
  const { prefix = "" } = options;
  if (typeof prefix !== "string") {
    throw new RingcacheError("OPTION_INVALID", `prefix must be a string, not ${described(prefix)}`);
  }
  const pattern = prefixPatternOf(scope.prefix + prefix);
  if (scope.host.handle.joining !== undefined) await scope.joined(options);
  const partitions = scope.host.handle.facts.partitionCount;
  for (let partition = 0; partition < partitions; partition++) {
    for (let cursor = 0; cursor < cursorEnd;) {
      const scan = scanOf(0, cursor, pageEntries, pattern);
      const page = (result: Result): Page & { next: number } => {
        const [[next, found]] = result as unknown as [[number, Span[]]];
        // A key stored through the Redis or HTTP API may be empty or not UTF-8.
        const keys = found
          .map(({ buffer }) => Buffer.from(buffer))
          .filter((key) => key.length > 0 && isUtf8(key));
        return { partition, keys, next };
      };
      const { keys, next } = await scope.execute(atomicBatchOf([scan], partition), page, options);
      cursor = next;
      if (keys.length > 0) yield { partition, keys: await withoutReserved(scope, keys, options) };
    }
  }
}

/** Filters out the keys of locks and sessions. */
async function withoutReserved(
  scope: Scope<unknown>,
  keys: readonly Buffer[],
  call: CallOptions,
): Promise<readonly Buffer[]> {
  const entries: Buffer[] = [];
  for (const key of keys) {
    const name = key.toString();
    const isReserved =
      scope.sessionPrefixOf(name) !== undefined || (mayBeLock(name) && isLock(await find(scope, key, call)));
    if (!isReserved) entries.push(key);
  }
  return entries;
}

/** Reads the values of the first keys that fit in a page, at least one. A removed key's value is undefined. */
async function readValues<V>(
  scope: Scope<V>,
  partition: number,
  keys: readonly Buffer[],
  call: CallOptions,
): Promise<(V | undefined)[]> {
  const decoded = (result: Result, i = 0): V | undefined =>
    result instanceof Span ? scope.codec.decode(result, keys[i]!.toString("utf8")) : undefined;
  const limit = operation(Code.limit, [], { sizeBytes: pageBytes });
  const reads = keys.map((key) => ofKey(Code.get, key));
  const values = await scope.execute(
    atomicBatchOf([limit, ...reads], partition),
    (results) => (results as readonly Result[]).slice(1).map(decoded),
    call,
  );
  if (values.length > 0) return values;
  return [await scope.execute(reads[0]!, decoded, call)];
}

/** A glob pattern for the keys that start with `prefix`. See `input/glob.ts`. */
function prefixPatternOf(prefix: string): Buffer {
  return Buffer.from(`${prefix.replace(/[*?[\]\\^-]/g, "\\$&")}*`);
}
