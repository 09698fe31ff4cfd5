/** Applies writes to a replica, whether they come from its owner or from the journal. */
import { uint32At } from "../../base/big-endian.ts";
import { invariant } from "../../base/invariant.ts";
import { decodeEffects, type Effect, EffectKind, patchOf } from "../../engine/keyspace/effects.ts";
import { flagsBytes } from "../../engine/keyspace/entry.ts";
import { nameOf } from "../../engine/keyspace/key-name.ts";
import { Span } from "../../storage/span.ts";
import type { Partition } from "../partition/partition.ts";
import type { WriteAnswer } from "../protocol/wire.ts";
import { atomicBatchKind, type Write } from "../protocol/write-wire.ts";
import type { Replica } from "./replica.ts";

/**
 * Applies a write atomically, with its deduplication record, and returns the write's result. Returns
 * undefined and changes nothing if the replica can't apply it: see {@link isApplicable}.
 */
export function applyWrite(replica: Replica, write: Write, isWhole: boolean): WriteAnswer | undefined {
  invariant(write.lsn > replica.lsn, "a replica applied a write twice");
  let answer: WriteAnswer = true;
  if (write.kind !== atomicBatchKind) {
    if (!isApplicable(replica, write, isWhole)) return undefined;
    replica.lsn = write.lsn;
    replica.written(write.key, write.lsn, write.committedLsn, write.isVisible);
    applyEffect(replica, write, write.lsn);
  } else {
    const batch = decodeEffects(write.value.buffer);
    if (!batch.effects.every((effect) => isApplicable(replica, effect, isWhole))) return undefined;
    replica.lsn = write.lsn;
    for (const { key } of batch.effects) replica.written(key, write.lsn, write.committedLsn, write.isVisible);
    applyEffects(replica, batch.effects, write.lsn);
    if (batch.answer.length > 0) answer = Buffer.from(batch.answer);
  }
  if (write.dedupRecord !== undefined) {
    const { origin, sequence, oldest } = write.dedupRecord;
    replica.dedupRecords.record(origin, sequence, oldest, answer);
  }
  return answer;
}

/**
 * Whether the replica can apply the effect: this release must know its kind, and a
 * {@link EffectKind.patch patch} needs an existing entry. An incomplete replica may still lack the entry,
 * which then arrives later, already patched.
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

/** Applies the effects of write `lsn` to the replica. Idempotent. */
export function applyEffects(replica: Partition, effects: readonly Effect[], lsn: number): void {
  const ahead = effects.length > 1 ? new Set<string>() : undefined;
  for (const effect of effects) {
    applyEffect(replica, effect, lsn, ahead);
  }
}

/**
 * During a sync or a load from disk, some entries already reflect this write or a later one. Effects that
 * modify an existing value must not be applied to them again. `ahead` collects the keys of such entries
 * within the current write, and is undefined if the write has only one effect.
 */
function applyEffect(
  { store, history, reads }: Partition & Partial<Pick<Replica, "reads">>,
  { kind, key, value, expiresAtMs }: Effect,
  lsn: number,
  ahead?: Set<string>,
): void {
  const { access } = store;
  // This effect replaces the entry, so the write's later effects must be applied to it.
  if (ahead !== undefined && ahead.size > 0 && replaces.has(kind)) ahead.delete(nameOf(key));
  switch (kind) {
    case EffectKind.set:
      access.set(store.hash(key), key, value, expiresAtMs, lsn);
      break;
    case EffectKind.setFlagged: {
      const stored = new Span().of(value.bytes, value.from + flagsBytes, value.to);
      access.set(store.hash(key), key, stored, expiresAtMs, lsn, uint32At(value.bytes, value.from));
      break;
    }
    case EffectKind.invalidate:
      store.invalidations.apply(value.buffer);
      reads?.invalidated(value.buffer);
      break;
    case EffectKind.touch: {
      const ref = access.refOf(store.hash(key), key);
      if (ref === 0) break;
      if (access.version(ref) >= lsn && value.length === 0) ahead?.add(nameOf(key));
      // Setting the same expiry twice is harmless, so only a newer version is skipped.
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
      // Log the removal even if the key doesn't exist here.
      store.delete(key.buffer, 0);
      history?.removals.add(lsn, key.buffer);
  }
}
