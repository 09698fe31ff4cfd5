/** Reports the serial handlers that have held their key for longer than the request deadline, so that other calls to it fail. */
import { counted } from "../../base/counted.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

interface Call {
  readonly method: string;
  readonly partition: number;
}

export class SlowHandlers {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #limitMs: number;
  /** When each running handler started, oldest first. */
  readonly #startedAtMs = new Map<Call, number>();
  /** The handlers that started up to this time have been logged. */
  #loggedUntilMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(runtime: Runtime, log: Log, limitMs: number) {
    this.#runtime = runtime;
    this.#log = log;
    this.#limitMs = limitMs;
  }

  started(call: Call): void {
    this.#startedAtMs.set(call, this.#runtime.monotonicMs());
    this.#timer ??= this.#runtime.after(this.#limitMs / 5, () => this.#check());
  }

  ended(call: Call): void {
    this.#startedAtMs.delete(call);
  }

  /** One sentence for each method. */
  warnings(node: string): string[] {
    const nowMs = this.#runtime.monotonicMs();
    return Array.from(this.#byMethod(Number.NEGATIVE_INFINITY, nowMs - this.#limitMs), ([method, calls]) => {
      const seconds = Math.floor((nowMs - this.#startedAtMs.get(calls[0]!)!) / 1_000);
      return `the handler "${method}" of ${node} has been running for ${seconds} s, and blocks ${counted(calls.length, "key")}`;
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    const untilMs = this.#runtime.monotonicMs() - this.#limitMs;
    for (const [method, calls] of this.#byMethod(this.#loggedUntilMs, untilMs)) {
      this.#log.warn(
        { event: "handler-stuck", method, partitions: [...new Set(calls.map(({ partition }) => partition))] },
        `the handler "${method}" has been running for over ${this.#limitMs} ms, and blocks ${counted(calls.length, "key")}`,
      );
    }
    this.#loggedUntilMs = untilMs;
    this.#timer =
      this.#startedAtMs.size === 0 ? undefined : this.#runtime.after(this.#limitMs / 5, () => this.#check());
  }

  /** The running calls that started after `afterMs`, and no later than `untilMs`. */
  #byMethod(afterMs: number, untilMs: number): Map<string, Call[]> {
    const found = new Map<string, Call[]>();
    for (const [call, atMs] of this.#startedAtMs) {
      if (atMs > untilMs) break;
      if (atMs <= afterMs) continue;
      if (!found.has(call.method)) found.set(call.method, []);
      found.get(call.method)!.push(call);
    }
    return found;
  }
}
