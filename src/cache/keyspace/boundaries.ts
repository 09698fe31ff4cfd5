/** Places between the members of a sorted set: what `ranks.ts` looks for. */
import { Span } from "../../storage/span.ts";
import { compareNames } from "./names.ts";
import type { Members } from "./packed.ts";

const other = new Span();

/** Where members begin for which something holds: once it does, it holds for all that follow. */
export interface Boundary {
  /** All members with a lower score are in front of it. */
  readonly score?: number;
  isBehind(member: Members): boolean;
  /** True: it holds for all with that score, and higher ones; false: for none with it, and lower ones; undefined: it depends on names. */
  isBehindScore(score: number): boolean | undefined;
}

/** In front of the members with that score, or behind them. */
export function boundaryAtScore(score: number, isInFront: boolean): Boundary {
  return new ScoreBoundary(score, isInFront, undefined);
}

/** In front of that member, whether it is there or not. */
export function boundaryAt(score: number, name: Span): Boundary {
  return new ScoreBoundary(score, undefined, name);
}

class ScoreBoundary implements Boundary {
  readonly score: number;
  /** For members with the same score; undefined: the name decides. */
  readonly #isInFront: boolean | undefined;
  readonly #name: Span | undefined;

  constructor(score: number, isInFront: boolean | undefined, name: Span | undefined) {
    this.score = score;
    this.#isInFront = isInFront;
    this.#name = name;
  }

  isBehind({ score, bytes, nameFrom, nameTo }: Members): boolean {
    return this.isBehindScore(score) ?? compareNames(other.of(bytes, nameFrom, nameTo), this.#name!) >= 0;
  }

  isBehindScore(score: number): boolean | undefined {
    return score === this.score ? this.#isInFront : score > this.score;
  }
}
