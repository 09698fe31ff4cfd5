/** INFO: the sections and fields that tools look at, for this node. */

import { cpuSeconds, residentBytes } from "../../../base/machine.ts";
import type { EvictionPolicy } from "../../../config/config.ts";
import { nodeIdOf } from "../../cluster/cluster-map.ts";
import { portOf } from "../../execution/context.ts";
import type { RedisContext, Session } from "../../execution/session.ts";
import { hubOf } from "../../pubsub/hub.ts";
import { redisVersion } from "../../registry/version.ts";
import { scriptingOf } from "../../scripting/scripting.ts";

/** Redis's closest equivalents. Like LFU, S3-FIFO keeps what is used most often. */
export const policyNames: Readonly<Record<EvictionPolicy, string>> = {
  "s3-fifo": "allkeys-lfu",
  lru: "allkeys-lru",
  none: "noeviction",
};

type Fields = Readonly<Record<string, string | number>>;

const sections: Readonly<Record<string, { title: string; fields: (session: Session) => Fields }>> = {
  server: { title: "Server", fields: server },
  clients: { title: "Clients", fields: ({ context }) => clients(context) },
  memory: { title: "Memory", fields: ({ context }) => memory(context) },
  persistence: { title: "Persistence", fields: ({ context }) => persistence(context) },
  stats: { title: "Stats", fields: ({ context }) => statistics(context) },
  replication: { title: "Replication", fields: ({ context }) => replication(context) },
  cpu: { title: "CPU", fields: cpu },
  modules: { title: "Modules", fields: () => ({}) },
  commandstats: { title: "Commandstats", fields: ({ context }) => commandStatistics(context) },
  errorstats: { title: "Errorstats", fields: ({ context }) => errorStatistics(context) },
  cluster: {
    title: "Cluster",
    fields: ({ isClusterAware }) => ({ cluster_enabled: isClusterAware ? 1 : 0 }),
  },
  keyspace: { title: "Keyspace", fields: keyspace },
};

/**
 * `names` are lower-case section names; an empty list selects the default sections. Each section appears
 * once, in the order above.
 */
export function infoText(session: Session, names: readonly string[]): string {
  const isAll = names.includes("all") || names.includes("everything");
  const isUsual = names.length === 0 || names.includes("default");
  return Object.entries(sections)
    .filter(([name]) => isAll || (isUsual && name !== "commandstats") || names.includes(name))
    .map(([, { title, fields }]) => {
      const lines = Object.entries(fields(session)).map(([name, value]) => `${name}:${value}\r\n`);
      return `# ${title}\r\n${lines.join("")}`;
    })
    .join("\r\n");
}

function server({ context, isClusterAware }: Session): Fields {
  const { runtime, statistics: counted, service } = context;
  const seconds = Math.floor((runtime.monotonicMs() - counted.startedMs) / 1000);
  return {
    redis_version: redisVersion,
    redis_build_id: "ringcache",
    redis_mode: isClusterAware ? "cluster" : "standalone",
    os: `${process.platform} ${process.arch}`,
    arch_bits: /64|s390x/.test(process.arch) ? 64 : 32,
    multiplexing_api: "libuv",
    process_id: process.pid,
    run_id: nodeIdOf(`${service.nodeId} ${counted.startedWallMs}`),
    tcp_port: portOf(context, isClusterAware),
    server_time_usec: Math.floor(runtime.wallMs() * 1000),
    uptime_in_seconds: seconds,
    uptime_in_days: Math.floor(seconds / 86_400),
    executable: process.execPath,
    config_file: "",
  };
}

function clients({ sessions, limits, tracked }: RedisContext): Fields {
  let subscribed = 0;
  for (const session of sessions.values()) if (session.subscriptions > 0) subscribed++;
  return {
    connected_clients: sessions.size,
    maxclients: limits.clientsMax,
    blocked_clients: 0,
    tracking_clients: tracked.clients,
    pubsub_clients: subscribed,
  };
}

function memory(context: RedisContext): Fields {
  const { service, ring } = context;
  const stats = ring === undefined ? undefined : service.stats();
  const used = stats?.memory_bytes ?? 0;
  const state = service.storageState();
  const peak = state?.peakBytes ?? used;
  const max = stats?.memory_max_bytes ?? 0;
  return {
    used_memory: used,
    used_memory_human: human(used),
    used_memory_rss: residentBytes(),
    used_memory_peak: peak,
    used_memory_peak_human: human(peak),
    used_memory_dataset: used,
    number_of_cached_scripts: scriptingOf(context)?.cache.size ?? 0,
    maxmemory: max,
    maxmemory_human: human(max),
    ...(state && { maxmemory_policy: policyNames[state.eviction] }),
    mem_allocator: "ringcache",
  };
}

