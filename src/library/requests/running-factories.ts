/** Tracks, in the async context, the `getOrSet` factories that enclose a call and whether they read the cache. */
import { AsyncLocalStorage } from "node:async_hooks";
import { Basis } from "../../engine/operations/types/load-completion.ts";

export interface RunningFactory {
  readonly clusterId: string | object;
  readonly key: Buffer;
  /** See `SchemaVersion.text`. */
  readonly version: string;
  readonly call: { basis: Basis };
  /** When the factory started and when it times out, on the monotonic clock. */
  readonly startedAtMs: number;
  readonly untilMs: number;
  /** A factory's async context can outlive the factory, for example in the events of a connection that it opened. */
  isFinished: boolean;
}

const context = new AsyncLocalStorage<readonly RunningFactory[]>();
/** The number of running factories. While it is 0, reads skip the look-up of their async context. */
let runningCount = 0;
const none: readonly RunningFactory[] = [];

/** The running factories that enclose the current call, outermost first. */
export function enclosingFactories(): readonly RunningFactory[] {
  if (runningCount === 0) return none;
  const all = context.getStore() ?? none;
  return all.slice(all.findLastIndex(({ isFinished }) => isFinished) + 1);
}

/** Runs `work` with `factory` added to the enclosing factories. */
export function runFactory<T>(factory: RunningFactory, work: () => Promise<T>): Promise<T> {
  const finished = (): void => {
    factory.isFinished = true;
    runningCount--;
  };
  runningCount++;
  const result = context.run([...enclosingFactories(), factory], work);
  result.then(finished, finished);
  return result;
}

/** Runs `work` with `all` as its enclosing factories. */
export function runWithinFactories<T>(all: readonly RunningFactory[], work: () => T): T {
  return context.run(all, work);
}

/** Records that the enclosing factories read the cache, and returns whether there are any. */
export function recordRead(basis: Basis = Basis.cache): boolean {
  if (runningCount === 0) return false;
  let isInFactory = false;
  for (const factory of context.getStore() ?? none) {
    if (factory.isFinished) continue;
    isInFactory = true;
    if (basis > factory.call.basis) factory.call.basis = basis;
  }
  return isInFactory;
}
