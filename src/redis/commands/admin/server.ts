/** Commands about the server rather than its data: INFO, TIME, WAIT and others. */

import { integerOf } from "../../../storage/integer.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { RedisContext } from "../../execution/session.ts";
import { infoText } from "./info.ts";

/**
 * The lowest replica count of any partition. An acknowledged write is on at least that many nodes besides the
 * owner.
 */
function replicasOf({ ring }: RedisContext): number {
  const counts = ring?.map.assignments.map((assignment) => assignment.replicas.length) ?? [];
  return counts.length === 0 ? 0 : counts.reduce((least, count) => Math.min(least, count));
}

function debug(call: Call): void {
  const { args, context } = call;
  if (!context.debug) {
    call.error(
      'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.',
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
  // Redis blocks the whole server; here only this connection waits.
  context.runtime.after(seconds * 1000, () => call.ok());
}

/** Like a Redis that has never saved, a node with no known disk sync reports its start time. */
function lastSavedMs({ service, runtime, statistics }: RedisContext): number {
  const disk = service.storageState()?.disk;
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
  time: {
    summary: "Reads this node's clock as a Unix time in seconds and microseconds",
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
    summary:
      "Reports the Unix time of this node's last complete disk sync, or of its start if there was none",
    since: "1.0.0",
    arity: 1,
    flags: "loading stale fast",
    categories: "admin fast dangerous",
    tips: "nondeterministic_output",
    handle: (call) => call.integer(Math.floor(lastSavedMs(call.context) / 1000)),
  },
  /** A write is acknowledged only after its replicas have it, so there is nothing to wait for. */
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
      call.integer(replicasOf(call.context));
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
    summary: "Disabled, as in a default Redis",
    since: "1.0.0",
    arity: -2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle: debug,
  },
});
