import type { NearConsistency } from "../config/release.ts";
import type { BufferBudget } from "../net/buffer-budget.ts";
import type { RingOptions } from "../ring/ring-options.ts";
import type { StoreMemory } from "../storage/memory.ts";
import type { LogControl } from "../telemetry/log.ts";
import type { Namespaces } from "../telemetry/metrics/namespaces.ts";
import type { OperationSpans } from "../telemetry/tracing.ts";
import type { ScriptSetup } from "./cache-service.ts";
import type { NodeHooks } from "./hook-access.ts";
import type { DataOptions } from "./persistence/persistence.ts";

/** The ring's options plus the cache's own. The cache supplies the partition host itself. */
export interface CacheNodeOptions
  extends Omit<RingOptions, "host" | "closed" | "handlers" | keyof NodeHooks>,
    NodeHooks {
  /** Whether operations are counted and timed. Default: true. Benchmarks turn it off to measure the overhead. */
  readonly counts?: boolean;
  /** Interval between samples of the node. Default: one second. For the simulator, which doesn't read the samples. */
  readonly sampleEveryMs?: number;
  /** Lets CONFIG SET change the log level; absent if the application owns the logger. */
  readonly logControl?: LogControl;
  /** Creates trace spans for operations. Default: no tracing. */
  readonly spans?: OperationSpans | undefined;
  /** Where partitions are persisted. Default: in memory only. */
  readonly data?: DataOptions | undefined;
  /** The consistency mode of the near cache (see `node/near/`). Default: no near cache. */
  readonly near?: NearConsistency | undefined;
  /** The node runs on a thread of its own, and its near cache is on the application's. Default: false. */
  readonly isThread?: boolean;
  /** From a Redis server that has started first. The node then runs scripts as soon as it is a member, and advertises that. */
  readonly scripts?: ScriptSetup | undefined;
  /** Counters that the library began to use before the node started. Default: new counters. */
  readonly namespaces?: Namespaces;
  /** The budget for the buffers of the node and its servers, excluding entries. Default: a new budget. */
  readonly budget?: BufferBudget;
  /** For the simulator, which raises the limit of a running node. Default: a new one with the configured limit. */
  readonly memory?: StoreMemory;
  /** For the simulator: how much the process can still grow. Default: what its container or machine allows. */
  readonly spareBytes?: () => number;
  /** Warnings about secret and certificate files that the caller has opened and can't reload. */
  readonly fileWarnings?: () => readonly string[];
}
