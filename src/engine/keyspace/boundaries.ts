/** Positions between the members of a sorted set, used as search targets by `ranks.ts`. */
import { Span } from "../../storage/span.ts";
import { compareNames } from "./names.ts";
import type { PackedCursor } from "./packed.ts";

const other = new Span();

export interface Scored {
  readonly score: number;
  readonly name: Span;
}

/** The order of a sorted set. */
export function compareScored(a: Scored, b: Scored): number {
  return a.score - b.score || compareNames(a.name, b.name);
}

/** A monotonic predicate over ordered members: once a member is after the boundary, so are all that follow. */
export interface Boundary {
  /** All members with a lower score are before the boundary. */
  readonly score?: number;
  isAfter(member: PackedCursor): boolean;
  /**
   * True if all members with this score or a higher one are after the boundary, false if all with this score
   * or a lower one are before it, and undefined if the member's name decides.
   */
  isScoreAfter(score: number): boolean | undefined;
}

/** The boundary just before or just after the members with this score. */
export function boundaryAtScore(score: number, isInFront: boolean): Boundary {
  return new ScoreBoundary(score, isInFront, undefined);
}

/** The boundary just before this member, whether or not it exists. */
export function boundaryAt(score: number, name: Span): Boundary {
  return new ScoreBoundary(score, undefined, name);
}

class ScoreBoundary implements Boundary {
  readonly score: number;
  /** Whether the boundary precedes members with an equal score. If undefined, the name decides. */
  readonly #isInFront: boolean | undefined;
  readonly #name: Span | undefined;

  constructor(score: number, isInFront: boolean | undefined, name: Span | undefined) {
    this.score = score;
    this.#isInFront = isInFront;
    this.#name = name;
  }

  isAfter({ score, bytes, nameFrom, nameTo }: PackedCursor): boolean {
    return this.isScoreAfter(score) ?? compareNames(other.of(bytes, nameFrom, nameTo), this.#name!) >= 0;
  }

  isScoreAfter(score: number): boolean | undefined {
    return score === this.score ? this.#isInFront : score > this.score;
  }
}
