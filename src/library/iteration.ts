/**
 * Iterates over the cluster's entries, one partition at a time. A partition's keys have the same order on
 * every node, so each is returned once even if the partition moves.
 */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { described, requireOptions } from "../config/options.ts";
import { atomicBatchOf, Code, type Operation, ofKey, operation } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/keyspace/result.ts";
import { scanOf } from "../engine/operations/databases.ts";
import { FindFlag } from "../engine/operations/types/entries.ts";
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
  const { codec } = scope;
  // The metadata tells the entry's version.
  const readsOf = (key: Buffer): Operation[] => [
    operation(Code.find, [key], { flags: FindFlag.withoutValue }),
    ofKey(Code.get, key),
  ];
  const decoded = (results: readonly Result[]): (V | undefined)[] =>
    keys.slice(0, results.length >> 1).map((key, i) => {
      const value = results[2 * i + 1];
      const isPresent = value instanceof Span && scope.foundOf(results[2 * i]!) !== undefined;
      return isPresent ? codec.decode(value, key.toString("utf8")) : undefined;
    });
  const limit = operation(Code.limit, [], { sizeBytes: pageBytes });
  const values = await scope.execute(
    atomicBatchOf([limit, ...keys.flatMap(readsOf)], partition),
    (results) => decoded((results as readonly Result[]).slice(1)),
    call,
  );
  if (values.length > 0) return values;
  return await scope.execute(
    atomicBatchOf(readsOf(keys[0]!)),
    (results) => decoded(results as readonly Result[]),
    call,
  );
}

/** A glob pattern for the keys that start with `prefix`. See `input/glob.ts`. */
function prefixPatternOf(prefix: string): Buffer {
  return Buffer.from(`${prefix.replace(/[*?[\]\\^-]/g, "\\$&")}*`);
}
