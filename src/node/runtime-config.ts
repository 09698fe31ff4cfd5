/**
 * The settings that can change while a node runs. Cluster-wide ones are overrides in the partition map, so they reach nodes
 * that join or restart later, and survive whatever the map survives. They take precedence over each node's own options.
 */
import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime, raceTimeout, sleep } from "../base/runtime.ts";
import { nodesOf, poll } from "../reports/poll.ts";
import type { Overrides } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";
import type { StoreMemory } from "../storage/memory.ts";
import type { Log, LogControl, LogThreshold } from "../telemetry/log.ts";
import { type SlowLog, slowEntriesMax } from "../telemetry/slow-log.ts";

const confirmMethod = "cache.confirmOverrides";
const retryMs = 50;

/** These property names are stored in the partition map. */
export interface ClusterSettings {
  /** The letters of `notify-keyspace-events`. */
  readonly notify?: string | undefined;
  /** One of {@link redisLogLevels}. */
  readonly logLevel?: string | undefined;
  /** Negative: the slow log is off. */
  readonly slowLogThresholdUs?: number | undefined;
  readonly slowLogEntriesMax?: number | undefined;
}

/** A property that is present but undefined resets that setting to each node's own option. */
export interface Settings extends ClusterSettings {
  /** Applies only to this node, until it restarts. */
  readonly maxMemoryBytes?: number | undefined;
}

export const redisLogLevels: ReadonlyMap<string, LogThreshold> = new Map([
  ["debug", "debug"],
  ["verbose", "info"],
  ["notice", "info"],
  ["warning", "warn"],
  ["nothing", "silent"],
]);

export interface RuntimeConfigOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Absent if the application owns the logger. */
  readonly logControl?: LogControl | undefined;
  readonly slowLog: SlowLog;
  readonly memory: StoreMemory;
  memoryLimitChanged(): void;
}

export class RuntimeConfig {
  readonly #options: RuntimeConfigOptions;
  readonly #own: { readonly slowLogThresholdMs: number; readonly maxMemoryBytes: number };
  readonly #listeners = new Set<() => Promise<void>>();
  #overrides: ClusterSettings = {};
  #applied: Promise<unknown> = Promise.resolve();

  constructor(options: RuntimeConfigOptions) {
    const { ring, slowLog, memory } = options;
    this.#options = options;
    this.#own = { slowLogThresholdMs: slowLog.thresholdMs, maxMemoryBytes: memory.limitBytes };
    this.#apply();
    ring.on("map", () => this.#apply());
    ring.handle<number, void>(confirmMethod, async (epoch) => {
      await ring.waitForEpoch(epoch, ring.config.requestDeadlineMs);
      await this.#applied;
    });
  }

  get overrides(): ClusterSettings {
    return this.#overrides;
  }

  get memoryLimitBytes(): number {
    return this.#options.memory.limitBytes;
  }

  /** The log level, under its Redis name. */
  get logLevel(): string {
    const own = this.#options.logControl?.initial ?? "info";
    const names = { debug: "debug", info: "notice", warn: "warning", error: "warning", silent: "nothing" };
    return this.#overrides.logLevel ?? names[own];
  }

  /** The listener resolves once the current overrides are in force. */
  onChange(listener: () => Promise<void>): void {
    this.#listeners.add(listener);
  }

  /**
   * Resolves when the settings are in force on all reachable nodes. Throws DEADLINE_EXCEEDED if the
   * coordination store doesn't confirm them.
   */
  async set(settings: Settings): Promise<void> {
    const { maxMemoryBytes = this.#own.maxMemoryBytes, ...changes } = settings;
    const isClusterWide = Object.keys(changes).length > 0;
    if (isClusterWide) await keptAlive(this.#options.runtime, this.#publish(changes));
    if ("maxMemoryBytes" in settings) this.#limitMemory(maxMemoryBytes);
    if (isClusterWide) await keptAlive(this.#options.runtime, this.#confirm());
  }

  async #publish(changes: ClusterSettings): Promise<void> {
    const { ring, runtime } = this.#options;
    let isLate = false;
    // Publish even if nothing seems to change: only a successful write proves that this node's map is the
    // latest.
    const published = ring.publishOverrides((current) => (isLate ? undefined : merged(current, changes)));
    await raceTimeout(runtime, published, ring.config.requestDeadlineMs, () => {
      isLate = true;
      const why = "the coordination store did not confirm the settings in time";
      throw new RingcacheError("DEADLINE_EXCEEDED", why, { outcome: "unknown" });
    });
  }

  /** A node that doesn't answer in time applies the overrides when it gets the map. */
  async #confirm(): Promise<void> {
    const { ring, runtime } = this.#options;
    const question = { method: confirmMethod, payload: ring.map.epoch };
    const endMs = runtime.monotonicMs() + ring.config.requestDeadlineMs;
    for (let waiting = nodesOf(ring); waiting.length > 0 && runtime.monotonicMs() < endMs;) {
      const { missing } = await poll(ring, question, waiting);
      if (missing.length > 0) await sleep(runtime, retryMs);
      waiting = nodesOf(ring).filter((node) => missing.includes(node));
    }
  }

  #apply(): void {
    const { ring, log, logControl, slowLog } = this.#options;
    // `nestedLoads` is no setting: see `awaitsNestedLoad`.
    const { nestedLoads: _, ...settings } = ring.map.overrides ?? {};
    const overrides: ClusterSettings = settings;
    if (isDeepStrictEqual(overrides, this.#overrides)) return;
    this.#overrides = overrides;
    log.info(
      { event: "config-overridden", overrides },
      "settings from CONFIG SET override this node's options",
    );
    const { logLevel = "", slowLogThresholdUs: us, slowLogEntriesMax = slowEntriesMax } = overrides;
    logControl?.set(redisLogLevels.get(logLevel) ?? logControl.initial);
    if (us === undefined) slowLog.thresholdMs = this.#own.slowLogThresholdMs;
    else slowLog.thresholdMs = us < 0 ? Number.POSITIVE_INFINITY : us / 1_000;
    slowLog.resize(slowLogEntriesMax);
    this.#applied = Promise.all(Array.from(this.#listeners, (listener) => listener()));
  }

  #limitMemory(limitBytes: number): void {
    const { ring, log, memory, memoryLimitChanged } = this.#options;
    if (limitBytes === memory.limitBytes) return;
    memory.limitBytes = limitBytes;
    log.info(
      { event: "memory-limit-changed", maxMemoryBytes: limitBytes },
      "CONFIG SET changed this node's memory limit",
    );
    memoryLimitChanged();
    if (!ring.isClient) ring.announceMemory(limitBytes);
  }
}

function merged(current: Overrides, changes: ClusterSettings): Overrides {
  const entries = Object.entries({ ...current, ...changes }).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries) as Overrides;
}
