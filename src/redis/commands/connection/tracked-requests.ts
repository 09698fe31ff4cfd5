/** Decides what a tracking client's request means for the keys that it names. */
import { isKnownScript } from "../../../engine/operations/scripts/scripts.ts";
import type { Queued, TrackedCall, Tracking } from "../../execution/session.ts";
import { wordOf } from "../../resp/numbers.ts";
import { shaOf } from "../../scripting/script-cache.ts";
import { parseSha } from "../data/eval.ts";

const unconditional = /^(p?setex|mset|getset|(incr|decr)(by)?|incrbyfloat|hm?set|[lr]push)$/;

/** Applies OPTIN and OPTOUT to a request and all commands within it, and uses up CLIENT CACHING. */
export function takeCaching({ session, spec }: TrackedCall, tracking: Tracking): boolean {
  const { caching, mode } = tracking;
  // CLIENT CACHING before MULTI applies to the whole transaction.
  if (spec!.name !== "multi" && !spec!.name.startsWith("client|")) tracking.caching = undefined;
  if (mode !== "optin") return caching !== "no";
  return (
    caching === "yes" ||
    session.transaction?.queued.some((one) => one.spec.name === "client|caching") === true
  );
}

/** A native script calls no commands, so all its keys count as read. */
export function isRead({ spec, args }: Queued): boolean {
  if (spec.flags.has("readonly")) return true;
  return (
    spec.group === "scripting" && isKnownScript(spec.name === "eval" ? shaOf(args[1]!) : parseSha(args[1]!))
  );
}

/** Whether the request changes each of its keys, unless it fails. */
export function isCertainWrite({ spec, args }: TrackedCall): boolean {
  if (spec!.name !== "set") return unconditional.test(spec!.name);
  return args.length === 3 || (args.length === 5 && ["EX", "PX"].includes(wordOf(args[3])));
}
