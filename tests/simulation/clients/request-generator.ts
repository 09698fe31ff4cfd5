/** Generates the clients' Redis requests and translates the replies for the checkers. */

import type { Step } from "../checks/linearizability.ts";
import type { Value } from "../checks/register.ts";
import type { Random } from "../random.ts";
import type { Keys, Values } from "./keys.ts";
import type { Reply } from "./redis-client.ts";

/** The unit of atomicity: a single step, all steps in one slot, or all steps in one partition. */
export type Unit = "step" | "slot" | "partition";

export interface ClientRequest {
  readonly steps: readonly Step[];
  readonly unit: Unit;
  readonly requests: readonly (readonly string[])[];
  /**
   * Maps the requests' replies to one reply per step. Returns undefined if nothing was executed because a
   * watched key changed.
   */
  repliesOf(replies: readonly Reply[]): readonly Reply[] | undefined;
}

/** Operation kinds, weighted by repetition. */
const singles = [
  ...["get", "get", "get", "get", "get", "set", "set", "set", "delete", "has"],
  ...["new", "expire"],
] as const;
const manyKinds = ["mget", "mget", "mset", "mset", "del", "swap", "exec", "exec", "exec"] as const;
const manyChance = 0.25;
const counterChance = 0.08;
const taggedChance = 0.6;
/** The TTL of some writes. It outlasts any run, so such an entry can expire only because of a wrong clock. */
const longTtlMs = 3_600_000;
const longLives = 0.3;
const shortTtlMs = [100, 5_000] as const;
const longValueBytes = [100, 20_000] as const;

export interface RequestGeneratorOptions {
  readonly keys: Keys;
  readonly values: Values;
  /** The probability of an append. An append that is duplicated or lost shows in every later read. */
  readonly appends: number;
  /** The probability of a long value. */
  readonly longValues: number;
  /** The probability of a TTL that expires during the run. */
  readonly shortTtls: number;
  /** The probability of a library invalidation of a tag, or of everything, in one partition. */
  readonly invalidations: number;
}

/** Generates one client's random requests. */
export class RequestGenerator {
  readonly #options: RequestGeneratorOptions;
  readonly #client: string;
  readonly #random: Random;
  #serial = 0;
  /** The members added so far to the hash and to the sorted set. */
  readonly #members: readonly [string[], string[]] = [[], []];

  constructor(options: RequestGeneratorOptions, client: string, random: Random) {
    this.#options = options;
    this.#client = client;
    this.#random = random;
  }

  draw(): ClientRequest {
    if (this.#random.chance(manyChance)) return this.#many();
    const { values } = this.#options;
    const step = this.step();
    // One write may change an entry several times.
    if (step.kind === "put" && this.#members[0].length % 2 === 0) {
      const another: Step = { ...step, value: `${this.#name()};` };
      return exec([step, another, { ...step, kind: "cut" }], values);
    }
    return single(step, values);
  }

  /** The steps of one library call: a single step, or an atomic invalidation of all keys in a partition. */
  calls(lastSeen: (key: string) => Value): Step[] {
    return this.#random.chance(this.#options.invalidations) ? this.#invalidation() : [this.call(lastSeen)];
  }

  #invalidation(): Step[] {
    const { keys } = this.#options;
    const partition = keys.partitionOf(this.key());
    const kind = this.#random.chance(0.2) ? "drop" : "untag";
    return keys.all.filter((on) => keys.partitionOf(on) === partition).map((on) => ({ on, kind }));
  }

  /** A single-key library operation. `lastSeen` guesses a key's current value for compare-and-set. */
  call(lastSeen: (key: string) => Value): Step {
    const random = this.#random;
    const on = this.key();
    const kind = random.pick([
      "get",
      "get",
      "get",
      "get",
      "set",
      "set",
      "set",
      "delete",
      "has",
      "cas",
      "cas",
    ] as const);
    if (kind !== "set" && kind !== "cas") return { on, kind };
    const write = { on, value: this.value(), ttlMs: this.ttlMs() };
    if (kind === "set") return { ...write, kind, isTagged: random.chance(taggedChance) };
    return { ...write, kind, expected: random.chance(0.15) ? undefined : lastSeen(on) };
  }

