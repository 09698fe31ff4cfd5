/** `getOrSet`. A hit is one read: only a miss, a stale entry or a due refresh enters the single-flight code. */
import { keptAlive } from "../../base/runtime.ts";
import { Detail } from "../near/near-entry.ts";
import { Weight } from "../node/call-budget.ts";
import { unlessAborted } from "../options/calls.ts";
import { snapshotOf } from "../options/entry-options.ts";
import type { LoadOptions } from "../options/load-options.ts";
import { type Negative, negative, type Read, read } from "../requests/reading.ts";
import { enclosingFactories } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import type { Factory } from "./factory-call.ts";
import { FirstRead, isCircuitOpen } from "./first-read.ts";
import { load } from "./key-load.ts";

const noOptions: LoadOptions = {};

/**
 * See `Cache.getOrSet`, which checks the arguments. This can throw synchronously, because making it `async` would
 * add promises to every hit. `onWait` is called at once, unless the value is at hand.
 */
export function getOrSet<V>(
  scope: Scope<V>,
  key: string,
  factory: Factory<V>,
  given: LoadOptions = noOptions,
  onWait?: () => void,
): Promise<V | undefined> {
  const { runtime, handle } = scope.host;
  const { calls } = handle;
  const isFull = calls.isFull();
  const { forceFresh, signal } = given;
  const first = new FirstRead(scope, given);
  const found = forceFresh === true || signal?.aborted ? undefined : tryHit(scope, key, first, isFull);
  if (found !== undefined && !(found instanceof Promise)) return Promise.resolve(countHit(scope, found));
  onWait?.();
  const options = snapshotOf(given);
  if (isFull) return bypass(scope, key, factory, options);
  const askedAtMs = runtime.monotonicMs();
  if (!(found instanceof Promise))
    return keptAlive(runtime, calls.track(load(scope, key, factory, options, { askedAtMs }), Weight.load));
  // Every read of a burst may miss, so its load is counted in advance.
  calls.take(Weight.load);
  // `miss` runs as a promise callback, so the factory inherits the caller's async context.
  const miss = (): Promise<V | undefined> => {
    const loaded = load(scope, key, factory, options, { askedAtMs, first });
    first.release();
    calls.release(Weight.load);
    return keptAlive(runtime, calls.track(loaded, Weight.load));
  };
  // The read continues after an abort, because it may bring a token that has to be released.
  const answer = found.then((value) => {
    if (value === undefined || signal?.aborted) return miss();
    calls.release(Weight.load);
    return countHit(scope, value);
  }, miss);
  return signal === undefined ? answer : unlessAborted(answer, signal, "none");
}

/** Runs the factory as in an outage, because the budget for calls is full. */
function bypass<V>(
  scope: Scope<V>,
  key: string,
  factory: Factory<V>,
  options: LoadOptions,
): Promise<V | undefined> {
  const { runtime, handle } = scope.host;
  const { calls } = handle;
  const { forceFresh, whenUnavailable = scope.defaults?.whenUnavailable } = options;
  if (whenUnavailable === "throw" || forceFresh === true) return calls.refusal();
  const start = { askedAtMs: runtime.monotonicMs(), bypassedBy: calls.error };
  const run = (): Promise<V | undefined> => keptAlive(runtime, load(scope, key, factory, options, start));
  return calls.runLoad(run, Weight.load, mayWaitForTurn(options));
}

/** A call with a limit of its own may not. Nor may a nested one, because the loads that fill the budget may be waiting for it. */
export function mayWaitForTurn({ signal, timeout }: LoadOptions): boolean {
  return signal === undefined && timeout === undefined && enclosingFactories().length === 0;
}

function countHit<V>({ counts }: Scope<V>, value: V | Negative): V | undefined {
  counts.hits++;
  return value === negative ? undefined : value;
}

/** Reads the cached value. A synchronous error counts as a miss, and is left for the load to report. */
function tryHit<V>(scope: Scope<V>, key: string, first: FirstRead, isFull: boolean): Read<V | Negative> {
  try {
    if (!isFull && !isCircuitOpen(scope, key)) return read<V, Negative>(scope, key, undefined, first);
    const kept = scope.findNear(key, Detail.value, undefined, first);
    return kept && scope.near!.valueIn<Negative>(kept, negative);
  } catch {
    return undefined;
  }
}