function human(bytes: number): string {
  const units = ["B", "K", "M", "G"];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  return `${unit === 0 ? value : value.toFixed(2)}${units[unit]}`;
}

/** The journal is reported as an append-only file. */
function persistence({ service, ring }: RedisContext): Fields {
  const disk = service.storageState()?.disk;
  return {
    // Clients check this before they send commands, and a node that has not joined can't serve them.
    loading: ring === undefined ? 1 : 0,
    aof_enabled: disk === undefined ? 0 : 1,
    ...(disk && {
      aof_last_write_status: disk.hasFailed || disk.isFull ? "err" : "ok",
      aof_current_size: disk.checkpointBytes + disk.journalBytes,
      aof_base_size: disk.checkpointBytes,
    }),
  };
}

/** The counter values at the last CONFIG RESETSTAT, which {@link statistics} subtracts. */
const countersAtReset = new WeakMap<RedisContext, Readonly<Record<string, number>>>();

/** Resets all INFO counters to 0. */
export function resetStatistics(context: RedisContext): void {
  countersAtReset.set(context, countedSoFar(context));
  context.counts.reset();
}

function countedSoFar({ statistics: counted, counts, service, ring }: RedisContext): Record<string, number> {
  const stats = ring === undefined ? undefined : service.stats();
  return {
    total_connections_received: counted.connections,
    total_commands_processed: counted.commands,
    total_net_input_bytes: counted.bytesIn,
    total_net_output_bytes: counted.bytesOut,
    rejected_connections: counted.rejected,
    expired_keys: stats?.total_expired_by_ttl ?? 0,
    evicted_keys: stats?.total_evicted ?? 0,
    keyspace_hits: stats?.total_hits ?? 0,
    keyspace_misses: stats?.total_misses ?? 0,
    total_error_replies: counts.errorCount,
  };
}

function statistics(context: RedisContext): Fields {
  const before = countersAtReset.get(context);
  const counted = Object.entries(countedSoFar(context)).map(([name, count]) => [
    name,
    count - (before?.[name] ?? 0),
  ]);
  const { channels, patterns, shards } = hubOf(context).subscriptions;
  return {
    ...(Object.fromEntries(counted) as Record<string, number>),
    instantaneous_ops_per_sec: context.counts.rate(context.statistics.commands),
    pubsub_channels: channels.size,
    pubsub_patterns: patterns.size,
    pubsubshard_channels: shards.size,
  };
}

function commandStatistics({ counts }: RedisContext): Fields {
  const lines = counts.used.map(([name, { calls, usPerCall, rejected, failed }]) => {
    const time = `usec=${Math.round(calls * usPerCall)},usec_per_call=${usPerCall.toFixed(2)}`;
    return [`cmdstat_${name}`, `calls=${calls},${time},rejected_calls=${rejected},failed_calls=${failed}`];
  });
  return Object.fromEntries(lines) as Fields;
}

function errorStatistics({ counts }: RedisContext): Fields {
  return Object.fromEntries(
    [...counts.errors].map(([code, count]) => [`errorstat_${code}`, `count=${count}`]),
  );
}

/** No Redis replicas are attached: partitions are replicated over the peer protocol. */
function replication({ service }: RedisContext): Fields {
  return {
    role: "master",
    connected_slaves: 0,
    master_replid: nodeIdOf(service.nodeId),
  };
}

function cpu(): Fields {
  const { user, system } = cpuSeconds();
  return { used_cpu_sys: system.toFixed(6), used_cpu_user: user.toFixed(6) };
}

/** The keys that this node owns. Parsers need `avg_ttl`; 0 is Redis's value for "not estimated". */
function keyspace({ context, isOnClusterPort }: Session): Fields {
  const databases = context.service.storageState()?.databases ?? [];
  return Object.fromEntries(
    (isOnClusterPort ? databases.slice(0, 1) : databases).flatMap(({ keys, withTtl }, database) =>
      keys === 0 ? [] : [[`db${database}`, `keys=${keys},expires=${withTtl},avg_ttl=0`]],
    ),
  );
}
