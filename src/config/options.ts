/** Validation of options passed by an application. A wrong name or type causes a clear error, and is never ignored. */
import { RingcacheError } from "../base/errors.ts";
import { parseChoice } from "../input/choice.ts";

/**
 * Throws OPTION_INVALID unless `options` is a plain object whose keys are all in `known`. In the error
 * message, `whose` completes "the options of …" and `example` shows valid options.
 */
export function requireOptions(
  options: unknown,
  known: readonly string[],
  whose: string,
  example: string,
): void {
  if (!isPlainObject(options))
    throw new RingcacheError("OPTION_INVALID", notOptions(options, whose, example));
  for (const name of Object.keys(options)) requireKnown(name, known, whose);
}

/**
 * The lenient counterpart of {@link requireOptions}, for the functions under "Lenient arguments" in
 * `docs/reference/library.md`. Returns the `known` options as a plain object, inherited ones and getters included.
 * Throws OPTION_INVALID for an unknown name.
 */
export function pickOptions<T extends object>(options: T, known: readonly string[], whose: string): T {
  for (const name of Object.keys(options)) requireKnown(name, known, whose);
  if (isPlainObject(options as unknown)) return options;
  for (const inherited in options) requireKnown(inherited, known, whose);
  const given = known.filter((name) => name in options);
  return Object.fromEntries(given.map((name) => [name, options[name as keyof T]])) as T;
}

/** A plain object, a class instance or a module, but no array, Date or other built-in. */
export function canHoldOptions(value: unknown): value is object {
  return isPlainObject(value) || Object.prototype.toString.call(value) === "[object Object]";
}

export function notOptions(value: unknown, whose: string, example: string): string {
  return `the options of ${whose} must be an object such as ${example}, not ${described(value)}`;
}

/** For each option, the names that it has in other libraries or had in earlier releases, in lower case. */
const otherNames: Readonly<Record<string, readonly string[]>> = {
  ttl: ["ex", "px", "expire", "expires", "expiresin", "maxage"],
  if: ["nx", "xx"],
  tags: ["tag"],
  defaults: ["ttl"],
  backups: ["replicas"],
  platform: ["cluster", "clustername"],
  coordination: ["nats", "url"],
  maxMemory: ["maxmemorybytes"],
  advertiseRedisCluster: ["advertiseredis"],
};

function requireKnown(name: string, known: readonly string[], whose: string): void {
  if (known.includes(name)) return;
  const meant =
    known.find((option) => otherNames[option]?.includes(name.toLowerCase())) ?? nearest(name, known);
  const advice = meant === undefined ? `valid options: ${known.join(", ")}` : `did you mean "${meant}"?`;
  throw new RingcacheError("OPTION_INVALID", `${whose} has no option "${name}"; ${advice}`);
}

const warned = new Set<string>();

/** Emits one process warning per `topic`, whether or not there is a logger. */
export function warnOnce(topic: string, message: () => string): void {
  if (warned.has(topic)) return;
  warned.add(topic);
  process.emitWarning(message(), { type: "RingcacheWarning", code: "RINGCACHE_OPTION" });
}

/** Merges `options` over `defaults`, ignoring options that are undefined. */
export function withDefaults<T extends object>(defaults: T | undefined, options: T | undefined): T {
  const all = { ...defaults } as Record<string, unknown>;
  for (const [name, value] of Object.entries(options ?? {})) if (value !== undefined) all[name] = value;
  return all as T;
}

/**
 * Throws OPTION_INVALID unless `value` is iterable. Strings are rejected because their characters would be
 * mistaken for items.
 */
export function requireIterable(value: unknown, method: string, example: string): void {
  if (typeof Object(value)[Symbol.iterator] === "function" && typeof value !== "string") return;
  throw new RingcacheError(
    "OPTION_INVALID",
    `${method} takes an array or another iterable such as ${example}, not ${described(value)}`,
  );
}

/** Returns the element of `choices` that `value` names, or throws OPTION_INVALID. */
export function requireChoice<T extends string>(value: unknown, choices: readonly T[], name: string): T {
  const choice = parseChoice(value, choices);
  if (choice !== undefined) return choice;
  throw new RingcacheError(
    "OPTION_INVALID",
    `${name} must be one of ${choices.join(", ")}, not ${described(value)}`,
  );
}

/** Throws OPTION_INVALID. */
export function requireBoolean(value: unknown, name: string): void {
  if (typeof value === "boolean") return;
  throw new RingcacheError("OPTION_INVALID", `${name} must be true or false, not ${described(value)}`);
}

/** Throws OPTION_INVALID unless `value` is a function. */
export function requireFunction(value: unknown, name: string): void {
  if (typeof value === "function") return;
  throw new RingcacheError("OPTION_INVALID", `${name} must be a function, not ${described(value)}`);
}

/**
 * Excludes Dates, arrays and class instances, whose fields would be mistaken for options. Accepts objects
 * from other realms.
 */
export function isPlainObject(value: unknown): value is object {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Throws OPTION_INVALID unless all arguments after the method's last parameter are undefined. */
export function refuseExtra(extra: readonly unknown[], method: string): void {
  const given = extra.find((one) => one !== undefined);
  if (given === undefined) return;
  const message = `${method} doesn't take the extra argument ${described(given)}; options go in one object`;
  throw new RingcacheError("OPTION_INVALID", message);
}

/** Describes a value of any type for an error message. */
export function described(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.length > 80 ? `${value.slice(0, 80)}…` : value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return "an array";
  // "[object Date]"
  const type = Object.prototype.toString.call(value).slice(8, -1);
  return type === "Object" ? "an object" : `a ${type}`;
}

/**
 * Suggests a correction: the closest candidate within two edits (one for short words), ignoring case. Failing
 * that, a candidate that is a prefix of the word, such as `del` for `delete`.
 */
export function nearest(word: string, candidates: readonly string[]): string | undefined {
  const distances = candidates.map((candidate) => ({
    candidate,
    edits: editDistance(word.toLowerCase(), candidate.toLowerCase()),
  }));
  distances.sort((a, b) => a.edits - b.edits);
  const best = distances[0];
  if (best !== undefined && best.edits <= (word.length < 4 ? 1 : 2)) return best.candidate;
  return candidates.find((candidate) => candidate.length > 2 && word.startsWith(candidate));
}

/** Levenshtein distance, computed row by row. Swapping two adjacent characters counts as one edit. */
function editDistance(a: string, b: string): number {
  // A word this long isn't a typo, and the cost grows with the product of the lengths.
  if (a.length > 64) return Number.POSITIVE_INFINITY;
  let before: number[] = [];
  let previous = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = previous[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      const isSwapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      const swapped = isSwapped ? before[j - 2]! + 1 : replaced;
      row.push(Math.min(replaced, swapped, previous[j]! + 1, row[j - 1]! + 1));
    }
    before = previous;
    previous = row;
  }
  return previous[b.length]!;
}
