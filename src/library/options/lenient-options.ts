/** Lets `get`, `has`, `delete`, `set` and `compareAndSet` accept `null` or a class instance as their options. */
import { RingcacheError } from "../../base/errors.ts";
import { canHoldOptions, notOptions, pickOptions } from "../../config/options.ts";
import { type CallOptions, callOptionNames } from "./calls.ts";
import { type Condition, type SetOptions, setOptionNamesOf } from "./entry-options.ts";

type WriteOptions = SetOptions & { readonly if?: Condition };

export function callOptionsOf(given: unknown, method: string): CallOptions | undefined {
  return optionsOf(given, callOptionNames, method, "{ signal }");
}

export function setOptionsOf(given: unknown, method: string): WriteOptions | undefined {
  return given === undefined ? undefined : optionsOf(given, setOptionNamesOf(method), method, "{ ttl: 60 }");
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
