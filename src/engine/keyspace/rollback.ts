/** The two ways to apply an undo log: before its changes are replicated, and after. */
import { isLarge } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { Span, spanOf } from "../../storage/span.ts";
import { EffectKind } from "./effects.ts";
import { flagsBytes } from "./entry.ts";
import { headUnder, isReserved } from "./fragments.ts";
import type { Keyspace } from "./keyspace.ts";
import { Code, type Operation } from "./operation.ts";
import { type Image, UndoLog, UndoMemory } from "./undo-log.ts";

/** These remove the collection at a key as a whole. So does an expiry in the past, which the estimate misses. */
const replacing: ReadonlySet<Code> = new Set([
  Code.delete,
  Code.set,
  Code.setEach,
  Code.put,
  Code.rename,
  Code.copy,
  Code.restore,
  Code.swap,
  Code.storeCombined,
  Code.storeSortedRange,
  Code.combineBits,
]);
/** Allows for changed members, and for the overhead of small entries. */
const marginBytes = 8 * 1024 * 1024;

/** Estimates whether the writes would exceed the memory of the log or of an enclosing one, which would then be discarded. */
export function mayOverflow(log: UndoLog, operations: readonly Operation[]): boolean {
  const { store } = log;
  let sizeBytes = marginBytes;
  for (const { code, keys } of operations) {
    for (const key of keys) {
      if (log.has(key)) continue;
      const ref = store.access.refOf(store.hash(key), key);
      if (ref !== 0) sizeBytes += store.access.valueBytes(ref);
    }
    // Fragments take up to twice the size of their members.
    if (replacing.has(code)) for (const key of keys) sizeBytes += 2 * (headUnder(store, key)?.sizeBytes ?? 0);
  }
  return sizeBytes > Math.min(log.freeBytes, log.outer?.freeBytes ?? log.freeBytes);
}

/** A point within the current request. Rolling back to it leaves no trace, because nothing has been replicated yet. */
export class Savepoint {
  readonly #keyspace: Keyspace;
  readonly #log: UndoLog;
  readonly #changes: number;
  readonly #effects: number;

  /** Must be ended with {@link release} or {@link rollBack}, innermost first. */
  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
    this.#log = new UndoLog(keyspace.store, new UndoMemory(), keyspace.undo);
    this.#log.reversals = [];
    this.#changes = keyspace.changes;
    this.#effects = keyspace.effects.length;
    keyspace.undo = this.#log;
  }

  /** Keeps the changes. */
  release(): void {
    this.#keyspace.undo = this.#log.outer;
  }

  /** False if the changes can't be undone; then they all stay. */
  rollBack(): boolean {
    this.release();
    if (!this.#log.isComplete) return false;
    const keyspace = this.#keyspace;
    keyspace.fieldIndexes.clear();
    for (const image of this.#log.images) restore(keyspace, image, image.version);
    for (const { key, place, added, bytes, expiresAtMs, version } of this.#log.reversals!.reverse()) {
      keyspace.store.patch(key.buffer, place, added, bytes, version);
      keyspace.store.touch(key.buffer, expiresAtMs, Number.NEGATIVE_INFINITY, version);
    }
    keyspace.changes = this.#changes;
    keyspace.effects.length = this.#effects;
    return true;
  }
}

export const Compensated = { impossible: 0, whole: 1, partly: 2 } as const;
export type Compensated = (typeof Compensated)[keyof typeof Compensated];

const pagesLeft = new WeakMap<UndoLog, Iterator<readonly Image[], readonly Image[]>>();

/** Undoes replicated changes with a new write. A log of more than `pageKeys` entries takes several calls. */
export function compensate(
  keyspace: Keyspace,
  log: UndoLog,
  pageKeys = Number.POSITIVE_INFINITY,
): Compensated {
  if (!log.isComplete) return Compensated.impossible;
  keyspace.fieldIndexes.clear();
  const pages = pagesLeft.get(log) ?? pagesOf(keyspace.store, log, pageKeys);
  const { done, value: images } = pages.next();
  if (done) pagesLeft.delete(log);
  else pagesLeft.set(log, pages);
  for (const image of images) {
    const { key, expiresAtMs } = image;
    const flagged = image.isInvalidated ? undefined : image.flagged;
    restore(keyspace, { ...image, flagged }, keyspace.version);
    if (flagged === undefined) keyspace.changed(EffectKind.delete, key, new Span(), 0);
    else keyspace.changed(EffectKind.setFlagged, key, spanOf(flagged), expiresAtMs);
  }
  return done ? Compensated.whole : Compensated.partly;
}

/**
 * A failure may interrupt the rollback after any page. Large collections are therefore restored in one page,
 * because a head must match its fragments. Deleted keys are restored first and created keys removed last, so
 * that a renamed value is never missing from both keys.
 */
function* pagesOf(
  store: PartitionStore,
  log: UndoLog,
  pageKeys: number,
): Generator<readonly Image[], readonly Image[]> {
  if (log.size <= pageKeys) return [...log.images];
  const large: Image[] = [];
  const overwritten: Image[] = [];
  const created: Image[] = [];
  let deleted: Image[] = [];
  let count = 0;
  for (const image of log.images) {
    const { key, flagged } = image;
    const ref = store.access.refOf(store.hash(key), key);
    const isLargeNow = ref !== 0 && isLarge(store.access.flagsOf(ref));
    const wasLarge = flagged !== undefined && isLarge(flagged.readUInt32BE(0));
    if (isReserved(key) || isLargeNow || wasLarge) large.push(image);
    else if (flagged === undefined) created.push(image);
    else (ref === 0 ? deleted : overwritten).push(image);
    if (++count % pageKeys > 0) continue;
    yield deleted;
    deleted = [];
  }
  yield deleted.concat(large);
  const rest = overwritten.concat(created);
  let from = 0;
  for (; from + pageKeys < rest.length; from += pageKeys) yield rest.slice(from, from + pageKeys);
  return rest.slice(from);
}

/** Leaves a collection's fragments alone: those that changed have images of their own. */
function restore({ store }: Keyspace, { key, flagged, expiresAtMs }: Image, version: number): void {
  if (flagged === undefined) store.drop(key);
  else store.set(key.buffer, flagged.subarray(flagsBytes), expiresAtMs, version, flagged.readUInt32BE(0));
}
