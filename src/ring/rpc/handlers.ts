/** The application's handlers, and the async context in which they run. */
import { AsyncLocalStorage } from "node:async_hooks";
import { inNeutralContext } from "../../base/neutral-context.ts";

export interface CallContext {
  /** The id of the calling node. */
  readonly from: string;
}

/** The caller and the handler agree on the types; the ring only carries the values. */
export type Handler<P = unknown, R = unknown> = (payload: P, context: CallContext) => R | Promise<R>;

/** The context of a call to one of `handlers`. */
export interface KeyContext extends CallContext {
  /** The key that was passed to `callOwner`, as text. */
  readonly key: string;
  readonly partition: number;
  /** The partition's ownership token, as the hooks get it. */
  readonly token: string;
  /** Aborts when this node gives the partition up. */
  readonly signal: AbortSignal;
}

/** A `serial` handler is one of `handlers`: it needs a key, and has that key to itself while it runs. */
export type Registered =
  | { readonly isSerial: false; readonly run: Handler }
  | { readonly isSerial: true; readonly run: (payload: unknown, context: KeyContext) => unknown };

/** One execution of a serial handler. */
export interface Execution {
  readonly method: string;
  /** That of its call. */
  readonly depth: number;
  /** The execution whose handler made the call, if that is in this process. */
  parent: Execution | undefined;
  /** A handler's async context can outlive it, for example in a timer that it started. */
  isOver: boolean;
}

const executions = new AsyncLocalStorage<Execution>();

/** Runs a handler in an async context that has nothing but its execution, or that of the handler that called it. */
export function runHandler(execution: Execution | undefined, handle: () => unknown): unknown {
  return inNeutralContext(execution === undefined ? handle : () => executions.run(execution, handle));
}

/** The execution of the running handler that encloses the current code. */
export function currentExecution(): Execution | undefined {
  const execution = executions.getStore();
  return execution?.isOver === false ? execution : undefined;
}