  /** A single-key Redis operation. */
  step(): Step {
    const random = this.#random;
    const { keys, appends } = this.#options;
    if (random.chance(counterChance)) {
      const kind = random.pick(["add", "add", "add", "get"] as const);
      return kind === "get"
        ? { on: keys.counter, kind }
        : { on: keys.counter, kind, by: random.pick([1, -1, 7]) };
    }
    if (random.chance(appends)) {
      const kind = random.pick(["append", "append", "append", "append", "get", "expire", "delete"] as const);
      // Half of these go to collections, where an earlier member is sometimes removed instead.
      const collection = this.#serial % 4 === 1 ? keys.fields : keys.scores;
      const on = keys.hasHashes && this.#serial % 2 === 1 ? collection : keys.log;
      const value = `${this.#name()};`;
      if (on !== keys.log && kind === "append") {
        const members = this.#members[on === keys.fields ? 0 : 1];
        members.push(value);
        return members.length % 3 === 0
          ? { on, kind: "cut", value: members[members.length - 3]! }
          : { on, kind: "put", value };
      }
      if (kind === "append") return { on, kind, value };
      return kind === "expire" ? { on, kind, ttlMs: longTtlMs } : { on, kind };
    }
    const on = this.key();
    const kind = random.pick(singles);
    switch (kind) {
      case "set":
        return { on, kind, value: this.value(), ttlMs: this.ttlMs() };
      case "new":
        return { on, kind: "cas", expected: undefined, value: this.value(), ttlMs: this.ttlMs() };
      case "expire":
        return { on, kind, ttlMs: random.pick([0, longTtlMs, random.integer(...shortTtlMs)]) };
      default:
        return { on, kind };
    }
  }

  /** Half of all operations use two hot keys, so that a write with an uncertain outcome is soon read. */
  key(): string {
    const { names } = this.#options.keys;
    return this.#random.pick(this.#random.chance(0.5) ? names.slice(0, 2) : names);
  }

  /** A unique value, sometimes a long one. */
  value(): string {
    const { values, longValues } = this.#options;
    const value = this.#name();
    if (this.#random.chance(longValues)) {
      values.lengthen(value, this.#random.integer(...longValueBytes));
    }
    return value;
  }

  #name(): string {
    return `${this.#client}.${this.#serial++}`;
  }

