/**
 * Iterates over the cluster's entries, in pages of one partition each. A partition's keys have the same order on
 * every node, so each is returned once even if the partition moves.
 */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { described, requireOptions } from "../config/options.ts";
import type { OperationOf, ResultOf } from "../engine/keyspace/operation.ts";
import {
  atomicBatchOf,
  Code,
  getOf,
  hidesLocks,
  onlyUnversioned,
  operation,
} from "../engine/keyspace/operation.ts";
import { scanOf } from "../engine/operations/databases.ts";
import { FindFlag } from "../engine/operations/types/entries.ts";
import { succeeded } from "../engine/results/result.ts";
import { scanTuple } from "../engine/results/tuples.ts";
import { cursorEnd } from "../storage/key-index.ts";
import { Span } from "../storage/span.ts";
import { keySpan } from "./encoding/keys.ts";
import { type CallOptions, callOptionNames } from "./options/calls.ts";
import type { Scope } from "./requests/scope.ts";

export interface IterationOptions extends CallOptions {
  /** Limits iteration to keys with this prefix. */
  readonly prefix?: string;
}

const iterationOptionNames = ["prefix", ...callOptionNames];
/** The limits on a page. A larger value is read on its own. */
const pageEntries = 256;
const pageBytes = 256 * 1024;
/** The pages that are requested together, so that they share messages. */
const concurrentPages = 32;

/** See `Cache.keys`. */
export async function* iterateKeys(
  scope: Scope<unknown>,
  options: IterationOptions,
): AsyncGenerator<string, void> {
  for await (const pages of scanPages(scope, options, "keys")) {
    for (const { keys } of pages) for (const key of keys) yield key.slice(scope.prefix.length);
  }
}

/** See `Cache.entries`. */
export async function* iterateEntries<V>(
  scope: Scope<V>,
  options: IterationOptions,
): AsyncGenerator<[string, V], void> {
  for await (let pages of scanPages(scope, options, "entries")) {
    while (pages.length > 0) {
      const firstValues = await Promise.all(pages.map((page) => readValues(scope, page, options, pageBytes)));
      const unread: Page[] = [];
      for (const [i, page] of pages.entries()) {
        let values = firstValues[i]!;
        if (values.length === 0)
          values = await readValues(scope, { ...page, keys: [page.keys[0]!] }, options);
        for (const [at, value] of values.entries())
          if (value !== undefined) yield [page.keys[at]!.slice(scope.prefix.length), value];
        if (values.length < page.keys.length) unread.push({ ...page, keys: page.keys.slice(values.length) });
      }
      pages = unread;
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
): AsyncGenerator<readonly Page[], void> {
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
    const pages = await Promise.all(scans);
    for (const { partition, cursor } of pages) if (cursor < cursorEnd) cursors.push({ partition, cursor });
    yield pages.filter(({ keys }) => keys.length > 0);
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
  const scan = { ...scanOf(0, from.cursor, pageEntries, pattern), flags: hidesLocks };
  const pageOf = ([page]: readonly [ResultOf<"scan">]): Page => {
    const { cursor, keys: found } = scanTuple.decode(succeeded(page));
    // A key stored through the Redis or HTTP API may be empty or not UTF-8.
    const names = found.filter((key) => key.length > 0 && isUtf8(key.buffer)).map(({ text }) => text);
    return { partition, cursor, keys: names.filter((name) => scope.sessionPrefixOf(name) === undefined) };
  };
  return await scope.execute(atomicBatchOf([scan], partition), pageOf, call);
}

/** Reads the values of the first keys that fit in `sizeBytes`. A removed key's value is undefined. */
async function readValues<V>(
  scope: Scope<V>,
  { partition, keys }: Page,
  call: CallOptions,
  sizeBytes?: number,
): Promise<(V | undefined)[]> {
  const { codec } = scope;
  // Only the metadata tells an entry's version, unless that is 0.
  const reads = codec.version.isZero ? 1 : 2;
  const readsOf = (name: string): OperationOf<"get" | "find">[] => {
    const key = keySpan(name);
    if (reads === 1) return [getOf(key, onlyUnversioned)];
    return [getOf(key), operation(Code.find, [key], { flags: FindFlag.withoutValue })];
  };
  const decoded = (results: readonly ResultOf<"get" | "find">[]): (V | undefined)[] =>
    keys.slice(0, Math.floor(results.length / reads)).map((key, i) => {
      const value = results[reads * i];
      const metadata = results[reads * i + 1];
      const isPresent =
        value instanceof Span &&
        (reads === 1 ||
          (!(metadata instanceof Span) && scope.foundOf(succeeded(metadata ?? null)) !== undefined));
      return isPresent ? codec.decode(value, key) : undefined;
    });
  const limit = sizeBytes === undefined ? [] : [operation(Code.limit, [], { sizeBytes })];
  return await scope.execute(
    atomicBatchOf([...limit, ...keys.flatMap(readsOf)], partition),
    (results) => decoded(results.slice(limit.length)),
    call,
  );
}

/** A glob pattern for the keys that start with `prefix`. See `input/glob.ts`. */
function prefixPatternOf(prefix: string): Buffer {
  return Buffer.from(`${prefix.replace(/[*?[\]\\^-]/g, "\\$&")}*`);
}
