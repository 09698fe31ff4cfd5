/**
 * Delivers the outcomes of a node's calls to itself at the end of the tick. A loop that awaits such calls would otherwise
 * run on microtasks alone, and starve the links and the heartbeats.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";

export interface Resolvers {
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export class LocalOutcomes {
  readonly #runtime: Runtime;
  readonly #due: (() => void)[] = [];

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Wraps the resolvers of a call, which is rejected after `timeoutMs` if that is given. */
  of(method: string, timeoutMs: number | undefined, call: Resolvers): Resolvers & { cancelTimeout(): void } {
    const timer =
      timeoutMs === undefined
        ? undefined
        : this.#runtime.after(timeoutMs, () => {
            const message = `"${method}" did not end within ${Math.ceil(timeoutMs)} ms`;
            call.reject(new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "unknown" }));
          });
    const deliver = (settle: () => void): void => {
      timer?.cancel();
      if (this.#due.push(settle) === 1) this.#runtime.soon(() => this.#flush());
    };
    return {
      resolve: (value) => deliver(() => call.resolve(value)),
      reject: (error) => deliver(() => call.reject(error)),
      cancelTimeout: () => timer?.cancel(),
    };
  }

  #flush(): void {
    for (const settle of this.#due.splice(0)) settle();
  }
}
