/**
 * Joins the changes of a partition's successive owners for a lossless watcher. Nothing is missing if the new owner was
 * activated at the LSN at which the previous one was sealed. Their feeds are independent, so the new owner's has to wait
 * for that seal. Feeds never wait for each other in a cycle, because a seal is reported before the activation that follows.
 */
import { type Change, ChangeKind } from "./change.ts";

interface Position {
  ownershipEpoch: number;
  /** The feed that reported it. */
  source: object;
  /** Undefined unless the seal is the last thing that the owner has reported. */
  sealedLsn: number | undefined;
}

/** `outdated`: a later owner has reported already. `gap`: earlier changes are missing. `early`: they may still arrive. */
export type Verdict = "next" | "outdated" | "gap" | "early";

export class Continuity {
  /** By partition. */
  readonly #positions = new Map<number, Position>();
  readonly #ended = new WeakSet<object>();

  judge({ kind, partition, since: ownershipEpoch, lsn }: Change): Verdict {
    const known = this.#positions.get(partition);
    if (ownershipEpoch < (known?.ownershipEpoch ?? 0)) return "outdated";
    if (kind === ChangeKind.gap) return "gap";
    // The partition was between two owners when the watch began.
    if (known === undefined) return kind === ChangeKind.serving ? "gap" : "next";
    if (ownershipEpoch === known.ownershipEpoch) return "next";
    if (lsn === undefined) return kind === ChangeKind.activated ? "gap" : "next";
    if (lsn === known.sealedLsn) return "next";
    return this.#ended.has(known.source) && known.sealedLsn === undefined ? "gap" : "early";
  }

  advance(source: object, { kind, partition, since: ownershipEpoch, lsn }: Change): void {
    this.#positions.set(partition, {
      ownershipEpoch,
      source,
      sealedLsn: kind === ChangeKind.sealed ? lsn : undefined,
    });
  }

  /** The feed will report nothing more. Returns whether all its partitions were sealed. */
  end(source: object): boolean {
    this.#ended.add(source);
    return [...this.#positions.values()].every((one) => one.source !== source || one.sealedLsn !== undefined);
  }

  clear(): void {
    this.#positions.clear();
  }
}
