/** A real node for the tests of one file, whose partitions can be made unavailable as they are during a handover. */
import { setImmediate } from "node:timers/promises";
import { afterAll } from "vitest";
import { startMemoryNode } from "./node.ts";

export async function startHoldableNode() {
  const node = await startMemoryNode({ requestDeadlineMs: 120_000, leaseMs: 60_000 });
  afterAll(() => node.close());
  const { ring } = node;
  const serves = ring.serves.bind(ring);
  let isHeld = false;
  ring.serves = (partition, leased) => !isHeld && serves(partition, leased);
  return {
    node,
    hold() {
      isHeld = true;
    },
    release() {
      isHeld = false;
      ring.emit("lease");
    },
    /** Requests that wait for their partition. */
    get heldCount() {
      return node.queues().at(-1)!.size;
    },
    /** Reads so far. */
    get executed() {
      const { total_hits, total_misses } = node.stats();
      return total_hits + total_misses;
    },
    async untilHeld(count: number) {
      while (this.heldCount < count) await setImmediate();
    },
  };
}
