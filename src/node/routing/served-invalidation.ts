/** The owner's side of an invalidation: it is submitted only to the partitions in which it has something to do. */
import type { RingcacheError } from "../../base/errors.ts";
import { type AtomicBatch, atomicBatchOf } from "../../engine/keyspace/operation.ts";
import { invalidationIn, partitionsIn } from "../../engine/operations/invalidate.ts";
import { openWindowOf } from "../../engine/operations/windows.ts";
import { beginWait, type Listener } from "../protocol/answers.ts";
import type { DedupRecord } from "../protocol/write-wire.ts";
import type { RoutingContext } from "./routing-context.ts";

/**
 * Returns a function that tells whether this node serves a partition, and the invalidation can skip it. Skipping a partition
 * still opens the request's removal window. The function is valid for the current tick.
 */
export function skipperOf(
  { ring, partitions, windows }: RoutingContext,
  request: AtomicBatch,
): (partition: number) => boolean {
  const invalidation = invalidationIn(request);
  const isLeased = ring.leaseLeftMs > 0;
  let hasSkipped = false;
  return (partition) => {
    if (invalidation === undefined || !ring.serves(partition, isLeased)) return false;
    if (!partitions.get(partition).isUnaffectedBy(invalidation)) return false;
    if (!hasSkipped) openWindowOf(request, windows);
    hasSkipped = true;
    return true;
  };
}

/** Executes the request of an `OwnerInvalidation`. The result lists the partitions that this node can't serve at the moment. */
export function serveInvalidation(
  router: RoutingContext,
  { parts }: AtomicBatch,
  to: Listener,
  number: number,
  dedupRecord: DedupRecord | undefined,
): void {
  const request = atomicBatchOf(parts.slice(1));
  const skips = skipperOf(router, request);
  const unserved: number[] = [];
  let unfinished = 1;
  let firstError: RingcacheError | undefined;
  const ended = (error?: RingcacheError): void => {
    firstError ??= error;
    if (--unfinished > 0) return;
    if (firstError === undefined) to.done(number, unserved);
    else to.failed(number, firstError);
  };
  const listener: Listener = {
    done: () => ended(),
    failed: (_, error) => ended(error),
    waits: (_, streams) => beginWait(to, number, streams),
  };
  for (const partition of partitionsIn(parts[0]!)) {
    if (skips(partition)) continue;
    const owned = router.ring.serves(partition) ? router.partitions.get(partition) : undefined;
    if (owned === undefined || owned.locks.blocks(request)) unserved.push(partition);
    else {
      unfinished++;
      owned.submit(request, listener, partition, router.runtime.wallMs(), { dedupRecord });
    }
  }
  ended();
}
