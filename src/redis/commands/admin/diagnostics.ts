/** Commands other than INFO that GUI tools use to inspect a server. */

import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";

/** Reports, for this node, the fields of Redis's MEMORY STATS that apply to ringcache. */
function memoryStats(call: Call): void {
  const { service, ring, budget } = call.context;
  const stats = ring === undefined ? undefined : service.stats();
  const bytes = stats?.memory_bytes ?? 0;
  const peakBytes = service.storageState()?.peakBytes ?? bytes;
  const count = (stats?.entries ?? 0) + (stats?.backup_entries ?? 0);
  const fields: readonly (readonly [string, number])[] = [
    ["peak.allocated", peakBytes],
    ["total.allocated", bytes],
    ["clients.normal", budget.heldBytes],
    ["overhead.total", budget.heldBytes],
    ["keys.count", count],
    ["keys.bytes-per-key", count === 0 ? 0 : Math.floor(bytes / count)],
    ["dataset.bytes", bytes],
  ];
  const { out } = call;
  out.map(fields.length + 1);
  for (const [name, value] of fields) {
    out.text(name);
    out.integer(value);
  }
  out.text("peak.percentage");
  out.double(peakBytes === 0 ? 100 : (100 * bytes) / peakBytes);
  call.end();
}

export const diagnosticCommands = defineCommands("server", {
  /** Every node is the master of its partitions. Partition replicas are not reported as Redis replicas. */
  role: {
    summary: "Reports this node as a master",
    since: "2.8.12",
    arity: 1,
    flags: "noscript loading stale fast",
    categories: "admin fast dangerous",
    handle(call) {
      const { out } = call;
      out.array(3);
      out.text("master");
      out.integer(0);
      out.array(0);
      call.end();
    },
  },
  "memory|stats": {
    summary: "Breaks down this node's memory use",
    since: "4.0.0",
    arity: 2,
    categories: "slow",
    tips: "nondeterministic_output request_policy:all_shards response_policy:special",
    handle: memoryStats,
  },
  "memory|purge": {
    summary: "Accepted for compatibility; has no effect",
    since: "4.0.0",
    arity: 2,
    categories: "slow",
    tips: "request_policy:all_shards response_policy:all_succeeded",
    handle: (call) => call.ok(),
  },
  "memory|doctor": {
    summary: "Refers to /metrics for memory use",
    since: "4.0.0",
    arity: 2,
    categories: "slow",
    tips: "nondeterministic_output request_policy:all_shards response_policy:special",
    handle: (call) => {
      call.out.verbatim("See GET /metrics in the HTTP API for this node's memory usage.\n");
      call.end();
    },
  },
  "memory|malloc-stats": {
    summary: "Reports that allocator statistics are unavailable",
    since: "4.0.0",
    arity: 2,
    categories: "slow",
    tips: "nondeterministic_output request_policy:all_shards response_policy:special",
    handle: (call) => call.text("Stats not supported for the current allocator"),
  },
});
