/** Replays the journal past damage, for the attic. The result is never served, because it may lack any write. */

import { counted } from "../../base/counted.ts";
import { decodeEffects, type Effect, EffectKind } from "../../engine/keyspace/effects.ts";
import { isReserved } from "../../engine/keyspace/fragments.ts";
import { nameOf } from "../../engine/keyspace/key-name.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { isLarge } from "../../storage/extension.ts";
import { atomicBatchKind, type Write } from "../protocol/write-wire.ts";
import { applyEffects, applyWrite, isApplicable } from "../replication/apply.ts";
import type { Replica } from "../replication/replica.ts";

export class Salvage {
  readonly replica: Replica;
  /**
   * Counts of the writes after the damage: those applied, and those that depend on a value that a lost write
   * may have changed.
   */
  applied = 0;
  unusable = 0;
  /** The first LSN after the latest gap; undefined while no write is missing. */
  #resumedAt: number | undefined;
  /** Keys that have missed a change. */
  readonly #outdated = new Set<string>();

  /** `hasBase` means that the replica holds the partition's state at its LSN, instead of starting empty. */
  constructor(replica: Replica, hasBase: boolean) {
    this.replica = replica;
    if (!hasBase) this.#resumedAt = 0;
  }

  add(write: Write): void {
    const { replica } = this;
    if (write.lsn <= replica.lsn) return;
    const all = write.kind === atomicBatchKind ? decodeEffects(write.value.buffer).effects : [write];
    const effects = all.filter(({ key }) => !isReserved(key));
    const isNext = write.lsn === replica.lsn + 1;
    if (isNext && this.#resumedAt === undefined && applyWrite(replica, write, true) !== undefined)
      this.applied++;
    else {
      if (!isNext || this.#resumedAt === undefined) this.#resumedAt = write.lsn;
      this.#applyUsable(effects, write.lsn);
    }
    // A missing key proves nothing in a partial replica, so a deletion is kept as an expired entry.
    for (const { key, kind } of effects) {
      const isDeleted =
        kind === EffectKind.delete && replica.store.access.refOf(replica.store.hash(key), key) === 0;
      if (isDeleted) replica.store.set(key.buffer, noBytes, 1, write.lsn);
    }
  }

  /** Without fragments: a large collection is consistent only if no write is missing, so it keeps its earlier state. */
  #applyUsable(effects: readonly Effect[], lsn: number): void {
    const { replica } = this;
    replica.lsn = lsn;
    let isWhole = true;
    for (const effect of effects) {
      if (this.#isUsable(effect)) {
        applyEffects(replica, [effect], lsn);
        this.#outdated.delete(nameOf(effect.key));
      } else {
        this.#outdated.add(nameOf(effect.key));
        isWhole = false;
      }
    }
    if (isWhole) this.applied++;
    else this.unusable++;
  }

  #isUsable(effect: Effect): boolean {
    const { kind, key, value } = effect;
    if (!isApplicable(this.replica, effect, true)) return false;
    if (kind === EffectKind.setFlagged) {
      return !isLarge(value.buffer.readUInt32BE(0));
    }
    if (kind !== EffectKind.patch && kind !== EffectKind.patchMore && kind !== EffectKind.touch) return true;
    // These keep the old value, so it must have been written after the gap.
    const { store } = this.replica;
    const ref = store.access.refOf(store.hash(key), key);
    return ref !== 0 && store.access.version(ref) >= this.#resumedAt! && !this.#outdated.has(nameOf(key));
  }
}

export function describeSalvage(all: ReadonlyMap<number, Salvage>): string {
  let [applied, unusable] = [0, 0];
  for (const one of all.values()) {
    applied += one.applied;
    unusable += one.unusable;
  }
  const lost =
    unusable === 0
      ? ""
      : `, and ${counted(unusable, "more is lost because it builds", "more are lost because they build")} on missing ones`;
  return `the writes in a damaged part of the data folder are lost; ${counted(applied, "write after the damage was", "writes after the damage were")} recovered${lost}`;
}
