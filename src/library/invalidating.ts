/** `invalidateTag` and `clear`. They cost one write per partition, regardless of the number of entries. */

import { RingcacheError } from "../base/errors.ts";
import { type AtomicBatch, Code, type Operation, operation } from "../cache/keyspace/operation.ts";
import { clearOf } from "../cache/operations/databases.ts";
import { runOnAllPartitions } from "../cache/routing/all-partitions.ts";
import { requireOptions } from "../config/options.ts";
import { Invalidation } from "../storage/invalidations.ts";
import type { CallOptions } from "./options/calls.ts";
import { tagBytes } from "./options/entry-options.ts";
import type { Scope } from "./scope.ts";

export interface InvalidateOptions extends CallOptions {
  /** `delete` (the default) removes the entries; `expire` keeps those stored with `stale` as stale values. */
  readonly mode?: "delete" | "expire";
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
  if (scope.host.handle.joining !== undefined) await scope.joined(call);
  const tagsAtOnce = Math.ceil(requestsAtOnce / scope.host.handle.facts.partitionCount);
  for (let from = 0; from < parts.length; from += tagsAtOnce) {
    await Promise.all(parts.slice(from, from + tagsAtOnce).map((part) => inAll(scope, part, call)));
  }
}

/** See `Cache.clear`. */
export async function clear(scope: Scope<unknown>, call: CallOptions = {}): Promise<void> {
  if (scope.host.handle.joining !== undefined) await scope.joined(call);
  const part =
    scope.prefix === ""
      ? clearOf(0, scope.host.handle.facts.featureLevel)
      : operation(Code.invalidate, [], { flags: Invalidation.clear, values: [Buffer.from(scope.prefix)] });
  await inAll(scope, part, call);
}

function inAll(scope: Scope<unknown>, part: Operation, call: CallOptions): Promise<void> {
  const run = (request: AtomicBatch): Promise<void> => scope.run(request, () => undefined, call);
  return runOnAllPartitions(scope.host.handle.facts.partitionCount, part, run);
}
