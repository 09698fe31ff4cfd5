/** Tells the application if a node was declared dead because its event loop was blocked. */
import type { Runtime } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Log } from "../../telemetry/log.ts";

export interface BlockedLoopOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly config: Pick<NodeConfig, "heartbeatMs" | "leaseMs">;
  /** How long each hook has run in total. */
  hooksMs(): Readonly<Record<string, number>>;
}

/** A node learns of its death within this many leases of the block that caused it. */
const recentLeases = 3;

export class BlockedLoop {
  readonly #options: BlockedLoopOptions;
  #busyMs: number;
  #hooksMs: Readonly<Record<string, number>>;
  /** The latest block that was long enough for the lease to expire. */
  #block:
    | { readonly blockedMs: number; readonly hook: string | undefined; readonly atMs: number }
    | undefined;

  constructor(options: BlockedLoopOptions) {
    this.#options = options;
    this.#busyMs = options.runtime.loopBusyMs?.() ?? 0;
    this.#hooksMs = options.hooksMs();
  }

  /** Must be called by a timer at least once per heartbeat. A process that is paused while idle isn't busy. */
  sample(): void {
    const { config, runtime } = this.#options;
    const [busyMs, hooksMs] = [runtime.loopBusyMs?.() ?? 0, this.#options.hooksMs()];
    const blockedMs = Math.round(busyMs - this.#busyMs);
    if (blockedMs > config.leaseMs - config.heartbeatMs) {
      const hook = Object.keys(hooksMs).find((name) => hooksMs[name]! - this.#hooksMs[name]! > blockedMs / 3);
      this.#block = { blockedMs, hook, atMs: runtime.monotonicMs() };
    }
    [this.#busyMs, this.#hooksMs] = [busyMs, hooksMs];
  }

  /** Must be called when this node learns that it was declared dead. */
  fenced(): void {
    const { config, log, runtime } = this.#options;
    this.sample();
    if (this.#block === undefined) return;
    const { atMs, blockedMs, hook } = this.#block;
    this.#block = undefined;
    if (runtime.monotonicMs() - atMs > recentLeases * config.leaseMs) return;
    const during = hook === undefined ? "" : ` while ${hook} was running`;
    log.error(
      { event: "loop-blocked", blockedMs, hook },
      `the event loop was blocked for ${blockedMs} ms${during}, so this node's lease of ${config.leaseMs} ms expired and it lost its partitions`,
    );
  }
}
