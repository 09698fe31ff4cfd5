/**
 * Delivers the outcomes of a node's calls to itself at the end of the tick. A loop that awaits such calls would otherwise
 * run on microtasks alone, and starve the links and the heartbeats.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Reply } from "./replies.ts";

export interface Resolvers {
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

/** Cancels the call's timeout, and runs `settle` at the end of the tick. */
export type Deliver = (settle: () => void) => void;

export class LocalOutcomes {
  readonly #runtime: Runtime;
  readonly #due: (() => void)[] = [];

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Calls `start`, and rejects the call unless that delivers an outcome within `timeoutMs`. */
  run(
    method: string,
    timeoutMs: number | undefined,
    call: Resolvers,
    start: (deliver: Deliver) => void,
  ): void {
    let timer: Timer | undefined;
    let isDelivered = false;
    start((settle) => {
      isDelivered = true;
      timer?.cancel();
      if (this.#due.push(settle) === 1) this.#runtime.soon(() => this.#flush());
    });
    if (isDelivered || timeoutMs === undefined) return;
    timer = this.#runtime.after(timeoutMs, () => {
      const message = `"${method}" did not end within ${Math.ceil(timeoutMs)} ms`;
      call.reject(new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "unknown" }));
    });
  }

  #flush(): void {
    for (const settle of this.#due.splice(0)) settle();
  }
}

/** Passes the outcome of a handler of `handle()` on unchanged. */
export function unchangedReply(
  call: Resolvers,
  deliver: Deliver,
): Pick<Reply, "result" | "thrown" | "failed"> {
  const thrown = (error: unknown): void => deliver(() => call.reject(error));
  return { result: (value) => deliver(() => call.resolve(value)), thrown, failed: thrown };
}
