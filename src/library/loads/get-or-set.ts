/** `getOrSet`. A hit is a plain read: only a miss, a stale entry or a due refresh enters the single-flight code. */
import { keptAlive } from "../../base/runtime.ts";
import { Detail } from "../near/near-entry.ts";
import { timeoutMsOf } from "../options/calls.ts";
import type { LoadOptions } from "../options/load-options.ts";
import { type Negative, negative, type Read, read } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import { type Factory, load } from "./loading.ts";

const noOptions: LoadOptions = {};

/**
 * See `Cache.getOrSet`, which checks the arguments. This can throw synchronously, because making it `async` would
 * add promises to every hit.
 */
export function getOrSet<V>(
  scope: Scope<V>,
  key: string,
  factory: Factory<V>,
  options: LoadOptions = noOptions,
): Promise<V | undefined> {
  const { host } = scope;
  const { runtime } = host;
  const found = options.forceFresh === true ? undefined : tryHit(scope, key, options);
  if (found === undefined)
    return keptAlive(runtime, load(scope, key, factory, options, runtime.monotonicMs()));
  if (!(found instanceof Promise)) return Promise.resolve(hit(scope, found));
  const askedAtMs = runtime.monotonicMs();
  // In a promise reaction, the factory runs in the caller's async context.
  const miss = (): Promise<V | undefined> => {
    const { breaker } = host;
    if (runtime.monotonicMs() - askedAtMs >= breaker.slowMs) breaker.suspect(scope.key(key));
    return keptAlive(runtime, load(scope, key, factory, options, askedAtMs));
  };
  return found.then((value) => (value === undefined ? miss() : hit(scope, value)), miss);
}

function hit<V>({ counts }: Scope<V>, value: V | Negative): V | undefined {
  counts.hits++;
  return value === negative ? undefined : value;
}

/**
 * Tries a plain read. If that is slow or fails, the load takes over, which can fall back to the factory and
 * reports errors.
 */
function tryHit<V>(
  scope: Scope<V>,
  key: string,
  { eager = scope.defaults?.eager, signal, timeout }: LoadOptions,
): Read<V | Negative> {
  const { breaker } = scope.host;
  const share = eager === 0 ? undefined : eager;
  try {
    const call = signal && { signal };
    if (breaker.isProbing) {
      const kept = scope.findNear(key, Detail.value, call, share);
      return kept && scope.near!.valueIn<Negative>(kept, negative);
    }
    const waitMs =
      timeout === undefined ? breaker.slowMs : Math.min(breaker.slowMs, timeoutMsOf(timeout) / 2);
    return read<V, Negative>(scope, key, call, { eager: share, waitMs, ifNegative: negative });
  } catch {
    return undefined;
  }
}
