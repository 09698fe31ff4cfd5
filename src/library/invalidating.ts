/** `invalidateTag` and `clear`. They cost one write per partition, regardless of the number of entries. */

import { RingcacheError } from "../base/errors.ts";
import { type AtomicBatch, Code, type Operation, operation } from "../cache/keyspace/operation.ts";
import { runOnAllPartitions } from "../cache/routing/all-partitions.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { described, requireOptions } from "../config/options.ts";
import { Invalidation } from "../storage/invalidations.ts";
import { inChunks } from "./chunks.ts";
import { clearEverything, forLevel, inEveryPartition } from "./node/invalidation.ts";
import { type CallOptions, callOptionNames, run } from "./options/calls.ts";
import { tagBytes } from "./options/entry-options.ts";
import type { Scope } from "./scope.ts";

export interface InvalidateOptions extends CallOptions {
  /** `delete` (the default) removes the entries; `expire` keeps those stored with `stale` as stale values. */
  readonly mode?: "delete" | "expire";
}

export interface ClearOptions extends CallOptions {
  /**
   * `"cached"` keeps rate-limit counters, locks and entries that are exempt from eviction, such as sessions. Default: all
   * entries are removed.
   */
  readonly only?: "cached";
}

const requestsAtOnce = 1_024;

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
  // An invalidation must be the only write of its request.
  const parts = names.map((name) => operation(Code.invalidate, [], { flags, values: [name] }));
  const { handle, unsent } = scope.host;
  const partitions =
    handle.joining === undefined ? handle.facts.partitionCount : defaultNodeConfig.partitions;
  const size = Math.ceil(requestsAtOnce / partitions);
  await inChunks(parts, { size, unsent }, (chunk) =>
    Promise.all(chunk.map((part) => inAll(scope, part, call))),
  );
}

/** See `Cache.clear`. Throws OPTION_INVALID synchronously. */
export function clear(scope: Scope<unknown>, options: ClearOptions = {}): Promise<void> {
  requireOptions(options, ["only", ...callOptionNames], "clear", '{ only: "cached" }');
  const { only } = options;
  if (only !== undefined && only !== "cached") {
    throw new RingcacheError("OPTION_INVALID", `only must be "cached", not ${described(only)}`);
  }
  if (only === undefined && scope.prefix === "") return inAll(scope, clearEverything, options);
  const flags = only === undefined ? Invalidation.clear : Invalidation.clearCached;
  return inAll(
    scope,
    operation(Code.invalidate, [], { flags, values: [Buffer.from(scope.prefix)] }),
    options,
  );
}

async function inAll(scope: Scope<unknown>, part: Operation, call: CallOptions): Promise<void> {
  const { breaker, handle } = scope.host;
  if (handle.joining !== undefined) {
    const send = (): Promise<void> => run(handle, inEveryPartition(part), nothing, call);
    return scope.policy.failFast === true ? breaker.call(0, "unknown", send) : send();
  }
  const { partitionCount, featureLevel } = handle.facts;
  const runOne = (request: AtomicBatch): Promise<void> => scope.run(request, nothing, call);
  await runOnAllPartitions(partitionCount, forLevel(part, featureLevel), runOne);
}

function nothing(): void {}
