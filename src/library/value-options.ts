/** The options of a cache that concern its values and calls, as opposed to its node. */
import { systemRuntime } from "../base/runtime.ts";
import { requireFunction, withDefaults } from "../config/options.ts";
import { Codec, type CodecOptions, codecOptionNames } from "./encoding/codec.ts";
import type { ErrorHandler } from "./options/hidden-errors.ts";
import { checkDefaults, type DefaultOptions } from "./options/load-options.ts";
import type { ScopeOptions } from "./requests/scope.ts";

/** The options of a cache that concern values and calls. */
export interface ValueOptions<V> extends CodecOptions<V> {
  /** Defaults for options that a call omits. */
  readonly defaults?: DefaultOptions;
  /** Called with failures that a stale value or the fallback hides. `defaults` and calls can override it. */
  readonly onError?: ErrorHandler;
}

export const valueOptionNames: readonly string[] = [...codecOptionNames, "defaults", "onError"];

/** Throws OPTION_INVALID. */
export function scopeOptionsOf<V>(options: ValueOptions<V>): ScopeOptions<V> {
  const { defaults, onError } = options;
  if (onError !== undefined) requireFunction(onError, "onError");
  const codec = new Codec(options);
  if (defaults !== undefined) checkDefaults(defaults, systemRuntime);
  return {
    codec,
    defaults: onError === undefined ? defaults : withDefaults<DefaultOptions>({ onError }, defaults),
  };
}
