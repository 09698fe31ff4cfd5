/** The `getOrSet` factories that enclose a call, tracked in the async context, and what they have read from the cache. */
import { AsyncLocalStorage } from "node:async_hooks";
import { Basis } from "../../cache/operations/types/load-completion.ts";

export interface RunningFactory {
  readonly clusterId: string | object;
  readonly key: Buffer;
  readonly call: { basis: Basis };
  /** When the factory started and, below, when it times out. Both are on the monotonic clock. */
  readonly startedAtMs: number;
  readonly untilMs: number;
  /** Its async context can outlive it, for example in the events of a connection that it opened. */
  isFinished: boolean;
}

const context = new AsyncLocalStorage<readonly RunningFactory[]>();
/** Saves reads the look-up of their context while no factory runs. */
let runningCount = 0;
const none: readonly RunningFactory[] = [];

/** The running factories that enclose the current call, outermost first. */
export function enclosingFactories(): readonly RunningFactory[] {
  const all = context.getStore() ?? none;
  return all.slice(all.findLastIndex(({ isFinished }) => isFinished) + 1);
}

/** Runs `make` as that factory, inside the enclosing ones. */
export function runFactory<T>(factory: RunningFactory, make: () => Promise<T>): Promise<T> {
  const finished = (): void => {
    factory.isFinished = true;
    runningCount--;
  };
  runningCount++;
  const made = context.run([...enclosingFactories(), factory], make);
  made.then(finished, finished);
  return made;
}

/** Runs `make` with `all` as its enclosing factories. */
export function runWithinFactories<T>(all: readonly RunningFactory[], make: () => T): T {
  return context.run(all, make);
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
