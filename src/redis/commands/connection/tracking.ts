/** CLIENT TRACKING and related subcommands. `tracked-keys.ts` sends the invalidations. */

import { messageOf, RingcacheError } from "../../../base/errors.ts";
import { switchOf, textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { noKeyPermission } from "../../execution/permission.ts";
import type { Tracking } from "../../execution/session.ts";

interface Options {
  redirect: number;
  isBroadcast: boolean;
  noLoop: boolean;
  isOptIn: boolean;
  isOptOut: boolean;
  readonly prefixes: string[];
}

const prefixesMax = 256;
const prefixBytesMax = 1_024;
/** The memory overhead of a prefix, excluding its own bytes. */
const prefixBytes = 200;
const argsMax = 2 * prefixesMax + 16;
const reenableHint =
  "before disabling tracking for this client, and then re-enabling it with a different mode.";

/** Returns the options or an error message. Checks are made in the same order as in Redis. */
function optionsOf({ args, context }: Call): Options | string {
  const options: Options = {
    redirect: 0,
    isBroadcast: false,
    noLoop: false,
    isOptIn: false,
    isOptOut: false,
    prefixes: [],
  };
  if (args.length > argsMax) return `ERR a client can have at most ${prefixesMax} prefixes`;
  for (let i = 3; i < args.length; i++) {
    const name = textOf(args[i]!).toLowerCase();
    const next = args[i + 1];
    if (name === "redirect" && next !== undefined) {
      i++;
      if (options.redirect !== 0) return "ERR A client can only redirect to a single other client";
      if (!/^-?\d{1,18}$/.test(textOf(next))) return "ERR value is not an integer or out of range";
      options.redirect = Number(textOf(next));
      if (!context.sessions.has(options.redirect))
        return "ERR The client ID you want redirect to does not exist";
    } else if (name === "prefix" && next !== undefined) {
      i++;
      options.prefixes.push(next.toString("latin1"));
      if (next.length > prefixBytesMax) return `ERR a prefix must be at most ${prefixBytesMax} bytes`;
    } else if (name === "bcast") options.isBroadcast = true;
    else if (name === "noloop") options.noLoop = true;
    else if (name === "optin") options.isOptIn = true;
    else if (name === "optout") options.isOptOut = true;
    else return "ERR syntax error";
  }
  return options;
}

/** Returns an error message if the options conflict with each other or with the current tracking mode. */
function conflictOf(
  { isBroadcast, isOptIn, isOptOut, prefixes }: Options,
  now: Tracking | undefined,
): string | undefined {
  if (prefixes.length > 0 && !isBroadcast) return "ERR PREFIX option requires BCAST mode to be enabled";
  if (now !== undefined && now.isBroadcast !== isBroadcast) {
    return `ERR You can't switch BCAST mode on/off ${reenableHint}`;
  }
  if (isBroadcast && (isOptIn || isOptOut)) return "ERR OPTIN and OPTOUT are not compatible with BCAST";
  if (isOptIn && isOptOut) return "ERR You can't specify both OPTIN mode and OPTOUT mode";
  if ((isOptIn && now?.mode === "optout") || (isOptOut && now?.mode === "optin")) {
    return `ERR You can't switch OPTIN/OPTOUT mode ${reenableHint}`;
  }
  return overlapOf(prefixes, new Set(now?.prefixes));
}

/** Rejects overlapping prefixes, so that a client receives only one invalidation per change. */
function overlapOf(given: readonly string[], existing: ReadonlySet<string>): string | undefined {
  // In sorted order, a prefix of other strings comes immediately before one of them.
  const sorted = [...given, ...[...existing].filter((one) => !given.includes(one))].sort();
  if (sorted.length > prefixesMax) return `ERR a client can have at most ${prefixesMax} prefixes`;
  if (!sorted.some((one, i) => sorted[i + 1]?.startsWith(one))) return undefined;
  // Find the same pair that Redis would report.
  for (const [i, one] of given.entries()) {
    const overlaps = (other: string): boolean => other.startsWith(one) || one.startsWith(other);
    for (const other of existing) {
      if (other !== one && overlaps(other)) return overlapError(one, "an existing prefix", other);
    }
    for (let at = i + 1; at < given.length; at++) {
      if (overlaps(given[at]!)) return overlapError(one, "another provided prefix", given[at]!);
    }
  }
  return undefined;
}

function overlapError(one: string, kind: string, other: string): string {
  return `ERR Prefix '${one}' overlaps with ${kind} '${other}'. Prefixes for a single client must not overlap.`;
}

function track(call: Call): void {
  const { context, session } = call;
  const on = switchOf(call.args[2]!);
  const options = on === undefined ? "ERR syntax error" : optionsOf(call);
  if (typeof options === "string") {
    call.error(options);
    return;
  }
  if (on === false) {
    context.tracked.untrack(session);
    call.ok();
    return;
  }
  const now = session.tracking;
  const conflict = conflictOf(options, now);
  if (conflict !== undefined) {
    call.out.errorLatin1(conflict);
    call.end();
    return;
  }
  const { isBroadcast, isOptIn, isOptOut, noLoop, redirect } = options;
  if (isBroadcast && !session.user!.hasAllKeys) {
    call.error(noKeyPermission);
    return;
  }
  const prefixes = [...new Set([...(now?.prefixes ?? []), ...options.prefixes])].sort();
  const tracking: Tracking = {
    isBroadcast,
    noLoop,
    redirect,
    caching: undefined,
    isBroken: false,
    mode: isOptIn ? "optin" : isOptOut ? "optout" : "all",
    prefixes: isBroadcast && prefixes.length === 0 ? [""] : prefixes,
    prefixBytes: prefixes.reduce((sum, { length }) => sum + length, prefixBytes * prefixes.length),
  };
  context.tracked.track(session, tracking).then(
    () => {
      // In a transaction this runs after the commit, so the reads that followed it were not tracked.
      if (call.isPart) context.tracked.flush(session);
      call.ok();
    },
    (error: unknown) => {
      context.tracked.untrack(session);
      if (error instanceof RingcacheError) call.fail(error);
      else call.error(`ERR ${messageOf(error)}`);
    },
  );
}

function flagsOf({ caching, isBroadcast, isBroken, mode, noLoop }: Tracking): string[] {
  return [
    "on",
    ...(isBroadcast ? ["bcast"] : []),
    ...(mode === "all" ? [] : [mode]),
    ...(caching === undefined ? [] : [`caching-${caching}`]),
    ...(noLoop ? ["noloop"] : []),
    ...(isBroken ? ["broken_redirect"] : []),
  ];
}

export const trackingCommands = defineCommands("connection", {
  "client|tracking": {
    summary: "Turns invalidation messages for a client-side cache on or off",
    syntax: "(ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
    since: "6.0.0",
    arity: -3,
    flags: "noscript loading stale",
    categories: "slow connection",
    runsAlone: true,
    handle: track,
  },
  "client|caching": {
    summary: "Opts the next command in to or out of key tracking",
    syntax: "(YES|NO)",
    since: "6.0.0",
    arity: 3,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      const { tracking } = call.session;
      if (tracking === undefined) {
        call.error(
          "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
        return;
      }
      const word = textOf(call.args[2]!).toLowerCase();
      if (word === "yes" && tracking.mode !== "optin") {
        call.error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
      } else if (word === "no" && tracking.mode !== "optout") {
        call.error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
      } else if (word !== "yes" && word !== "no") call.error("ERR syntax error");
      else {
        // In a transaction this runs after the commands that it applies to.
        if (!call.isPart) tracking.caching = word;
        call.ok();
      }
    },
  },
  "client|getredir": {
    summary: "Reports which connection receives this one's invalidations",
    since: "6.0.0",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      call.integer(call.session.tracking?.redirect ?? -1);
    },
  },
  "client|trackinginfo": {
    summary: "Reports this connection's tracking mode, prefixes and redirect target",
    since: "6.2.0",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      const { tracking } = call.session;
      const { out } = call;
      const flags = tracking === undefined ? ["off"] : flagsOf(tracking);
      out.map(3);
      out.text("flags");
      out.set(flags.length);
      for (const flag of flags) out.text(flag);
      out.text("redirect");
      out.integer(tracking?.redirect ?? -1);
      out.text("prefixes");
      const prefixes = tracking?.prefixes ?? [];
      out.array(prefixes.length);
      for (const prefix of prefixes) out.bulk(Buffer.from(prefix, "latin1"));
      call.end();
    },
  },
});
