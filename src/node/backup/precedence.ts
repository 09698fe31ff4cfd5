/**
 * Decides whether a key in an attic copy or in the live partition is newer. Clocks can't tell: a live key that was
 * written later may hold an older backup's value, or a counter that restarted from zero. Only ancestry can.
 */
import { knownUpTo, type Origin } from "./origin.ts";
import { type AtticCopy, isSameCopy, Progress, type RestoreLog } from "./restore-log.ts";

export type Winner = "attic" | "live" | "unknown";

export interface PrecedenceOptions {
  /** Undefined for a file of 0.3.0 or older, which doesn't record it. */
  readonly replica: AtticCopy | undefined;
  readonly live: Origin;
  readonly log: RestoreLog;
  /** Conflicts that an earlier restore of the same data resolved are decided again. */
  readonly reopens: boolean;
}

export class Precedence {
  readonly #copy: AtticCopy | undefined;
  readonly #log: RestoreLog;
  /** The copy's writes up to this LSN are in the live partition's past, or in that of a restored copy. */
  readonly #supersededLsn: number;
  /**
   * For keys that are live, an earlier restore has resolved the conflicts with the copy's writes up to this
   * LSN. A repeated restore brings back only keys that have gone missing.
   */
  readonly #resolvedLsn: number;
  /**
   * Like `#supersededLsn`, for keys that are not live: a newer copy with undecided conflicts still shows
   * which keys were deleted.
   */
  readonly #deletedLsn: number;
  /** The live partition's writes up to this LSN are in the copy's past. */
  readonly #sharedLsn: number;

  constructor({ replica, live, log, reopens }: PrecedenceOptions) {
    this.#copy = replica;
    this.#log = log;
    this.#supersededLsn = this.#resolvedLsn = this.#deletedLsn = this.#sharedLsn = -1;
    if (replica === undefined) return;
    this.#sharedLsn = knownUpTo(live, replica.origin) ?? -1;
    this.#supersededLsn = knownUpTo(replica.origin, live) ?? -1;
    const completed = log.copiesAt(Progress.complete);
    const isRepeated = completed.some((restored) => isSameCopy(restored, replica));
    if (isRepeated && !reopens) this.#resolvedLsn = replica.origin.lsn;
    for (const restored of completed) {
      if ((reopens || isRepeated) && contains(replica, restored)) continue;
      this.#supersededLsn = Math.max(this.#supersededLsn, knownTo(restored, replica));
    }
    for (const restored of log.copiesAt(Progress.conflicting)) {
      if (!contains(replica, restored))
        this.#deletedLsn = Math.max(this.#deletedLsn, knownTo(restored, replica));
    }
  }

  /** The copy has no write that the cluster hasn't seen. */
  get isSuperseded(): boolean {
    return this.#copy !== undefined && this.#supersededLsn >= this.#copy.origin.lsn;
  }

  /** Decides for a key that exists in the attic copy. `liveVersion` is 0 if the live partition lacks the key. */
  winner(version: number, liveVersion: number): Winner {
    if (version <= this.#supersededLsn) return "live";
    if (liveVersion === 0) return version <= this.#deletedLsn ? "live" : "attic";
    const source = this.#log.sourceOf(liveVersion);
    if (source !== undefined && this.#copy !== undefined) return winnerOver(source, this.#copy, version);
    if (liveVersion <= this.#sharedLsn) return "attic";
    return version <= this.#resolvedLsn ? "live" : "unknown";
  }

  /** Whether a live key that the copy lacks was deleted in the copy's past. */
  wasDeleted(liveVersion: number): boolean {
    const copy = this.#copy;
    if (copy === undefined || copy.isPartial || this.isSuperseded) return false;
    const source = this.#log.sourceOf(liveVersion);
    if (source === undefined) return liveVersion <= this.#sharedLsn;
    return contains(copy, source) && !isSameCopy(copy, source);
  }
}

/** The live key was restored from `source`. */
function winnerOver(source: AtticCopy, copy: AtticCopy, version: number): Winner {
  if (isSameCopy(source, copy) || version <= knownTo(source, copy)) return "live";
  const sharedLsn = knownUpTo(copy.origin, source.origin);
  if (sharedLsn === undefined || !contains(copy, source)) return "unknown";
  return version > sharedLsn || !copy.isPartial ? "attic" : "unknown";
}

/** The LSN up to which `other` has the outcome of every write of `copy`. */
function knownTo(other: AtticCopy, copy: AtticCopy): number {
  return other.isPartial ? -1 : (knownUpTo(copy.origin, other.origin) ?? -1);
}

/** Whether all writes of `other` are in the past of `copy`. */
function contains(copy: AtticCopy, other: AtticCopy): boolean {
  return (knownUpTo(other.origin, copy.origin) ?? -1) >= other.origin.lsn;
}
