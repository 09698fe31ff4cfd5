/** `invalidateTag` and `clear`. Both reach every partition: see `engine/operations/invalidate.ts`. */

import { RingcacheError } from "../base/errors.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { described, requireBoolean, requireOptions } from "../config/options.ts";
import { Code, everyPartition, type Operation, operation } from "../engine/keyspace/operation.ts";
import { clearByRule, clearOf } from "../engine/operations/databases.ts";
import { selectorsIn } from "../engine/operations/invalidate.ts";
import type { Removal } from "../node/routing/removal.ts";
import { ClearRule } from "../storage/cached-clear.ts";
import { tagBytesMax } from "../storage/extension.ts";
import { Invalidation } from "../storage/invalidations.ts";
import { type CallOptions, callOptionNames } from "./options/calls.ts";
import { tagBytes } from "./options/entry-options.ts";
import { inChunks } from "./requests/chunks.ts";
import type { Scope } from "./requests/scope.ts";
import { send } from "./requests/send.ts";

export interface InvalidateOptions extends CallOptions {
  /** `delete` (the default) removes the entries; `expire` keeps those stored with `stale` as stale values. */
  readonly mode?: "delete" | "expire";
}

export interface ClearOptions extends CallOptions {
  /** Also removes sessions, locks, rate-limit counters, entries that are exempt from eviction, and Redis clients' keys. */
  readonly all?: boolean;
  /**
   * Keeps exempt entries even in a namespace with `evict: false`. Other namespaces and the root cache keep exempt
   * entries by default.
   */
  readonly only?: "cached";
}

/** The limit on one chunk of tags, summed over all partitions. */
const lookupsPerChunkMax = 8_192;
/** A larger operation wouldn't fit in a frame. */
const tagsPerOperationMax = 100;

/** See `Cache.invalidateTag`. */
export async function invalidateTag(
  scope: Scope<unknown>,
  tags: string | readonly string[],
  options: InvalidateOptions = {},
): Promise<void> {
  requireOptions(options, ["mode", "signal", "timeout"], "invalidateTag", '{ mode: "expire" }');
  const { mode = "delete", ...call } = options;
  if (mode !== "delete" && mode !== "expire") {
    throw new RingcacheError("OPTION_INVALID", 'mode must be "delete" or "expire"');
  }
  const flags = mode === "delete" ? Invalidation.deleteTag : Invalidation.expireTag;
  const names = [...new Set(Array.isArray(tags) ? tags : [tags])].map(tagBytes);
  const { handle, unsent } = scope.host;
  const partitionCount =
    handle.joining === undefined ? handle.facts.partitionCount : defaultNodeConfig.partitions;
  const share = Math.max(partitionCount / lookupsPerChunkMax, 1 / tagsPerOperationMax);
  await scope.order.run({ access: "write", target: { tags: names }, limits: call }, (rest = {}) =>
    scope.host.removing(call, (removal) =>
      inChunks(names, { shareOf: () => share, unsent }, (tags) =>
        invalidateAllPartitions(scope, removal, operation(Code.invalidateTags, [], { flags, tags }), rest),
      ),
    ),
  );
}

/** See `Cache.clear`. Throws OPTION_INVALID and KEY_INVALID synchronously. */
export function clear(scope: Scope<unknown>, options: ClearOptions = {}): Promise<void> {
  requireOptions(options, ["all", "only", ...callOptionNames], "clear", "{ all: true }");
  const { all = false, only } = options;
  requireBoolean(all, "all");
  if (only !== undefined && (only !== "cached" || all)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      all ? "all and only exclude each other" : `only must be "cached", not ${described(only)}`,
    );
  }
  const { host, prefix } = scope;
  scope.refuseSessions(prefix);
  const name = Buffer.from(prefix);
  if (name.length > tagBytesMax) {
    const message = `clear needs a namespace of less than ${tagBytesMax} bytes, including its parents' names`;
    throw new RingcacheError("OPTION_INVALID", message);
  }
  if (all) host.counters.clear(prefix);
  const hasExempt = scope.policy.evict === false && only === undefined && !all;
  const ordered = {
    target: { prefix },
    limits: options,
    after: hasExempt ? scope.untilJoined(options) : undefined,
  };
  const start = (rest: CallOptions = {}): Promise<void> => {
    const part = all ? clearAllOf(name) : clearValuesOf(scope, name, hasExempt);
    return host.removing(options, (removal) => invalidateAllPartitions(scope, removal, part, rest));
  };
  return Promise.try(() => scope.order.run({ access: "write", ...ordered }, start));
}

function clearAllOf(name: Buffer): Operation {
  return name.length === 0 ? clearOf(0) : operation(Code.invalidate, [], { flags: Invalidation.clear, name });
}

function clearValuesOf({ host }: Scope<unknown>, name: Buffer, hasExempt: boolean): Operation {
  if (!hasExempt) return clearByRule(ClearRule.libraryOnly, name);
  return clearByRule(
    host.hasLevel11 ? ClearRule.libraryWithExempt : ClearRule.withExempt,
    name,
    Invalidation.clear,
  );
}

/** Sends the invalidation even if a circuit is open, so that it reaches the available partitions. */
async function invalidateAllPartitions(
  { host, policy }: Scope<unknown>,
  removal: Removal,
  part: Operation,
  call: CallOptions,
): Promise<void> {
  if (host.isCompressing) host.unsent.sendBefore(selectorsIn(part));
  const answer = send(host, removal.requestOf(part), nothing, call);
  await (policy.failFast === true ? host.breaker.guard(everyPartition, answer) : answer);
}

function nothing(): void {}