  ttlMs(): number {
    const random = this.#random;
    if (random.chance(this.#options.shortTtls)) return random.integer(...shortTtlMs);
    return random.chance(longLives) ? longTtlMs : 0;
  }

  #many(): ClientRequest {
    const random = this.#random;
    const { values } = this.#options;
    const kind = random.pick(manyKinds);
    if (kind === "swap") return swap(this.key(), this.value(), values);
    const on = this.#someKeys();
    const sets = (): Step[] => on.map((key) => ({ on: key, kind: "set", value: this.value() }));
    switch (kind) {
      case "mget":
        return mget(on);
      case "mset":
        return mset(sets(), values);
      case "del":
        return del(on);
      case "exec":
        return exec(random.chance(0.5) ? sets() : on.map((key) => ({ on: key, kind: "get" })), values);
    }
  }

  /** The keys of one group, or a random selection. */
  #someKeys(): string[] {
    const { groups, names } = this.#options.keys;
    if (this.#random.chance(0.6)) return [...this.#random.pick(groups).keys];
    const count = this.#random.integer(2, 4);
    return [...new Set(Array.from({ length: count }, () => this.#random.pick(names)))];
  }
}

export function single(step: Step, values: Values): ClientRequest {
  return {
    steps: [step],
    unit: "step",
    requests: [requestOf(step, values)],
    repliesOf: (replies) => replies,
  };
}

function mget(keys: readonly string[]): ClientRequest {
  return {
    steps: keys.map((on) => ({ on, kind: "get" })),
    unit: "slot",
    requests: [["MGET", ...keys]],
    repliesOf: ([reply]) => reply!.elements,
  };
}

function mset(steps: readonly Step[], values: Values): ClientRequest {
  const pairs = steps.flatMap((step) => [step.on, values.textOf((step as { value: string }).value)]);
  return {
    steps,
    unit: "slot",
    requests: [["MSET", ...pairs]],
    repliesOf: ([reply]) => steps.map(() => reply!),
  };
}

/** DEL returns only a total, so the result for each key is unknown. */
function del(keys: readonly string[]): ClientRequest {
  return {
    steps: keys.map((on) => ({ on, kind: "drop" })),
    unit: "slot",
    requests: [["DEL", ...keys]],
    repliesOf: ([reply]) => keys.map(() => reply!),
  };
}

/** SET with GET: replaces the value and returns the old one. */
function swap(on: string, value: string, values: Values): ClientRequest {
  return {
    steps: [
      { on, kind: "get" },
      { on, kind: "set", value },
    ],
    unit: "slot",
    requests: [["SET", on, values.textOf(value), "GET"]],
    repliesOf: ([reply]) => [reply!, reply!],
  };
}

export function exec(steps: readonly Step[], values: Values): ClientRequest {
  return {
    steps,
    unit: "partition",
    requests: [["MULTI"], ...steps.map((step) => requestOf(step, values)), ["EXEC"]],
    repliesOf: (replies) => replies.at(-1)!.elements,
  };
}

/** Adds the WATCH condition to a transaction: if it executes, `key` must still have the value `seen`. */
export function ifUnchanged(key: string, seen: Reply, ask: ClientRequest, values: Values): ClientRequest {
  const expected = seen.text === undefined ? undefined : values.nameOf(seen.text);
  return {
    ...ask,
    steps: [{ on: key, kind: "still", expected }, ...ask.steps],
    repliesOf: (replies) => {
      const results = ask.repliesOf(replies);
      return results && [seen, ...results];
    },
  };
}

/** WATCH and GET. The next EXEC aborts if the key no longer has the value that GET returned. */
export function watch(key: string): ClientRequest {
  return {
    steps: [{ on: key, kind: "get" }],
    unit: "step",
    requests: [
      ["WATCH", key],
      ["GET", key],
    ],
    repliesOf: ([, reply]) => [reply!],
  };
}

const hash = "fields" satisfies Keys["fields"];
const sortedSet = "scores" satisfies Keys["scores"];

function requestOf(step: Step, values: Values): readonly string[] {
  const { on } = step;
  switch (step.kind) {
    case "get":
    case "still":
      if (on === sortedSet) return ["ZRANGE", on, "0", "-1"];
      return [on === hash ? "HKEYS" : "GET", on];
    case "put":
      return on === hash ? ["HSET", on, step.value, ""] : ["ZADD", on, scoreOf(step.value), step.value];
    case "cut":
      return [on === hash ? "HDEL" : "ZREM", on, step.value];
    case "has":
      return ["EXISTS", on];
    case "set":
      return ["SET", on, values.textOf(step.value), ...expiry(step.ttlMs)];
    case "append":
      return ["APPEND", on, step.value];
    case "add":
      return step.by === 1 ? ["INCR", on] : ["INCRBY", on, String(step.by)];
    case "delete":
    case "drop":
      return ["DEL", on];
    case "cas":
      if (step.expected !== undefined) throw new Error("Redis has no such command");
      return ["SET", on, values.textOf(step.value), "NX", ...expiry(step.ttlMs)];
    case "untag":
      throw new Error("Redis has no tags");
    case "expire":
      return step.ttlMs === 0 ? ["PERSIST", on] : ["PEXPIRE", on, String(step.ttlMs)];
  }
}

/** Uses only a few distinct scores, so that many members tie. */
function scoreOf(member: string): string {
  return String(member.charCodeAt(member.length - 2) % 4);
}

function expiry(ttlMs = 0): string[] {
  return ttlMs === 0 ? [] : ["PX", String(ttlMs)];
}

/** Adds the result from a reply to its step. */
export function withResult(step: Step, { text, elements }: Reply, values: Values): Step {
  switch (step.kind) {
    case "get":
      if (elements !== undefined) {
        const members = elements.map((one) => one.text!);
        return { ...step, result: members.sort().join("") || undefined };
      }
      return { ...step, result: text === undefined ? undefined : values.nameOf(text) };
    case "append":
    case "add":
      return { ...step, result: Number(text) };
    case "has":
    case "put":
    case "cut":
    case "delete":
    case "expire":
      return { ...step, result: text === "1" };
    case "cas":
      return { ...step, result: text === "OK" };
    default:
      return step;
  }
}

/** The key's value after the step, if the step determines it. */
export function valueAfter(step: Step): { readonly value: Value } | undefined {
  if (step.kind === "get") return { value: step.result };
  if (step.kind === "set" || (step.kind === "cas" && step.result === true)) return { value: step.value };
  return step.kind === "delete" || step.kind === "drop" ? { value: undefined } : undefined;
}
