import type { StatementStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { Refusal } from "../refusals.ts";
import { FastTime } from "./fast-time.ts";
import { rounded } from "./savings.ts";

/** After this many calls without a hit, a shape stores only one result in `sampledCalls`, until its next hit. */
const callsWithoutHitMax = 256;
const sampledCalls = 16;
const missReasonsMax = 12;

export class ShapeStats {
  calls = 0;
  /** The tables of the latest analysis: as `status` shows them, and only their names. */
  tables: readonly string[] = [];
  tableNames: readonly string[] = [];
  /** Why the latest call couldn't use the cache: as it was first refused, and as the status explains that. */
  refusal: Refusal | undefined;
  #reason: string | undefined;
  readonly time: FastTime = new FastTime();
  readonly #statement: string;
  readonly #misses = new Map<string, number>();
  #callsWithoutHit = 0;
  #hits = 0;
  #savedMs = 0;

  constructor(statement: string) {
    this.#statement = statement;
  }

  /** What a hit on this result saves. Its values may make it far slower than the shape's fastest call, which includes the round trip. */
  timeOf(result: { readonly loadMs: number } | undefined): number {
    return Math.max(this.time.ms, result?.loadMs ?? 0);
  }

  /** Whether a miss should store its result. Call it once per cacheable call. */
  wantsResult(): boolean {
    // Multiplying by the golden ratio spreads the samples, so that they don't always fall on the same calls of a cycle.
    return (
      ++this.#callsWithoutHit <= callsWithoutHitMax ||
      Math.imul(this.#callsWithoutHit, 0x9e3779b1) >>> 0 < 2 ** 32 / sampledCalls
    );
  }

  recordHit(savedMs: number): void {
    this.#hits++;
    this.#callsWithoutHit = 0;
    this.refusal = undefined;
    this.#savedMs += Math.max(0, savedMs);
  }

  /** Counts a call that goes to the database: because of a `refusal`, or else because it has no current result. */
  recordMiss(why: string, refusal?: Refusal): void {
    const misses = this.#misses;
    const key = misses.has(why) || misses.size < missReasonsMax ? why : "other reasons";
    misses.set(key, (misses.get(key) ?? 0) + 1);
    this.refusal = refusal;
    this.#reason = why;
  }

  status(): StatementStatus {
    return {
      statement: this.#statement,
      calls: this.calls,
      hits: this.#hits,
      hit_rate: this.#hits / this.calls,
      saved_ms: rounded(this.#savedMs),
      tables: this.tables,
      ...(this.refusal !== undefined && { reason: this.#reason! }),
      misses: Object.fromEntries([...this.#misses].sort(([, a], [, b]) => b - a)),
    };
  }
}
