/** `getOrSet`. A hit is one read: only a miss, a stale entry or a due refresh enters the single-flight code. */
import { keptAlive } from "../../base/runtime.ts";
import { Detail } from "../near/near-entry.ts";
import { unlessAborted } from "../options/calls.ts";
import type { LoadOptions } from "../options/load-options.ts";
import { type Negative, negative, type Read, read } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import type { Factory } from "./factory-call.ts";
import { FirstRead, isCircuitOpen } from "./first-read.ts";
import { load } from "./key-load.ts";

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
  const { runtime } = scope.host;
  const { forceFresh, signal } = options;
  const first = new FirstRead(scope, options);
  const found = forceFresh === true || signal?.aborted ? undefined : tryHit(scope, key, first);
  if (found === undefined)
    return keptAlive(runtime, load(scope, key, factory, options, { askedAtMs: runtime.monotonicMs() }));
  if (!(found instanceof Promise)) return Promise.resolve(countHit(scope, found));
  const askedAtMs = runtime.monotonicMs();
  // `miss` runs as a promise callback, so the factory inherits the caller's async context.
  const miss = (): Promise<V | undefined> => {
    const loaded = load(scope, key, factory, options, { askedAtMs, first });
    first.release();
    return keptAlive(runtime, loaded);
  };
  // The read continues after an abort, because it may bring a token that has to be released.
  const answer = found.then(
    (value) => (value === undefined || signal?.aborted ? miss() : countHit(scope, value)),
    miss,
  );
  return signal === undefined ? answer : unlessAborted(answer, signal, "none");
}

function countHit<V>({ counts }: Scope<V>, value: V | Negative): V | undefined {
  counts.hits++;
  return value === negative ? undefined : value;
}

/** Reads the cached value. A synchronous error counts as a miss, and is left for the load to report. */
function tryHit<V>(scope: Scope<V>, key: string, first: FirstRead): Read<V | Negative> {
  try {
    if (!isCircuitOpen(scope, key)) return read<V, Negative>(scope, key, undefined, first);
    const kept = scope.findNear(key, Detail.value, undefined, first);
    return kept && scope.near!.valueIn<Negative>(kept, negative);
  } catch {
    return undefined;
  }
}
