/** The results of an attached driver, which stay in its process, and the test of whether one is still current. */
import type { Runtime } from "../../base/runtime.ts";
import type { Read } from "../reads.ts";
import type { AttachedState } from "./attached-follower.ts";
import { Clock } from "./clock.ts";
import { type Recording, resultLengthMax } from "./recorded-result.ts";
import { ResultStore } from "./result-store.ts";

export interface Result {
  readonly recording: Recording;
  readonly sizeBytes: number;
  readonly expiresAtMs: number;
  /** The clock's count from before the statement was sent. */
  readonly loadedAt: number;
  /** Absent until the second call, because many statements never repeat. */
  readonly analysis: Analysis | undefined;
}

interface Analysis {
  /** The fingerprint of the catalog under which `tags` were derived. */
  readonly fingerprint: string;
  readonly tags: readonly string[];
  /** The latest count at which the result was current. */
  checkedAt: number;
}

/** Expiry only limits the harm of a change that leaves no trace. */
const lifeMs = { min: 54 * 60_000, jitter: 6 * 60_000 };
const tagBytes = 100;

export class LocalResults {
  readonly clock: Clock = new Clock();
  readonly store: ResultStore<Result>;
  readonly #runtime: Runtime;

  constructor(sizeBytesMax: number, runtime: Runtime) {
    this.store = new ResultStore(sizeBytesMax);
    this.#runtime = runtime;
  }

  /** Returns why the result can't be kept, if so. */
  add(key: string, recording: Recording, loadedAt: number): string | undefined {
    const { sizeBytes } = recording;
    if (recording.isTooLong) return `its result is longer than ${resultLengthMax} characters`;
    if (sizeBytes > this.store.valueBytesMax) return "its result needs more than a fifth of maxMemory";
    const expiresAtMs = this.#runtime.monotonicMs() + lifeMs.min + lifeMs.jitter * this.#runtime.random();
    this.store.set(key, { recording, sizeBytes, expiresAtMs, loadedAt, analysis: undefined }, false);
    return undefined;
  }

  /** The result, if there is one that hasn't expired. */
  get(key: string): Result | undefined {
    const result = this.store.get(key);
    return result !== undefined && this.#runtime.monotonicMs() < result.expiresAtMs ? result : undefined;
  }

  /** Replaces the result with one that has the tags of its `reads` under this catalog. */
  analyze(
    key: string,
    result: Result,
    { coverage, tags, reading }: AttachedState,
    reads: readonly Read[],
  ): Result {
    const all = [tags.statements, ...coverage.tagsOf(reads, tags, 1)];
    const analysis = { fingerprint: reading.fingerprint, tags: all, checkedAt: result.loadedAt };
    const analyzed = { ...result, analysis, sizeBytes: result.recording.sizeBytes + tagBytes * all.length };
    this.store.set(key, analyzed, false);
    return analyzed;
  }

  /** Whether none of the changes that the process has read outdates an analyzed result. */
  isCurrent({ analysis }: Result): boolean {
    if (analysis === undefined || !this.clock.isUnchanged(analysis.tags, analysis.checkedAt)) return false;
    analysis.checkedAt = this.clock.now;
    return true;
  }

  recordHit(key: string, result: Result): void {
    this.store.set(key, result, true);
  }

  clear(): void {
    this.clock.reset();
    this.store.clear();
  }
}
