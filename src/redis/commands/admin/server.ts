/** What is asked of a server rather than of its data. */

import { globOf, patternSizeBytesMax } from "../../../cache/operations/types/glob.ts";
import { databaseCount } from "../../../storage/databases.ts";
import { integerOf } from "../../../storage/integer.ts";
import { slowEntriesMax } from "../../../telemetry/slow-log.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { portOf, type RedisContext } from "../../execution/context.ts";
import { hasDatabases } from "../../execution/database.ts";
import type { Session } from "../../execution/session.ts";
import { longPattern } from "../../resp/numbers.ts";
import { normalized } from "../pubsub/notifications.ts";
import { infoText, policyNames, resetStatistics } from "./info.ts";

/** Of one CONFIG GET. */
const patternsMax = 100;

/** How many copies beside the owner's a write has that was answered, where fewest have it. */
function backupsOf({ ring }: RedisContext): number {
  const counts = ring?.table.rows.map((row) => row.backups.length) ?? [];
  return counts.length === 0 ? 0 : counts.reduce((least, count) => Math.min(least, count));
}

function debug(call: Call): void {
  const { args, context } = call;
  if (!context.debug) {
    call.error(
      'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can run it from a local session, otherwise you need to set this option in the configuration file, and then restart the server.',
    );
    return;
  }
  const subcommand = textOf(args[1]!);
  const seconds = args.length === 3 ? Number(textOf(args[2]!)) : Number.NaN;
  if (subcommand.toLowerCase() !== "sleep" || !(seconds >= 0)) {
    call.out.errorLatin1(
      `ERR unknown subcommand or wrong number of arguments for '${subcommand}'. Try DEBUG HELP.`,
    );
    call.end();
    return;
  }
  // Redis stands still meanwhile; here only this connection waits.
  context.runtime.after(seconds * 1000, () => call.ok());
}

/** What CONFIG GET knows: the parameters that clients and tools ask for. */
function parameters({
  context,
  atClusterDoor,
  isClusterAware,
}: Session): Readonly<Record<string, string | number>> {
  const { limits } = context;
  const state = context.door.storageState();
  const { slowLog } = context.door;
  const fsync = state?.disk?.fsync;
  return {
    appendonly: fsync === undefined ? "no" : "yes",
    appendfsync: fsync === undefined || fsync === "never" ? "no" : fsync,
    bind: context.host,
    "client-output-buffer-limit": `normal ${limits.outputBytesMax} 0 0 slave 0 0 0 pubsub ${limits.pubsubOutputBytesMax} 0 0`,
    "client-query-buffer-limit": limits.requestBytesMax,
    "cluster-enabled": atClusterDoor ? "yes" : "no",
    databases: hasDatabases(context) && !isClusterAware ? databaseCount : 1,
    maxclients: limits.clientsMax,
    maxmemory: memoryMaxBytes(context),
    ...(state && { "maxmemory-policy": policyNames[state.eviction] }),
    "notify-keyspace-events": normalized(context.notify),
    port: portOf(context, atClusterDoor),
    "proto-max-bulk-len": limits.bulkBytesMax,
    ...(slowLog && {
      "latency-monitor-threshold": slowLog.thresholdMs,
      "slowlog-log-slower-than": slowLog.thresholdMs * 1_000,
      "slowlog-max-len": slowEntriesMax,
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

function memoryMaxBytes({ door, ring }: RedisContext): number {
  return ring === undefined ? 0 : door.stats().memory_max_bytes;
}

/** Like a Redis that has never saved, a node that knows of no sync reports its start. */
function lastSavedMs({ door, runtime, statistics }: RedisContext): number {
  const disk = door.storageState()?.disk;
  if (disk === undefined || disk.lagMs === null || disk.hasFailed) return statistics.startedWallMs;
  return runtime.wallMs() - disk.lagMs;
}

export const serverCommands = defineCommands("server", {
  info: {
    summary: "Reports this node's state and counters by section",
    since: "1.0.0",
    arity: -1,
    flags: "loading stale",
    categories: "slow dangerous",
    tips: "nondeterministic_output request_policy:all_shards response_policy:special",
    handle(call) {
      call.out.verbatim(
        infoText(
          call.session,
          call.args.slice(1).map((name) => textOf(name).toLowerCase()),
        ),
      );
      call.end();
    },
  },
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
  "config|resetstat": {
    summary: "Restarts this node's INFO counters at zero",
    since: "2.0.0",
    arity: 2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle(call) {
      resetStatistics(call.context);
      call.ok();
    },
  },
  time: {
    summary: "Reads this node's clock as epoch seconds and microseconds",
    since: "2.6.0",
    arity: 1,
    flags: "loading stale fast",
    categories: "fast",
    tips: "nondeterministic_output",
    handle(call) {
      const nowMs = call.context.runtime.wallMs();
      const seconds = Math.floor(nowMs / 1000);
      call.out.array(2);
      call.out.text(String(seconds));
      call.out.text(String(Math.floor((nowMs - seconds * 1000) * 1000)));
      call.end();
    },
  },
  lastsave: {
    summary: "Reports when all writes were last on this node's disk, or else its start, in epoch seconds",
    since: "1.0.0",
    arity: 1,
    flags: "loading stale fast",
    categories: "admin fast dangerous",
    tips: "nondeterministic_output",
    handle: (call) => call.integer(Math.floor(lastSavedMs(call.context) / 1000)),
  },
  /** A write is acknowledged only once its backups have it: there is nothing to wait for. */
  wait: {
    summary: "Replies at once with the replica count: acknowledged writes are already replicated",
    group: "generic",
    since: "3.0.0",
    arity: 3,
    flags: "noscript",
    categories: "slow connection",
    tips: "request_policy:all_shards response_policy:agg_min",
    runsAlone: true,
    handle(call) {
      const count = integerOf(call.args[1]!);
      const timeoutMs = integerOf(call.args[2]!);
      if (count === undefined) {
        call.error("ERR value is not an integer or out of range");
        return;
      }
      if (timeoutMs === undefined) {
        call.error("ERR timeout is not an integer or out of range");
        return;
      }
      if (timeoutMs < 0n) {
        call.error("ERR timeout is negative");
        return;
      }
      call.integer(backupsOf(call.context));
    },
  },
  "module|list": {
    summary: "Always empty: modules are not supported",
    since: "4.0.0",
    arity: 2,
    flags: "admin noscript",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output_order",
    handle(call) {
      call.out.array(0);
      call.end();
    },
  },
  debug: {
    summary: "Diagnostic subcommands for test tools",
    since: "1.0.0",
    arity: -2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle: debug,
  },
});
