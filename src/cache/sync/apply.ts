/** What becomes of a copy when a write reaches it: from its owner, or from the disk. */
import { mutants } from "../../base/mutants.ts";
import { Span } from "../../storage/span.ts";
import { decodeEffects, type Effect, EffectKind, patchOf } from "../keyspace/effects.ts";
import { flagsBytes } from "../keyspace/entry.ts";
import { nameOf } from "../keyspace/key-name.ts";
import type { Partition } from "../partition/partition.ts";
import type { WriteAnswer } from "../protocol/wire.ts";
import { runKind, type Write } from "../protocol/write-wire.ts";
import type { Replica } from "./replica.ts";

/**
 * Gives the copy a write, whole, and its receipt. Returns what the write was answered; undefined, with nothing changed, if the copy can't take it: see
 * {@link isApplicable}.
 */
export function applyWrite(copy: Replica, write: Write, isWhole: boolean): WriteAnswer | undefined {
  let answer: WriteAnswer = true;
  if (write.kind !== runKind) {
    if (!isApplicable(copy, write, isWhole)) return undefined;
    copy.lsn = write.lsn;
    copy.written(write.key, write.lsn, write.settled, write.isVisible);
    applyEffect(copy, write, write.lsn);
  } else {
    const run = decodeEffects(write.value.buffer);
    if (!run.effects.every((effect) => isApplicable(copy, effect, isWhole))) return undefined;
    copy.lsn = write.lsn;
    for (const { key } of run.effects) copy.written(key, write.lsn, write.settled, write.isVisible);
    applyEffects(copy, run.effects, write.lsn);
    if (run.answer.length > 0) answer = Buffer.from(run.answer);
  }
  if (write.receipt !== undefined) {
    const { origin, sequence, oldest } = write.receipt;
    copy.receipts.record(origin, sequence, oldest, answer);
  }
  return answer;
}

/**
 * Whether the copy can take the effect: this release knows what it is, and a {@link EffectKind.patch patch} has something to change. While the copy
 * isn't whole the entry may still be missing: it comes later, patched already.
 */
export function isApplicable({ store }: Partition, { kind, key }: Effect, isWhole: boolean): boolean {
  if (kind === EffectKind.patch) return !isWhole || store.access.refOf(store.hash(key), key) !== 0;
  return kind === EffectKind.set || plainKinds.has(kind);
}

const replaces: ReadonlySet<number> = new Set([EffectKind.set, EffectKind.setFlagged, EffectKind.delete]);
const plainKinds: ReadonlySet<number> = new Set([
  EffectKind.set,
  EffectKind.delete,
  EffectKind.touch,
  EffectKind.setFlagged,
  EffectKind.patchMore,
  EffectKind.invalidate,
]);

/** Does to the copy what write `lsn` has done to its owner's entries. The same again changes nothing. */
export function applyEffects(copy: Partition, effects: readonly Effect[], lsn: number): void {
  const ahead = effects.length > 1 ? new Set<string>() : undefined;
  for (const effect of effects) {
    applyEffect(copy, effect, lsn, ahead);
  }
}

/**
 * While a copy is made or read from a disk, it has some entries as they were after this write, or after a later one. What builds on an entry must
 * not be done to those again. `ahead`: the names of those that the present write has met; undefined: it has one effect.
 */
function applyEffect(
  { store, history }: Partition,
  { kind, key, value, expiresAtMs }: Effect,
  lsn: number,
  ahead?: Set<string>,
): void {
  const { access } = store;
  // From here on the copy has the entry as this write has left it.
  if (ahead !== undefined && ahead.size > 0 && replaces.has(kind)) ahead.delete(nameOf(key));
  switch (mutants.unknownIsDelete && kind === EffectKind.patch ? EffectKind.delete : kind) {
    case EffectKind.set:
      access.set(store.hash(key), key, value, expiresAtMs, lsn);
      break;
    case EffectKind.setFlagged: {
      const stored = new Span().of(value.bytes, value.from + flagsBytes, value.to);
      access.set(store.hash(key), key, stored, expiresAtMs, lsn, value.buffer.readUInt32BE(0));
      break;
    }
    case EffectKind.invalidate:
      store.invalidations.apply(value.buffer);
      break;
    case EffectKind.touch: {
      const ref = access.refOf(store.hash(key), key);
      if (ref === 0) break;
      if (access.version(ref) >= lsn && value.length === 0) ahead?.add(nameOf(key));
      // The same expiry again changes nothing.
      if (access.version(ref) > lsn) break;
      store.touch(key.buffer, expiresAtMs, Number.NEGATIVE_INFINITY, lsn);
      break;
    }
    case EffectKind.patch:
    case EffectKind.patchMore: {
      const ref = access.refOf(store.hash(key), key);
      if (ref === 0) break;
      if (kind === EffectKind.patch && access.version(ref) >= lsn) {
        ahead?.add(nameOf(key));
        break;
      }
      if (ahead !== undefined && ahead.size > 0 && ahead.has(nameOf(key))) break;
      const { place, removed, bytes } = patchOf(value);
      store.patch(key.buffer, place, removed, bytes, lsn);
      break;
    }
    default:
      // The deletion of what isn't there is none the less done.
      store.delete(key.buffer, 0);
      history?.removals.add(lsn, key.buffer);
  }
}
