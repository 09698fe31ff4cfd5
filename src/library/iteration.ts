/**
 * Iterates over the cluster's entries, one page of a partition at a time. A partition's keys have the same order on
 * every node, so each is returned once even if the partition moves.
 */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { described, requireOptions } from "../config/options.ts";
import {
  atomicBatchOf,
  Code,
  getOf,
  hidesLocks,
  type Operation,
  onlyUnversioned,
  operation,
} from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/keyspace/result.ts";
import { scanOf } from "../engine/operations/databases.ts";
import { FindFlag } from "../engine/operations/types/entries.ts";
import { cursorEnd } from "../storage/key-index.ts";
import { Span } from "../storage/span.ts";
import { keySpan } from "./encoding/keys.ts";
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
/** The pages of keys that are requested together, so that they share messages. */
const concurrentPages = 32;

/** See `Cache.keys`. */
export async function* iterateKeys(
  scope: Scope<unknown>,
  options: IterationOptions,
): AsyncGenerator<string, void> {
  for await (const { keys } of scanPages(scope, options, "keys")) {
    for (const key of keys) yield key.slice(scope.prefix.length);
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
        const name = keys[next++]!.slice(scope.prefix.length);
        if (value !== undefined) yield [name, value];
      }
    }
  }
}

interface Position {
  readonly partition: number;
  readonly cursor: number;
}

/** Its cursor is that of the next page. */
interface Page extends Position {
  readonly keys: readonly string[];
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
  const cursors = Array.from({ length: scope.host.handle.facts.partitionCount }, (_, partition) => ({
    partition,
    cursor: 0,
  }));
  while (cursors.length > 0) {
    const scans = cursors.splice(0, concurrentPages).map((from) => scanPage(scope, from, pattern, options));
    for (const page of await Promise.all(scans)) {
      if (page.cursor < cursorEnd) cursors.push({ partition: page.partition, cursor: page.cursor });
      if (page.keys.length > 0) yield page;
    }
  }
}

/** Leaves out the keys of locks and sessions. */
async function scanPage(
  scope: Scope<unknown>,
  from: Position,
  pattern: Buffer,
  call: CallOptions,
): Promise<Page> {
  const { partition } = from;
  const { hasLevel10 } = scope.host;
  const scan = { ...scanOf(0, from.cursor, pageEntries, pattern), flags: hidesLocks };
  const pageOf = (result: Result): Page => {
    const [[cursor, found]] = result as unknown as [[number, Span[]]];
    // A key stored through the Redis or HTTP API may be empty or not UTF-8.
    const names = found.filter((key) => key.length > 0 && isUtf8(key.buffer)).map(({ text }) => text);
    return { partition, cursor, keys: names.filter((name) => scope.sessionPrefixOf(name) === undefined) };
  };
  const page = await scope.execute(atomicBatchOf([scan], partition), pageOf, call);
  if (hasLevel10) return page;
  const areLocks = await Promise.all(
    page.keys.map(async (key) => mayBeLock(key) && isLock(await find(scope, Buffer.from(key), call))),
  );
  return { ...page, keys: page.keys.filter((_, i) => !areLocks[i]) };
}

/** Reads the values of the first keys that fit in a page, at least one. A removed key's value is undefined. */
async function readValues<V>(
  scope: Scope<V>,
  partition: number,
  keys: readonly string[],
  call: CallOptions,
): Promise<(V | undefined)[]> {
  const { codec } = scope;
  // Only the metadata tells an entry's version, unless that is 0.
  const reads = codec.version.isZero ? 1 : 2;
  const readsOf = (name: string): Operation[] => {
    const key = keySpan(name);
    if (reads === 1) return [getOf(key, onlyUnversioned)];
    return [getOf(key), operation(Code.find, [key], { flags: FindFlag.withoutValue })];
  };
  const decoded = (results: readonly Result[]): (V | undefined)[] =>
    keys.slice(0, Math.floor(results.length / reads)).map((key, i) => {
      const value = results[reads * i];
      const isPresent =
        value instanceof Span && (reads === 1 || scope.foundOf(results[2 * i + 1]!) !== undefined);
      return isPresent ? codec.decode(value, key) : undefined;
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
