/**
 * Process-level metrics. All nodes in a process share one set, because each collector costs a timer and an
 * observer.
 */
import type { Registry } from "prom-client";
import { type Runtime, sleep } from "../../base/runtime.ts";

/**
 * prom-client is imported this long after startup, because it would take a tenth of the startup time. The
 * import can't wait for the first scrape: file descriptors may have run out by then, or the package may have been
 * replaced.
 */
const loadAfterMs = 5_000;

/** At the default of 10 ms, probing would be most of an idle node's work. */
const loopProbeMs = 100;

const logDropped = {
  name: "ringcache_log_dropped_total",
  help: "Log lines dropped because the disk was full or stdout was not being read.",
} as const;
const internalErrors = {
  name: "ringcache_defects_total",
  help: "Internal errors that failed one request, link or partition.",
} as const;
const connectionsRefused = {
  name: "ringcache_connections_refused_total",
  help: "Connections refused, or closed while idle, at the connection limit, by `door`.",
} as const;

const authFailures = {
  name: "ringcache_auth_failures_total",
  help: "Failed logins, by `door`.",
} as const;
const redisRefusals = {
  name: "ringcache_redis_refusals_total",
  help: "Redis requests refused as unsupported or too large, by `kind`: `command`, `database`, `script` or `limit`.",
} as const;

/**
 * ringcache's own process metrics, and those of prom-client that are useful to operators. The help and advice
 * are for the documentation.
 */
export const processMetrics = {
  [logDropped.name]: {
    help: logDropped.help,
    advice: "The node is unaffected.",
  },
  [internalErrors.name]: {
    help: internalErrors.help,
    advice: "The first of each kind is logged as `defect-survived`.",
  },
  [connectionsRefused.name]: {
    help: connectionsRefused.help,
    advice: "",
  },
  [authFailures.name]: {
    help: authFailures.help,
    advice: "Indicates an outdated password or a guessing attack.",
  },
  [redisRefusals.name]: {
    help: redisRefusals.help,
    advice: "Some clients hide these errors. `redis-refused` in the log has the details.",
  },
  process_cpu_seconds_total: {
    help: "CPU time of the process.",
    advice: "A node uses little more than one core. At a rate near 1, the node is saturated: add nodes.",
  },
  process_cpu_user_seconds_total: { help: "User CPU time.", advice: "" },
  process_cpu_system_seconds_total: { help: "System CPU time.", advice: "" },
  process_start_time_seconds: {
    help: "Process start time, in Unix seconds.",
    advice: "",
  },
  process_resident_memory_bytes: {
    help: "Resident memory.",
    advice:
      "Reaches `--max-memory` plus 100 to 250 MB and doesn't shrink. If it nears the container limit, lower `--max-memory`.",
  },
  process_virtual_memory_bytes: { help: "Virtual memory.", advice: "" },
  process_heap_bytes: { help: "Size of the process's data segment.", advice: "" },
  process_open_fds: { help: "Open file descriptors.", advice: "" },
  process_max_fds: {
    help: "File descriptor limit.",
    advice: "",
  },
  nodejs_eventloop_lag_seconds: { help: "Event loop lag at the time of the scrape.", advice: "" },
  nodejs_eventloop_lag_min_seconds: {
    help: "Minimum event loop delay since the last scrape. The delay statistics include the 0.1 s sampling interval.",
    advice: "",
  },
  nodejs_eventloop_lag_max_seconds: {
    help: "Maximum event loop delay.",
    advice: "Near the lease (3 s), the node risks being declared dead. Check for CPU starvation or swapping.",
  },
  nodejs_eventloop_lag_mean_seconds: { help: "Mean event loop delay.", advice: "" },
  nodejs_eventloop_lag_stddev_seconds: { help: "Standard deviation of the event loop delay.", advice: "" },
  nodejs_eventloop_lag_p50_seconds: { help: "Median event loop delay.", advice: "" },
  nodejs_eventloop_lag_p90_seconds: { help: "p90 event loop delay.", advice: "" },
  nodejs_eventloop_lag_p99_seconds: {
    help: "p99 event loop delay.",
    advice: "Values well above 0.1 indicate overload or very large values.",
  },
  nodejs_heap_size_total_bytes: { help: "V8 heap size. Entries are stored outside the heap.", advice: "" },
  nodejs_heap_size_used_bytes: {
    help: "V8 heap in use.",
    advice: "Normally tens of megabytes, more while operations are queued. Please report unbounded growth.",
  },
  nodejs_external_memory_bytes: {
    help: "Off-heap buffer memory tracked by V8.",
    advice: "",
  },
  nodejs_gc_duration_seconds: {
    help: "Garbage collection duration, by `kind`.",
    advice: "Normally milliseconds; `major` collections are rare.",
  },
} as const;

/** The process's own counters. */
export interface ProcessCounts {
  readonly log: { readonly dropped: number; readonly internalErrors: { readonly count: number } };
  /** The servers that have been started so far. */
  readonly servers: readonly {
    readonly kind: "http" | "redis";
    readonly refused: number;
    readonly authFailures: number;
    readonly refusals?: Readonly<Record<string, number>>;
  }[];
}

export class ProcessExposition {
  readonly #runtime: Runtime;
  readonly #counts: ProcessCounts;
  #registry: Promise<Registry> | undefined;

  constructor(runtime: Runtime, counts: ProcessCounts) {
    this.#runtime = runtime;
    this.#counts = counts;
    runtime.after(loadAfterMs, () => void load().catch(() => {}));
  }

  /**
   * The current metrics. Event loop delays cover the time since the previous call. Measuring starts with the
   * first call, because only scrapes need them.
   */
  async text(): Promise<string> {
    this.#registry ??= openRegistry(this.#runtime, this.#counts);
    return (await this.#registry).metrics();
  }
}

const load = (): Promise<typeof import("prom-client")> => import("prom-client");

async function openRegistry(runtime: Runtime, { log, servers }: ProcessCounts): Promise<Registry> {
  const { Counter, collectDefaultMetrics, Registry } = await load();
  const registry = new Registry();
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: loopProbeMs });
  const registers = [registry];
  new Counter({
    ...logDropped,
    registers,
    collect() {
      this.reset();
      this.inc(log.dropped);
    },
  });
  new Counter({
    ...internalErrors,
    registers,
    collect() {
      this.reset();
      this.inc(log.internalErrors.count);
    },
  });
  new Counter({
    ...connectionsRefused,
    registers,
    labelNames: ["door"],
    collect() {
      this.reset();
      for (const { kind, refused } of servers) this.inc({ door: kind }, refused);
    },
  });
  new Counter({
    ...authFailures,
    registers,
    labelNames: ["door"],
    collect() {
      this.reset();
      for (const server of servers) this.inc({ door: server.kind }, server.authFailures);
    },
  });
  new Counter({
    ...redisRefusals,
    registers,
    labelNames: ["kind"],
    collect() {
      this.reset();
      for (const { refusals = {} } of servers) {
        for (const [kind, count] of Object.entries(refusals)) this.inc({ kind }, count);
      }
    },
  });
  for (const { name } of registry.getMetricsAsArray()) {
    if (!Object.hasOwn(processMetrics, name)) registry.removeSingleMetric(name);
  }
  // Wait for a few probes. Before the first one, the reported event loop delay would be 292 years.
  await sleep(runtime, 3 * loopProbeMs);
  return registry;
}
