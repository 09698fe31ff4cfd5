/** CONFIG GET, SET and RESETSTAT. */
import { RingcacheError } from "../../../base/errors.ts";
import { globOf, patternSizeBytesMax } from "../../../input/glob.ts";
import { databaseCount } from "../../../storage/databases.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { portOf } from "../../execution/context.ts";
import { onceJoined } from "../../execution/once-joined.ts";
import type { RedisContext, Session } from "../../execution/session.ts";
import { normalized } from "../../pubsub/notifications.ts";
import { longPattern } from "../../resp/numbers.ts";
import { settingsOf } from "./config-settings.ts";
import { policyNames, resetStatistics } from "./info.ts";

/** The most patterns in one CONFIG GET. */
const patternsMax = 100;

/** The parameters that CONFIG GET reports: those that clients and tools query. */
function parameters({
  context,
  isOnClusterPort,
  isClusterAware,
}: Session): Readonly<Record<string, string | number>> {
  const { limits } = context;
  const state = context.service.storageState();
  const { slowLog, runtimeConfig } = context.service;
  const fsync = state?.disk?.fsync;
  return {
    appendonly: fsync === undefined ? "no" : "yes",
    appendfsync: fsync === undefined || fsync === "never" ? "no" : fsync,
    bind: context.host,
    "client-output-buffer-limit": `normal ${limits.outputBytesMax} 0 0 slave 0 0 0 pubsub ${limits.pubsubOutputBytesMax} 0 0`,
    "client-query-buffer-limit": limits.requestBytesMax,
    "cluster-enabled": isOnClusterPort ? "yes" : "no",
    databases: isClusterAware ? 1 : databaseCount,
    ...(runtimeConfig && { loglevel: runtimeConfig.logLevel }),
    maxclients: limits.clientsMax,
    maxmemory: memoryMaxBytes(context),
    ...(state && { "maxmemory-policy": policyNames[state.eviction] }),
    "notify-keyspace-events": normalized(context.notify),
    port: portOf(context, isOnClusterPort),
    "proto-max-bulk-len": limits.bulkBytesMax,
    ...(slowLog && {
      "latency-monitor-threshold": Number.isFinite(slowLog.thresholdMs) ? Math.ceil(slowLog.thresholdMs) : 0,
      "slowlog-log-slower-than": runtimeConfig?.overrides.slowLogThresholdUs ?? slowLog.thresholdMs * 1_000,
      "slowlog-max-len": slowLog.entriesMax,
    }),
    "replica-read-only": "yes",
    replicaof: "",
    requirepass: context.users === undefined ? "" : "********",
    save: "",
    "slave-read-only": "yes",
    slaveof: "",
    "tcp-keepalive": 60,
    timeout: 0,
  };
}

function memoryMaxBytes({ service, ring }: RedisContext): number {
  return ring === undefined ? 0 : service.stats().memory_max_bytes;
}

function setParameters(call: Call): void {
  const { args, context, session } = call;
  const settings = settingsOf(args.slice(2), new Map(Object.entries(parameters(session))), context.reword);
  if (typeof settings === "string") {
    call.out.errorLatin1(settings);
    call.end();
    return;
  }
  context.service
    .runtimeConfig!.set(settings)
    .then(() => call.ok())
    .catch((error: unknown) => (error instanceof RingcacheError ? call.fail(error) : session.fail(error)));
}

export const configCommands = defineCommands("server", {
  "config|get": {
    summary: "Reads the settings whose names match the patterns",
    syntax: "<pattern> [<pattern> ...]",
    since: "2.0.0",
    arity: -3,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle(call) {
      const isLong = call.args.some((pattern) => pattern.length > patternSizeBytesMax);
      if (isLong || call.args.length > patternsMax) {
        call.error(isLong ? longPattern : `ERR more than ${patternsMax} patterns`);
        return;
      }
      const patterns = call.args
        .slice(2)
        .map((pattern) => globOf(Buffer.from(textOf(pattern).toLowerCase())));
      const found = Object.entries(parameters(call.session)).filter(([name]) => {
        const bytes = Buffer.from(name);
        return patterns.some((matches) => matches(bytes));
      });
      call.out.map(found.length);
      for (const [name, value] of found) {
        call.out.text(name);
        call.out.text(String(value));
      }
      call.end();
    },
  },
  "config|set": {
    summary: "Changes notifications, logging or the slow log on all nodes, or this node's memory limit",
    syntax: "<name> <value> [<name> <value> ...]",
    since: "2.0.0",
    arity: -4,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    runsAlone: true,
    handle: onceJoined(setParameters),
  },
  "config|resetstat": {
    summary: "Resets this node's INFO counters",
    since: "2.0.0",
    arity: 2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle(call) {
      resetStatistics(call.context);
      call.ok();
    },
  },
});
