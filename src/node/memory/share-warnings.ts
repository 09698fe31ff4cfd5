/** Warns, in the status and the log, before the exempt share is full and while counters exceed theirs. */

import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import type { Stores } from "../partition/stores.ts";

const exemptPercent = 80;
const logEveryMs = 3_600_000;
/** How long the status reports an eviction of counters. */
const evictionShownMs = 60_000;

interface Warning {
  readonly event: "exempt-memory-low" | "counters-evicted";
  readonly text: string;
  readonly throttle: LogThrottle;
}

export interface ShareWarningsOptions {
  readonly node: string;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly stores: Stores;
}

export class ShareWarnings {
  readonly #options: ShareWarningsOptions;
  readonly #exempt: Warning;
  readonly #counters: Warning;
  #evictedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: ShareWarningsOptions) {
    this.#options = options;
    const remedy = "raise --max-memory (maxMemory in the library), add a node";
    this.#exempt = {
      event: "exempt-memory-low",
      throttle: new LogThrottle(logEveryMs),
      text: `sessions and other entries that are exempt from eviction use over ${exemptPercent}% of the memory available to them on ${options.node}, and new ones fail with MEMORY_FULL at 100%: ${remedy}, store fewer, or shorten their TTL`,
    };
    this.#counters = {
      event: "counters-evicted",
      throttle: new LogThrottle(logEveryMs),
      text: `rate-limit counters exceed their share of memory on ${options.node}, so those of the least active clients are reset early: ${remedy}, or shorten the windows`,
    };
  }

  get current(): string[] {
    const hasEvicted = this.#options.runtime.monotonicMs() - this.#evictedAtMs < evictionShownMs;
    return [...(this.#isExemptLow ? [this.#exempt.text] : []), ...(hasEvicted ? [this.#counters.text] : [])];
  }

  /** Called after every write, because a burst could fill the share between two periodic checks. */
  check(): void {
    if (this.#isExemptLow) this.#log(this.#exempt);
  }

  countersEvicted(): void {
    this.#evictedAtMs = this.#options.runtime.monotonicMs();
    this.#log(this.#counters);
  }

  get #isExemptLow(): boolean {
    const { stores } = this.#options;
    const { memory } = stores;
    if (memory.exemptBytes === 0) return false;
    // Without eviction there is no share, and exempt entries get what the others leave.
    const availableBytes =
      stores.eviction === "none" ? memory.exemptBytes - memory.excessBytes : stores.exemptBytesMax;
    return 100 * memory.exemptBytes > exemptPercent * availableBytes;
  }

  #log({ event, text, throttle }: Warning): void {
    const { runtime, log, stores } = this.#options;
    if (throttle.admit(runtime.monotonicMs()) === 0) return;
    log.warn({ event, maxMemoryBytes: stores.memory.limitBytes }, text);
  }
}
