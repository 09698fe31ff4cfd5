/**
 * A simulated application in a node's process. It caches database rows, using all of the library's features
 * for that.
 */

import { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import { invalidatedMax } from "../../../src/engine/keyspace/single-flight.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { settledBatch } from "../../../src/library/encoding/results.ts";
import type { LoadOptions } from "../../../src/library/options/load-options.ts";
import { listedMax } from "../../../src/storage/tag-index.ts";
import type { Judge, ReadStart, Row } from "../checks/app-judge.ts";
import type { ClusterNode } from "../cluster.ts";
import type { Random } from "../random.ts";

export const namespace = "rows";
const thinkMs = [2, 90] as const;
/** Durations of a normal and a slow database query. */
const queryMs = [1, 60] as const;
const slowQueryMs = [200, 1_500] as const;
const slowChance = 0.1;
const failChance = 0.2;
const longValueBytes = 3_000;
const lockMs = 600;
/** The maximum drift between two processes' clocks during `lockMs`. */
const lockSlackMs = 30;

export interface ApplicationOptions {
  readonly judge: Judge;
  readonly random: Random;
  /** The run's faults can't lose acknowledged writes. Only then must locks be mutually exclusive. */
  readonly isCareful: boolean;
  isOver(): boolean;
}

/** The options for a row's entries. They vary by row, to cover every way in which an entry can expire. */
function optionsOf({ name, tag }: Row): LoadOptions {
  const common = { tags: [tag], stale: "1h" } as const;
  switch (Number(name.slice(4)) % 4) {
    case 0:
      return { ...common, ttl: "400ms" };
    case 1:
      return { ...common, ttl: "1h", idle: "800ms" };
    case 2:
      return { tags: [tag], ttl: "500ms" };
    default:
      return common;
  }
}

/** Whether the row's factories sometimes fail, in which case stale values are acceptable. */
function mayFail({ name }: Row): boolean {
  return Number(name.slice(4)) % 2 === 0;
}

export class Application {
  readonly #node: ClusterNode;
  readonly #options: ApplicationOptions;
  /** The namespace for rows. Locks live outside it, so that clearing it doesn't release them. */
  readonly #cache: Cache<string>;

  constructor(node: ClusterNode, options: ApplicationOptions) {
    this.#node = node;
    this.#cache = node.library!.namespace(namespace);
    this.#options = options;
  }

  async run(): Promise<void> {
    const { judge, random, isOver } = this.#options;
    while (this.#node.state === "up" && !isOver()) {
      await this.#pause(...thinkMs);
      await this.#call(() => this.#act(random.pick(judge.rows)));
    }
  }

  /** Changes all rows that share this row's tag, and invalidates their entries. */
  invalidateTag(row: Row): Promise<void> {
    return this.#call(() => this.#invalidateTag(row));
  }

  async #call(act: () => Promise<void>): Promise<void> {
    const node = this.#node;
    node.calls++;
    try {
      await act();
    } catch (error) {
      // A failed operation proves nothing, but any other exception, such as an undecodable value, is a bug.
      if (!(error instanceof RingcacheError)) this.#options.judge.violation("internal", String(error));
    } finally {
      node.calls--;
    }
  }

  #act(row: Row): Promise<void> {
    const random = this.#options.random;
    const acts = [
      ...[this.#load, this.#load, this.#load, this.#load, this.#loadMany],
      ...[this.#get, this.#get, this.#readEntry, this.#readEntry],
      ...[this.#invalidate, this.#invalidate, this.#invalidateTag, this.#touch, this.#replace, this.#lock],
    ];
    if (random.chance(0.02)) return this.#crowd(row);
    if (random.chance(0.01)) return this.#clear();
    return random.chance(0.002) ? this.#invalidateManyTags(row) : random.pick(acts).call(this, row);
  }

  async #load(row: Row): Promise<void> {
    const { judge, random } = this.#options;
    const asked = judge.beginRead(row);
    const isFallible = mayFail(row);
    const revalidate = isFallible && random.chance(0.5) ? "background" : "wait";
    const options = { ...optionsOf(row), retryAfter: "300ms", revalidate } as const;
    judge.checkValue(
      asked,
      await this.#cache.getOrSet(row.name, () => this.#query(asked), options),
      isFallible,
    );
  }

  async #loadMany(): Promise<void> {
    const { judge, random } = this.#options;
    const rows = new Set([1, 2, 3].map(() => random.pick(judge.rows)));
    const asked = [...rows].map((row) => judge.beginRead(row));
    const { tag } = asked[0]!.row;
    const same = asked.filter(({ row }) => row.tag === tag);
    const values = await settledBatch(
      this.#cache.getOrSetMany(
        same.map(({ row }) => row.name),
        async ({ keys }) => {
          const made = same
            .filter(({ row }) => keys.includes(row.name))
            .map(async (one) => [one.row.name, await this.#query(one, false)] as const);
          return await Promise.all(made);
        },
        { tags: [tag], ttl: "400ms", retryAfter: "300ms" },
      ),
    );
    for (const one of same) judge.checkValue(one, values.get(one.row.name), mayFail(one.row));
  }

  /** The factory: reads the row now and returns it after a delay. */
  async #query(asked: ReadStart, mayThrow = true): Promise<string> {
    const { judge, random } = this.#options;
    const { row } = asked;
    const { process } = this.#node;
    const ended = judge.beginFactory(asked, process);
    const value = judge.valueOf(row);
    try {
      const [minMs, maxMs] = random.chance(slowChance) ? slowQueryMs : queryMs;
      await this.#pause(minMs, maxMs);
    } finally {
      ended();
    }
    if (mayThrow && mayFail(row) && random.chance(failChance)) {
      row.hasFailed = true;
      throw new Error("no database");
    }
    return random.chance(0.1) ? value.padEnd(longValueBytes, "~") : value;
  }

  async #get(row: Row): Promise<void> {
    const { judge } = this.#options;
    const asked = judge.beginRead(row);
    judge.checkRead(asked, await this.#cache.get(row.name));
  }

  async #readEntry(row: Row): Promise<void> {
    const { judge } = this.#options;
    const asked = judge.beginRead(row);
    const entry = await this.#cache.entry(row.name);
    if (entry?.isStale === true) judge.checkValue(asked, entry.value, true);
    else judge.checkRead(asked, entry?.value);
    if (entry !== undefined) judge.checkVersion(asked, entry);
  }

  /** Changes the row, then deletes or expires its entry. */
  async #invalidate(row: Row): Promise<void> {
    const isExpired = this.#options.random.chance(0.3);
    await this.#change([row], isExpired ? "outdated" : "gone", () =>
      isExpired ? this.#cache.expire(row.name) : this.#cache.delete(row.name),
    );
  }

  /** Like {@link #invalidate}, for all rows with a tag. */
  async #invalidateTag({ tag }: Row): Promise<void> {
    const { judge, random } = this.#options;
    const rows = judge.rows.filter((row) => row.tag === tag);
    const isExpired = random.chance(0.3);
    const mode = isExpired ? "expire" : "delete";
    const tags = random.pick([[tag], ["unused", tag]]);
    await this.#change(rows, isExpired ? "outdated" : "gone", () =>
      this.#cache.invalidateTag(tags, { mode }),
    );
  }

  /** Gives the row's tag more entries in its partition than the index lists, so that invalidating it takes a marker. */
  async #crowd({ name, tag }: Row): Promise<void> {
    const others = Array.from({ length: listedMax }, (_, i) => [`{${namespace}:${name}}${i}`, ""] as const);
    await this.#node.library!.setMany(others, { tags: [tag], ttl: "2s" });
  }

  /**
   * Like {@link #invalidateTag}, then invalidates more tags than an owner tracks individually for loads in
   * progress.
   */
  async #invalidateManyTags(row: Row): Promise<void> {
    await this.#invalidateTag(row);
    const others = Array.from({ length: invalidatedMax }, (_, i) => this.#cache.invalidateTag(`other-${i}`));
    await Promise.allSettled(others);
  }

  async #clear(): Promise<void> {
    await this.#change(this.#options.judge.rows, "gone", () => this.#cache.clear());
  }

  async #change(rows: readonly Row[], what: "gone" | "outdated", end: () => Promise<unknown>): Promise<void> {
    const numbers = rows.map((row) => ++row.number);
    await this.#changing(rows, end);
    for (const [i, row] of rows.entries()) row[what] = Math.max(row[what], numbers[i]!);
  }

  #changing<T>(rows: readonly Row[], change: () => Promise<T>): Promise<T> {
    const answered = this.#options.judge.changes(rows, () => !this.#node.process.isCrashed);
    return change().finally(answered);
  }

  async #touch(row: Row): Promise<void> {
    await this.#changing([row], () => this.#cache.touch(row.name, "2s"));
  }

  /** Stores the row as it was a moment ago, unless its entry has changed since. */
  async #replace(row: Row): Promise<void> {
    const { judge } = this.#options;
    const before = await this.#cache.entry(row.name);
    if (before === undefined || before.isStale) return;
    const value = judge.valueOf(row);
    await this.#pause(...queryMs);
    const options = { ...optionsOf(row), if: { version: before.version } } as const;
    const { stored } = await this.#changing([row], () => this.#cache.set(row.name, value, options));
    if (stored) judge.stored(row, value);
  }

  async #lock(): Promise<void> {
    const { judge, random, isCareful } = this.#options;
    const { lock } = judge;
    const { token } = lock;
    const fromMs = judge.nowMs;
    const wait = random.pick(["0ms", "500ms"] as const);
    const lease = await this.#node.library!.lock("lock", { ttl: `${lockMs}ms`, wait });
    if (lease === undefined) return;
    if (lease.token <= token) judge.violation("lock", `token ${lease.token} after ${token}`);
    // This response is late: another caller has acquired the lock since.
    if (lease.token < lock.token) return;
    const isTaken = fromMs >= lock.heldFromMs && judge.nowMs < lock.heldUntilMs - lockSlackMs;
    if (isCareful && isTaken)
      judge.violation(
        "lock",
        `two callers hold the lock at once, with tokens ${lock.token} and ${lease.token}`,
      );
    lock.token = lease.token;
    lock.heldFromMs = judge.nowMs;
    // The lock may have been acquired as early as the start of the request.
    lock.heldUntilMs = fromMs + lockMs;
    await this.#pause(0, lockMs / 2);
    if (random.chance(0.3)) return;
    if (lock.token === lease.token) lock.heldUntilMs = 0;
    await lease.release();
  }

  #pause(minMs: number, maxMs: number): Promise<void> {
    return sleep(this.#node.process.runtime, this.#options.random.between(minMs, maxMs));
  }
}
