/** Commands on the whole keyspace. They visit every partition, local or remote. */

import type { RingcacheError } from "../../../base/errors.ts";
import { hasLevel11 } from "../../../config/release.ts";
import type { OperationOf, ResultOf } from "../../../engine/keyspace/operation.ts";
import { atomicBatchOf, type Operation } from "../../../engine/keyspace/operation.ts";
import {
  clearAll,
  clearByRule,
  clearOf,
  reported,
  scanOf,
  sizeOf,
  withoutUnrestorable,
} from "../../../engine/operations/databases.ts";
import type { Failure } from "../../../engine/results/result.ts";
import {
  detached,
  failureErrorOf,
  isFailure,
  type Result,
  resultSizeBytes,
  succeeded,
} from "../../../engine/results/result.ts";
import { scanTuple } from "../../../engine/results/tuples.ts";
import { patternSizeBytesMax } from "../../../input/glob.ts";
import { clientAddress } from "../../../net/addresses.ts";
import { featureLevelOf } from "../../../ring/partition-map/partition-map.ts";
import { slotCount } from "../../../ring/partition-map/slots.ts";
import { ClearRule } from "../../../storage/cached-clear.ts";
import { typeNamed } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import { cursorEnd } from "../../../storage/key-index.ts";
import type { Span } from "../../../storage/span.ts";
import type { PartitionSet } from "../../cluster/mastership.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { isolated } from "../../execution/isolation.ts";
import { type Ended, executeAtomicBatch } from "../../execution/multi-key.ts";
import { runAll, type Steps, stepwise } from "../../execution/steps.ts";
import { longPattern, notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import { ReplyWriter } from "../../resp/writer.ts";

const concurrentPartitionsMax = 8;
/** Entries that a partition scans in one tick. */
const entriesPerPage = 500;
/**
 * Greater than any cursor within a partition. A SCAN cursor is the partition number times this factor, plus
 * the cursor within the partition. On the cluster port, the number from {@link Mastership.beginScan} times
 * {@link scanFactor} is added. The total stays below 2^53.
 */
const cursorFactor = 2 ** 33;
const scanFactor = cursorFactor * slotCount;
/** Entries among which RANDOMKEY chooses. */
const sampleEntries = 64;
/** Redis's is 10. Here a page takes a round trip to its owner, which costs as much as examining a hundred keys. */
const defaultScanCount = 100;
/** The most partitions that SCAN asks at once, if it expects all their keys to fit in one page. */
const scannedPartitionsMax = 32;
const scanCountMax = 100_000;
/** The reply sizes above which KEYS fails and a SCAN page ends early. */
const keysBytesMax = 64 * 1024 * 1024;
const scanBytesMax = 1024 * 1024;

/** Executes an operation on one partition and passes the result to `next`. An error fails the call instead. */
type Ask = <R extends Result>(
  partition: number,
  what: Operation<R | Failure>,
  next: (result: R) => void,
) => void;

/**
 * Visits the partitions, a few at a time. `visit` sends operations to its partition with `ask`, and calls
 * `done` when it has finished.
 */
function overPartitions(
  call: Call,
  partitions: readonly number[],
  visit: (partition: number, ask: Ask, done: () => void) => void,
  ended: () => void,
): void {
  const count = partitions.length;
  let begun = 0;
  let left = count;
  let failed = false;
  const fail = (error: RingcacheError): void => {
    if (!failed) call.fail(error);
    failed = true;
  };
  const ask: Ask = (partition, what, next) => {
    if (failed) return;
    executeAtomicBatch(
      call,
      [what],
      (error, [result]) => {
        if (error !== undefined) fail(error);
        else if (isFailure(result)) fail(failureErrorOf(result));
        // Continue in a separate chunk, because a local partition replies synchronously.
        else if (!failed) {
          const own = detached(result);
          call.work(() => next(own));
        }
      },
      partition,
    );
  };
  const begin = (): void => {
    if (begun === count) return;
    visit(partitions[begun++]!, ask, () => {
      if (--left === 0) ended();
      else begin();
    });
  };
  if (count === 0) ended();
  for (let i = 0; i < Math.min(concurrentPartitionsMax, count); i++) begin();
}

/** The partitions that the request covers: all of them or, on the cluster port, those that this node serves. */
function partitionsOf(call: Call, set = setOf(call)): number[] {
  return partitionsFrom(call, 0, partitionCount(call), set);
}

function setOf({ session, context }: Call): PartitionSet | undefined {
  return session.isOnClusterPort ? context.mastership?.served : undefined;
}

/** For DBSIZE and RANDOMKEY. Excludes recently lost partitions, so that two nodes don't both cover one. */
function ownPartitionsOf(call: Call): number[] {
  return partitionsOf(call, call.session.isOnClusterPort ? call.context.mastership?.own : undefined);
}

function partitionCount({ context }: Call): number {
  return context.ring?.map.assignments.length ?? 1;
}

/**
 * The keys that the client's user may access. An empty pattern matches only the empty key, but owners treat
 * it as no pattern, so it is applied here.
 */
function visible(
  { session: { user } }: Call,
  found: readonly Span[],
  pattern: Buffer | undefined,
): readonly Span[] {
  const matching = pattern?.length === 0 ? found.filter(({ length }) => length === 0) : found;
  return user!.hasAllKeys ? matching : matching.filter(({ buffer }) => user!.mayUse(buffer));
}

/** Leaves out unrestorable entries: a tool that copies the listed keys loses their tags, so nothing would invalidate the copies. */
function pageOf(
  call: Call,
  cursor: number,
  count: number,
  pattern?: Buffer,
  type?: number,
): OperationOf<"scan"> {
  return withoutUnrestorable(scanOf(call.database, cursor, count, pattern, type));
}

function keys(call: Call): void {
  const pattern = call.args[1]!;
  if (pattern.length > patternSizeBytesMax) {
    call.error(longPattern);
    return;
  }
  const found = new ReplyWriter(call.context.buffers, call.session.protocol, 4_096);
  let count = 0;
  overPartitions(
    call,
    partitionsOf(call),
    (partition, ask, done) => {
      const from = (cursor: number): void =>
        ask(partition, pageOf(call, cursor, entriesPerPage, pattern), (result) => {
          const { cursor: next, keys: some } = scanTuple.decode(result);
          if (call.ended) return;
          const own = visible(call, some, pattern);
          for (const { bytes, from, to } of own) found.bulkOf(bytes, from, to);
          count += own.length;
          if (found.size > keysBytesMax) {
            found.reset();
            call.error(`ERR OPERATION_TOO_LARGE the keys exceed ${keysBytesMax} bytes: use SCAN`);
          } else if (next < cursorEnd) from(next);
          else done();
        });
      from(0);
    },
    () => {
      const { out } = call;
      out.array(count);
      out.take(found);
      call.end();
    },
  );
}

interface ScanOptions {
  readonly pattern: Buffer | undefined;
  readonly count: number;
  /** See `Type`. Undefined: any. */
  readonly type: number | undefined;
  /** True if no key can have the requested type. */
  readonly matchesNothing: boolean;
}

function scanOptions(args: readonly Buffer[]): ScanOptions | string {
  let pattern: Buffer | undefined;
  let count = defaultScanCount;
  let type: number | undefined;
  let matchesNothing = false;
  for (let i = 2; i < args.length; i += 2) {
    const value = args[i + 1];
    if (value === undefined) return syntaxError;
    const word = wordOf(args[i]);
    if (word === "COUNT") {
      const given = integerOf(value);
      if (given === undefined) return notAnInteger;
      if (given < 1n) return syntaxError;
      count = Number(given);
    } else if (word === "MATCH") {
      if (value.length > patternSizeBytesMax) return longPattern;
      pattern = value;
    } else if (word === "TYPE") {
      type = typeNamed(wordOf(value).toLowerCase());
      matchesNothing ||= type === undefined;
    } else return syntaxError;
  }
  return { pattern, count: Math.min(count, scanCountMax), type, matchesNothing };
}

/** Scans one partition after another until COUNT keys have been examined. Partitions with few keys are asked together. */
function* scan(call: Call): Steps {
  const text = call.args[1]!.toString("latin1");
  if (!/^\d{1,20}$/.test(text)) return call.out.error("ERR invalid cursor");
  const options = scanOptions(call.args);
  if (typeof options === "string") return call.out.error(options);
  const given = Number(text);
  const { mastership } = call.session.isOnClusterPort ? call.context : { mastership: undefined };
  const number = given === 0 ? (mastership?.beginScan() ?? 0) : Math.floor(given / scanFactor);
  const found: Span[] = [];
  const next = yield* scanFrom(
    call,
    given % scanFactor,
    options,
    mastership?.partitionsOfScan(number),
    found,
  );
  const { out } = call;
  out.array(2);
  out.text(String(next === undefined ? 0 : number * scanFactor + next));
  out.array(found.length);
  for (const { bytes, from, to } of found) out.bulkOf(bytes, from, to);
}

/** Adds the keys to `found`. Returns the position at which to continue, or undefined at the end. */
function* scanFrom(
  call: Call,
  position: number,
  { count, pattern, type, matchesNothing }: ScanOptions,
  set: PartitionSet | undefined,
  found: Span[],
): Steps<number | undefined> {
  let [partition, cursor] = [Math.floor(position / cursorFactor), position % cursorFactor];
  let [left, width, foundBytes] = [count, 1, 0];
  for (;;) {
    const partitions = partitionsFrom(call, partition, width, set);
    if (partitions.length === 0) return undefined;
    if (left <= 0) return partitions[0]! * cursorFactor + cursor;
    const asked = Math.ceil(Math.min(left, entriesPerPage));
    const pages = yield* runAll(
      partitions.map((one, i) =>
        atomicBatchOf([pageOf(call, i === 0 ? cursor : 0, asked, pattern, type), sizeOf(call.database)], one),
      ),
    );
    let entriesMax = 1;
    for (const [i, [page, size]] of pages.entries()) {
      const { cursor: next, keys } = scanTuple.decode(succeeded(page));
      const entries = succeeded(size);
      const shown = matchesNothing ? [] : visible(call, keys, pattern);
      for (const key of shown) found.push(key);
      foundBytes += resultSizeBytes(shown);
      // Keys that don't match the pattern count as examined. An empty partition also has a small cost.
      left -= next < cursorEnd ? asked : Math.min(entries, asked) + 0.1;
      if (foundBytes > scanBytesMax) left = 0;
      entriesMax = Math.max(entriesMax, entries);
      [partition, cursor] = next < cursorEnd ? [partitions[i]!, next] : [partitions[i]! + 1, 0];
      if (next < cursorEnd || left <= 0) break;
    }
    width = Math.min(
      Math.max(Math.ceil(Math.min(left, entriesPerPage) / entriesMax), 1),
      scannedPartitionsMax,
    );
  }
}

/** Up to `count` partitions of the set, from `first` on. */
function partitionsFrom(call: Call, first: number, count: number, set: PartitionSet | undefined): number[] {
  const partitions: number[] = [];
  for (let partition = first; partition < partitionCount(call) && partitions.length < count; partition++)
    if (set?.[partition] !== 0) partitions.push(partition);
  return partitions;
}

function dbsize(call: Call): void {
  let sum = 0;
  overPartitions(
    call,
    ownPartitionsOf(call),
    (partition, ask, done) =>
      ask(partition, sizeOf(call.database), (entries) => {
        sum += entries;
        done();
      }),
    () => call.integer(sum),
  );
}

const flushTooEarly =
  "ERR FLUSHDB and FLUSHALL through redisUrl() need feature level 11, because nodes of 0.10.0 would also remove the application's entries: finish the upgrade";

/** Whether a flush covers database 0, and must leave the library's entries in it. */
function sparesLibrary({ session, spec, database }: Call): boolean {
  return session.sparesLibrary && (spec!.name === "flushall" || database === 0);
}

function clearFor(call: Call): Operation {
  const isAll = call.spec!.name === "flushall";
  if (sparesLibrary(call))
    return clearByRule(isAll ? ClearRule.clientsOfAllDatabases : ClearRule.clientsOnly);
  return isAll ? clearAll : clearOf(call.database);
}

function flush(call: Call): void {
  const mode = wordOf(call.args[1]);
  if (call.args.length > 2 || (call.args.length === 2 && mode !== "ASYNC" && mode !== "SYNC")) {
    call.error(syntaxError);
    return;
  }
  const { session, context } = call;
  const { users, log, ring } = context;
  if (sparesLibrary(call) && !(ring !== undefined && hasLevel11(featureLevelOf(ring.map)))) {
    call.error(flushTooEarly);
    return;
  }
  const user = users === undefined ? "" : session.user!.name;
  log.info(
    { event: "flush", user, address: clientAddress(session.socket) },
    call.spec!.name === "flushall"
      ? "flush of all entries requested"
      : `flush of database ${call.database} requested`,
  );
  // Without locks, a concurrent RENAME could move a key into a partition that is already flushed.
  (session.isOnClusterPort ? flushPartitions : isolated(flushPartitions, "resumable"))(call);
}

function flushPartitions(call: Call): void {
  const clear = clearFor(call);
  const partitions = partitionsOf(call);
  let wasEmpty = true;
  const end = (): void => {
    if (!wasEmpty || partitions.length === 0) {
      call.ok();
      return;
    }
    // Redis tells tracking clients of every flush.
    executeAtomicBatch(
      call,
      [reported(clear)],
      (error) => (error === undefined ? call.ok() : call.fail(error)),
      partitions[0],
    );
  };
  overPartitions(
    call,
    partitions,
    (partition, ask, done) =>
      ask(partition, clear, (matched) => {
        wasEmpty &&= matched === 0;
        done();
      }),
    end,
  );
}

/** Scans from a random position, wrapping around, until a page has keys. */
function randomkey(call: Call): void {
  const { runtime } = call.context;
  const partitions = ownPartitionsOf(call);
  const count = partitions.length;
  const first = Math.floor(runtime.random() * count);
  const from = (i: number, cursor: number): void => {
    if (i > count || count === 0) {
      call.null();
      return;
    }
    const ended: Ended<readonly [ResultOf<"scan">]> = (error, [page]) => {
      if (error !== undefined) return call.fail(error);
      const { cursor: next, keys: found } = scanTuple.decode(succeeded(page));
      if (found.length > 0) call.bulk(found[Math.floor(runtime.random() * found.length)]!.buffer);
      else call.work(() => (next < cursorEnd ? from(i, next) : from(i + 1, 0)));
    };
    executeAtomicBatch(
      call,
      [scanOf(call.database, cursor, sampleEntries)],
      ended,
      partitions[(first + i) % count]!,
    );
  };
  from(0, Math.floor(runtime.random() * cursorEnd));
}

export const keyspaceCommands = defineCommands("generic", {
  keys: {
    summary: "Lists all keys that match a glob pattern, in one reply",
    since: "1.0.0",
    arity: 2,
    flags: "readonly",
    categories: "keyspace read slow dangerous",
    tips: "request_policy:all_shards nondeterministic_output_order",
    runsAlone: true,
    handle: keys,
  },
  scan: {
    summary: "Pages through the keys with a cursor",
    since: "2.8.0",
    arity: -2,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output request_policy:special",
    runsAlone: true,
    handle: stepwise(scan),
  },
  dbsize: {
    summary: "Counts the stored keys",
    group: "server",
    since: "1.0.0",
    arity: 1,
    flags: "readonly fast",
    categories: "keyspace read fast",
    tips: "request_policy:all_shards response_policy:agg_sum",
    runsAlone: true,
    handle: dbsize,
  },
  randomkey: {
    summary: "Picks a random key",
    since: "1.0.0",
    arity: 1,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "request_policy:all_shards nondeterministic_output",
    runsAlone: true,
    needsAllKeys: true,
    handle: randomkey,
  },
  flushdb: {
    summary: "Empties the selected database",
    group: "server",
    since: "1.0.0",
    arity: -1,
    flags: "write",
    categories: "keyspace write slow dangerous",
    tips: "request_policy:all_shards response_policy:all_succeeded",
    runsAlone: true,
    needsAllKeys: true,
    handle: flush,
  },
  flushall: {
    summary: "Empties all databases",
    group: "server",
    since: "1.0.0",
    arity: -1,
    flags: "write",
    categories: "keyspace write slow dangerous",
    tips: "request_policy:all_shards response_policy:all_succeeded",
    runsAlone: true,
    needsAllKeys: true,
    handle: flush,
  },
  swapdb: {
    summary: "Not supported, except as the no-op SWAPDB 0 0",
    group: "server",
    since: "4.0.0",
    arity: 3,
    flags: "write fast",
    categories: "keyspace write fast dangerous",
    runsAlone: true,
    needsAllKeys: true,
    handle: (call) => call.ok(),
  },
});
