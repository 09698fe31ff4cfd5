/** Compares a key of the source with the target, page by page. */
import type { Runtime } from "../../base/runtime.ts";
import { isRefusal } from "./connection.ts";
import type { Deployment } from "./deployment.ts";
import {
  type CollectionKey,
  type Deadline,
  KeyReader,
  type Member,
  type SourceKey,
  type StringKey,
} from "./key-reader.ts";

export interface Sides {
  readonly source: Deployment;
  readonly target: Deployment;
  readonly runtime: Runtime;
  readonly signal: AbortSignal;
}

/** TTLs are copied as durations, so each is off by the latency of its commands. */
const toleranceMs = 5_000;

export class Comparer {
  readonly #sides: Sides;
  readonly #source: KeyReader;
  readonly #target: KeyReader;

  constructor(sides: Sides) {
    this.#sides = sides;
    this.#source = new KeyReader(sides.source, sides.runtime);
    this.#target = new KeyReader(sides.target, sides.runtime);
  }

  /** `expired`: the target lacks a key that is gone from the source too, or about to expire there. */
  async compare(found: SourceKey): Promise<"equal" | "different" | "missing" | "expired"> {
    try {
      if (await (found.type === "string" ? this.#hasString(found) : this.#hasCollection(found)))
        return "equal";
    } catch (error) {
      if (!isRefusal(error, "WRONGTYPE")) throw error;
    }
    const { target, runtime } = this.#sides;
    if ((await target.send("EXISTS", found.key)) === 1) return "different";
    return (await this.#source.deadline(found.key)) < runtime.monotonicMs() + toleranceMs
      ? "expired"
      : "missing";
  }

  async #hasString({ key, content, length }: StringKey): Promise<boolean> {
    // Memory is budgeted for the source's size only.
    if (length !== undefined && ((await this.#target.stringLength(key)) ?? length) !== length) return false;
    const [expected, actual] = await Promise.all([
      content ?? this.#source.string(key),
      this.#target.string(key),
    ]);
    if (expected === undefined || actual === undefined) return false;
    return expected.value.equals(actual.value) && isClose(expected.deadline, actual.deadline);
  }

  async #hasCollection(found: CollectionKey): Promise<boolean> {
    const [length, expected, actual] = await Promise.all([
      this.#target.length(found),
      this.#source.deadline(found.key),
      this.#target.deadline(found.key),
    ]);
    if (length !== found.length || !isClose(expected, actual)) return false;
    let index = 0;
    for await (const page of this.#source.pages(found)) {
      this.#sides.signal.throwIfAborted();
      if (page.length > 0 && !(await this.#hasPage(found, page, index))) return false;
      index += page.length;
    }
    return true;
  }

  async #hasPage({ type, key }: CollectionKey, page: readonly Member[], index: number): Promise<boolean> {
    const { target } = this.#sides;
    const names = page.map(({ name }) => name);
    switch (type) {
      case "set": {
        const found = await this.#lookUp<number>("SMISMEMBER", "SISMEMBER", key, names);
        return names.every((_, i) => found[i] === 1);
      }
      case "list": {
        const items = await target.send<Buffer[]>("LRANGE", key, [index, index + page.length - 1]);
        return names.every((name, i) => items[i]?.equals(name));
      }
      case "zset": {
        const scores = await this.#lookUp<Buffer | null>("ZMSCORE", "ZSCORE", key, names);
        return page.every(({ value }, i) => scoreOf(value) === scoreOf(scores[i]));
      }
      case "hash": {
        const [values, deadlines] = await Promise.all([
          target.send<(Buffer | null)[]>("HMGET", key, names),
          this.#target.fieldDeadlines(key, names),
        ]);
        return page.every(
          ({ value, deadline }, i) => values[i]?.equals(value!) && isClose(deadline, deadlines[i]!),
        );
      }
    }
  }

  /** One reply for each member. Before Redis 6.2, that takes a command for each. */
  async #lookUp<T>(ofMany: string, ofOne: string, key: Buffer, names: readonly Buffer[]): Promise<T[]> {
    const { target } = this.#sides;
    const replies = await target.sendIfKnown<T[]>(ofMany, key, names);
    return replies ?? Promise.all(names.map((name) => target.send<T>(ofOne, key, [name])));
  }
}

function isClose(a: Deadline, b: Deadline): boolean {
  return a === b || Math.abs(a - b) <= toleranceMs;
}

/** Servers print the same score with different numbers of digits. NaN for a missing member. */
function scoreOf(text: Buffer | null | undefined): number {
  return Number(text?.toString().replace("inf", "Infinity"));
}
