/** Lets `get`, `has`, `delete`, `set` and `compareAndSet` accept lenient arguments whose meaning is clear. */
import { RingcacheError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../config/durations.ts";
import { canHoldOptions, described, notOptions, pickOptions, warnOnce } from "../../config/options.ts";
import { type CallOptions, callOptionNames } from "./calls.ts";
import { type Condition, type SetOptions, setOptionNamesOf } from "./entry-options.ts";

type WriteOptions = SetOptions & { readonly if?: Condition };

export function callOptionsOf(given: unknown, method: string): CallOptions | undefined {
  // A number is the index that `keys.map(cache.get, cache)` passes.
  return typeof given === "number" ? undefined : optionsOf(given, callOptionNames, method, "{ signal }");
}

export function setOptionsOf(given: unknown, method: string, extra?: unknown): WriteOptions | undefined {
  if (extra !== undefined)
    throw new RingcacheError(
      "OPTION_INVALID",
      `${method} takes its options in one object, such as { ttl: 60, if: "absent" }`,
    );
  if (given === undefined) return undefined;
  if (typeof given === "number" || isSecondsText(given) || !Number.isNaN(durationMs(given))) {
    warnOnce(
      `${method}(ttl)`,
      () => `${method} reads ${described(given)} as the ttl (a number is seconds); write { ttl: 60 }`,
    );
    return { ttl: isSecondsText(given) ? Number(given) : (given as Duration) };
  }
  const options: WriteOptions | undefined = optionsOf(given, setOptionNamesOf(method), method, "{ ttl: 60 }");
  const ttl = options?.ttl;
  if (!isSecondsText(ttl)) return options;
  warnOnce("ttl", () => `the ttl ${described(ttl)} has no unit and is read as seconds`);
  return { ...options, ttl: Number(ttl) };
}

function optionsOf(
  given: unknown,
  known: readonly string[],
  method: string,
  example: string,
): object | undefined {
  if (given === undefined || given === null) return undefined;
  if (canHoldOptions(given)) return pickOptions(given, known, method);
  throw new RingcacheError("OPTION_INVALID", notOptions(given, method, example));
}

function isSecondsText(value: unknown): boolean {
  return typeof value === "string" && Number(value) > 0;
}
