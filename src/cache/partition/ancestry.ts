/**
 * Where a partition's data comes from. Within a lineage no acknowledged write is ever lost, through any number of
 * promotions and handovers. A new lineage begins when the partition starts empty, or resumes from a disk, which may lack writes.
 */
import { comparePositions, type Position } from "../../ring/partition-map/position.ts";
import { encodeSeed, type HashSeed } from "../../storage/hash.ts";

/** A copy from further back can't be shown to be superseded, and goes to the attic. */
const ancestorsMax = 32;

export interface CopyPosition extends Position {
  readonly lineage: string;
}

/** The copy from which the partition resumed. */
export interface Ancestor extends CopyPosition {
  /** Up to this write, all copies of that lineage are the same. */
  readonly settled: number;
}

export interface Ancestry {
  /** 16 hex digits. */
  readonly lineage: string;
  /** Newest first; empty if the lineage began empty. */
  readonly ancestors: readonly Ancestor[];
}

/** A partition that began on a node without a disk has no history. Its hash seed is as unique, and shared by all its copies. */
export function ancestryOfSeed(seed: HashSeed): Ancestry {
  return { lineage: encodeSeed(seed).toString("hex"), ancestors: [] };
}

/** The ancestors of a lineage that resumes from `parent`, a copy with that ancestry. */
export function ancestorsAfter({ ancestors }: Ancestry, parent: Ancestor): Ancestor[] {
  return [parent, ...ancestors].slice(0, ancestorsMax);
}

/** Whether a partition with that ancestry descends from the copy, so that deleting the copy loses no acknowledged write. */
export function supersedes({ lineage, ancestors }: Ancestry, copy: CopyPosition): boolean {
  if (copy.lineage === lineage) return true;
  const ancestor = ancestors.find((one) => one.lineage === copy.lineage);
  return ancestor !== undefined && comparePositions(copy, ancestor) <= 0;
}

/** The last write up to which the copy equals a partition with that ancestry; undefined if that is unknown. */
export function commonWrite(
  { lineage, ancestors }: Ancestry,
  copy: Pick<Ancestor, "lineage" | "settled">,
): number | undefined {
  if (copy.lineage === lineage) return copy.settled;
  const [parent] = ancestors;
  return copy.lineage === parent?.lineage ? Math.min(copy.settled, parent.settled) : undefined;
}
