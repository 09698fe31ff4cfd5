/** The requests of a restore, with retries. */
import type { Runtime } from "../../base/runtime.ts";
import type { Imported } from "../../node/backup/import.ts";
import { encodeMerge, type MergeReply, type MergeRequest } from "../../node/backup/merge-wire.ts";
import type { RestoreUnit } from "../../node/backup/restore-units.ts";
import { SplitCollection } from "../../node/backup/split-collection.ts";
import { imageWith } from "../../storage/image.ts";
import { CommandError } from "../args/command-error.ts";
import { printable } from "../terminal/printable.ts";
import type { RetryPolicy } from "./retry-policy.ts";

/** A staging key can be lost to eviction, expiry or a failover. */
const stagingAttemptsMax = 3;

/**
 * Returns the current time on the clock that a saved partition's expiry times refer to. Called again for each
 * retry.
 */
export type Clock = () => number;

export function clockOf(runtime: Runtime, clockOffsetMs: number): Clock {
  return () => Math.max(Math.round(runtime.wallMs() + clockOffsetMs), 0);
}

export class Importer {
  readonly #runtime: Runtime;
  readonly #retries: RetryPolicy;

  constructor(runtime: Runtime, retries: RetryPolicy) {
    this.#runtime = runtime;
    this.#retries = retries;
  }

  /** Stores the keys that don't exist, or with `replace` all of them. */
  async store(unit: RestoreUnit, nowMs: Clock, replace: boolean): Promise<Imported> {
    const flag = replace ? "&replace=true" : "";
    if (!(unit instanceof SplitCollection)) {
      const image = imageWith(unit);
      return this.#post(() => [`now=${nowMs()}${flag}`, image]);
    }
    for (let attempt = 0; attempt < stagingAttemptsMax; attempt++) {
      const outcome = await this.#send(unit, this.#stagingId(), nowMs, flag, `&count=${unit.count}`);
      if (outcome !== undefined) return outcome;
    }
    throw new CommandError(
      `Cannot restore ${printable(unit.key.toString("utf8"))}: its staging key was lost ${stagingAttemptsMax} times. Check that it fits in --max-memory.`,
      1,
    );
  }

  /** Builds the collection under a staging key, for {@link merge}. Returns that key's id. */
  async stage(collection: SplitCollection, nowMs: Clock): Promise<string> {
    const id = this.#stagingId();
    await this.#send(collection, id, nowMs, "&replace=true", "");
    return id;
  }

  merge(request: Omit<MergeRequest, "nowMs">, nowMs: Clock): Promise<MergeReply> {
    return this.#post(() => ["merge", encodeMerge({ ...request, nowMs: nowMs() })]);
  }

  /** See `importBatch`. Returns undefined if no batch reported a final outcome. */
  async #send(
    collection: SplitCollection,
    id: string,
    nowMs: Clock,
    flag: string,
    end: string,
  ): Promise<Imported | undefined> {
    for (const { part, isLast } of collection.batches()) {
      const image = imageWith([part]);
      const query = (): string => `staging=${id}&at=${nowMs()}${flag}${isLast ? end : ""}`;
      const counts = await this.#post<Imported>(() => [query(), image]);
      if (counts.stored + counts.kept + counts.expired > 0) return counts;
    }
    return undefined;
  }

  #stagingId(): string {
    return this.#runtime.randomBytes(8).toString("hex");
  }

  async #post<T>(request: () => [query: string, body: Buffer]): Promise<T> {
    const reply = await this.#retries.retry((url) => {
      const [query, body] = request();
      return this.#retries.post(url, `/import?${query}`, body);
    });
    return JSON.parse(reply.toString("utf8")) as T;
  }
}
