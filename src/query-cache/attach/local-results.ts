/** The results of an attached driver, which stay in its process, and the test of whether one is still current. */
import type { Runtime } from "../../base/runtime.ts";
import {
  type Dependencies,
  filterHashesOf,
  type Mention,
  witnessHashesOf,
} from "../analysis/dependencies.ts";
import type { Parameter } from "../analysis/operands.ts";
import { uncomparedColumns } from "../changed-columns.ts";
import type { Tags } from "../tags.ts";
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
  /** The database's time for a fast one of its recent loads. */
  readonly loadMs: number;
  /** Absent until the second call, because many statements never repeat. */
  readonly analysis: Analysis | undefined;
  /** The count of all hits when a hit last moved it in the store. */
  movedAt: number;
}

interface Analysis extends Pick<Dependencies, "mentions" | "tableNames"> {
  /** The fingerprint of the catalog under which the statement was analyzed. */
  readonly fingerprint: string;
  /** For each mention, the tags of each of its filters. */
  readonly filters: readonly (readonly (readonly string[])[])[];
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
  #hits = 0;

  constructor(sizeBytesMax: number, runtime: Runtime) {
    this.store = new ResultStore(sizeBytesMax);
    this.#runtime = runtime;
  }

  /** Returns why the result can't be kept, if so. */
  add(key: string, recording: Recording, loadedAt: number, loadMs: number): string | undefined {
    const { sizeBytes } = recording;
    if (recording.isTooLong) return `its result is longer than ${resultLengthMax} characters`;
    if (sizeBytes > this.store.valueBytesMax) return "its result needs more than a fifth of maxMemory";
    const expiresAtMs = this.#runtime.monotonicMs() + lifeMs.min + lifeMs.jitter * this.#runtime.random();
    this.store.set(
      key,
      { recording, sizeBytes, expiresAtMs, loadedAt, loadMs, analysis: undefined, movedAt: -Infinity },
      false,
    );
    return undefined;
  }

  /** The result, if there is one that hasn't expired. */
  get(key: string): Result | undefined {
    const result = this.store.get(key);
    return result !== undefined && this.#runtime.monotonicMs() < result.expiresAtMs ? result : undefined;
  }

  /** Replaces the result with one that has its dependencies under this catalog. */
  analyze(
    key: string,
    result: Result,
    { tags, reading }: AttachedState,
    { mentions, tableNames }: Dependencies,
    parameters: readonly Parameter[],
  ): Result {
    const filters = mentions.map((mention) => {
      const known = filterHashesOf(mention, parameters);
      return (known.length > 0 ? known : [undefined]).map((hashes) => tags.ofRead(mention.table, hashes));
    });
    const analysis = {
      fingerprint: reading.fingerprint,
      mentions,
      tableNames,
      filters,
      checkedAt: result.loadedAt,
    };
    const sizeBytes = result.recording.sizeBytes + tagBytes * (filters.length + filters.flat(2).length);
    const analyzed = { ...result, analysis, sizeBytes };
    this.store.set(key, analyzed, false);
    return analyzed;
  }

  /** Whether none of the changes that the process has read outdates an analyzed result. */
  isCurrent(result: Result, tags: Tags): boolean {
    const { analysis } = result;
    const { clock } = this;
    if (analysis === undefined) return false;
    const isCurrent =
      analysis.checkedAt === clock.now ||
      (clock.isUnchanged([tags.everything, tags.definitions], analysis.checkedAt) &&
        analysis.mentions.every((mention, i) => this.#isUnaffected(result, i, mention, tags)));
    if (isCurrent) analysis.checkedAt = clock.now;
    return isCurrent;
  }

  /** Why an analyzed result isn't current, and the mention of the table that has changed. */
  causeOf(result: Result, tags: Tags): { reason: string; mention?: Mention } {
    const { mentions, checkedAt } = result.analysis!;
    const i = mentions.findIndex((mention, i) => !this.#isUnaffected(result, i, mention, tags));
    if (i === -1 || !this.clock.isUnchanged([tags.everything, tags.definitions], checkedAt))
      return { reason: "invalidated with all results" };
    const mention = mentions[i]!;
    const affects = (control: readonly string[], output: readonly string[]): boolean =>
      !this.#isUnaffected(result, i, { ...mention, control, output }, tags);
    if (affects([], []))
      return { reason: `invalidated by an insert, delete or bulk change in ${mention.table}`, mention };
    const column =
      mention.control.find((name) => name !== uncomparedColumns && affects([name], [])) ??
      mention.output.find((name) => name !== uncomparedColumns && affects([], [name]));
    return { reason: `invalidated by an update of ${mention.table}${column ? `.${column}` : ""}`, mention };
  }

  recordHit(key: string, result: Result): void {
    const { size } = this.store;
    // A result that is still among the most recently used needn't move.
    if (++this.#hits - result.movedAt < size / 4) return;
    result.movedAt = this.#hits;
    this.store.set(key, result, true);
  }

  clear(): void {
    this.clock.reset();
    this.store.clear();
  }

  #isUnaffected({ analysis, recording }: Result, i: number, mention: Mention, tags: Tags): boolean {
    const { table, control, output, witnesses } = mention;
    const { filters, checkedAt } = analysis!;
    const areFilteredOut = (columns: readonly string[]): boolean =>
      filters[i]!.some((filter) => this.clock.isUnchanged(filter, checkedAt, columns));
    const areNotShown = (): boolean =>
      witnesses.some(({ column, field }) => {
        const hashes = witnessHashesOf(column, recording.valuesOf(field));
        return this.clock.isUnchanged(tags.ofRead(table, hashes), checkedAt, output);
      });
    return areFilteredOut(control) && (areFilteredOut(output) || areNotShown());
  }
}
