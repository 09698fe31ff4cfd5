/**
 * Finds the keys of one slot. A partition holds many slots and has no per-slot index, so all of its keys are
 * scanned.
 */

import { RingcacheError } from "../../../base/errors.ts";
import { atomicBatchOf } from "../../../engine/keyspace/operation.ts";
import { scanOf } from "../../../engine/operations/databases.ts";
import { succeeded } from "../../../engine/results/result.ts";
import { scanTuple } from "../../../engine/results/tuples.ts";
import { partitionOf, slotOf } from "../../../ring/partition-map/slots.ts";
import { cursorEnd } from "../../../storage/key-index.ts";
import type { Call } from "../../execution/call.ts";

/** Entries that the owner scans per tick. */
const pageEntries = 1_000;

export interface ScannedKeys {
  readonly count: number;
  readonly keys: readonly Buffer[];
}

const nothing: ScannedKeys = { count: 0, keys: [] };

/**
 * Counts up to `max` keys, and also returns them if `keep` is true. A key that is written during the scan may
 * be missed or returned twice.
 */
export function keysInSlot(
  { context, database }: Call,
  slot: number,
  max: number,
  keep: boolean,
  done: (error: RingcacheError | undefined, found: ScannedKeys) => void,
): void {
  const { service, ring } = context;
  if (ring === undefined) {
    done(new RingcacheError("NOT_READY", "the node has not joined"), nothing);
    return;
  }
  const partition = partitionOf(slot, ring.map.assignments.length);
  const keys: Buffer[] = [];
  let count = 0;
  const page = (cursor: number): void => {
    const scan = scanOf(database, cursor, pageEntries);
    service.execute(atomicBatchOf([scan], partition), (error, results) => {
      if (error !== undefined) {
        done(error, nothing);
        return;
      }
      const { cursor: next, keys: some } = scanTuple.decode(succeeded(results[0]));
      for (const { buffer: key } of some) {
        if (count >= max || slotOf(key) !== slot) continue;
        count++;
        if (keep) keys.push(Buffer.from(key));
      }
      if (count >= max || next >= cursorEnd) done(undefined, { count, keys });
      // Yield to the event loop, because a local partition replies synchronously.
      else context.runtime.soon(() => page(next));
    });
  };
  page(0);
}
