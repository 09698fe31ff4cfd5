/** Semaphores: sorted sets of permits, scored by the client's time of acquisition. Stale permits are removed on access. */
import { Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { type ArgumentsOf, Code } from "../../keyspace/operation.ts";
import { scoreBytes, writeScore } from "../../keyspace/packed.ts";
import { countMembers, removeMembers } from "../types/collections.ts";
import { RangeFlag, sortedRange, sortedTake } from "../types/sorted-ranges.ts";
import { sortedAdd } from "../types/sorted-sets.ts";
import type { Handler, NativeCall } from "./script.ts";
import { bytesOf, type ScriptKey } from "./script-key.ts";

/** Bounds the work of one call: each permit is a member. */
const permitsMax = 4_000;

function scoreRange(min: number, max: number, flags = 0): ArgumentsOf<typeof Code.sortedRange> {
  return { min, max, flags: flags | RangeFlag.byScore | RangeFlag.count };
}

function addPermits(key: ScriptKey, names: readonly string[], now: number): void {
  if (names.length === 0) return;
  const score = Buffer.alloc(scoreBytes);
  writeScore(score, 0, now);
  key.execute("update", sortedAdd, Code.sortedAdd, {
    pairs: names.flatMap((name) => [bytesOf(name), spanOf(score)]),
  });
}

function amountOf(call: NativeCall): number {
  return call.takes("amount") ? call.number("amount") : 1;
}

function permitName(call: NativeCall, index: number): string {
  return call.takes("amount") ? `${call.text("token")}_${index}` : call.text("token");
}

function permitNames(call: NativeCall): string[] {
  const length = amountOf(call);
  if (length > permitsMax)
    throw call.key().error("update", `ERR a holder can have at most ${permitsMax} permits`);
  return Array.from({ length }, (_, index) => permitName(call, index));
}

export type Admission = (call: NativeCall, amount: number, limit: number) => boolean;

export const hasCapacity: Admission = (call, amount, limit) => {
  const taken = Number(
    call.key().execute("read", countMembers, Code.countMembers, { flags: Type.sortedSet }),
  );
  // The two tests differ for a fractional limit.
  return call.takes("amount") ? taken + amount <= limit : taken < limit;
};

export const isHolder: Admission = (call) => call.key().hasMember(Type.sortedSet, permitName(call, 0));

/** Grants or renews the caller's permits if any of the rules admits it. Replies 1 or 0. */
export function grantIf(...rules: Admission[]): Handler {
  return (call) => {
    const key = call.key();
    const [amount, limit] = [amountOf(call), call.number("limit")];
    const [now, timeoutMs] = [call.number("now"), call.number("ttl")];
    key.execute("read", sortedTake, Code.sortedTake, scoreRange(Number.NEGATIVE_INFINITY, now - timeoutMs));
    if (!rules.some((admits) => admits(call, amount, limit))) return 0;
    addPermits(key, permitNames(call), now);
    key.expire(timeoutMs);
    return 1;
  };
}

/** Replies with the number of permits released. */
export const releasePermits: Handler = (call) =>
  call.key().execute("update", removeMembers, Code.removeMembers, {
    names: permitNames(call).map(bytesOf),
    flags: Type.sortedSet,
  });

/** Redis reads an empty score bound as 0. */
function boundOf(call: NativeCall, name: "since" | "now"): number {
  return call.optional(name) === "" ? 0 : call.number(name);
}

/** Takes a permit named after `now` if fewer than `limit` were taken from `since` to `now`. Replies with the resulting count. */
export const takeInSlice: Handler = (call) => {
  const key = call.key();
  const [since, now] = [boundOf(call, "since"), boundOf(call, "now")];
  key.execute("read", sortedTake, Code.sortedTake, scoreRange(0, since, RangeFlag.belowMax));
  const taken = Number(key.execute("read", sortedRange, Code.sortedRange, scoreRange(since, now)));
  if (taken >= call.number("limit")) return taken;
  addPermits(key, [call.text("now")], now);
  if (call.number("ttl") > 0) key.expire(call.text("ttl"));
  return taken + 1;
};
