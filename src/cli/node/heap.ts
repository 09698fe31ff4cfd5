/** How a server tunes V8's garbage collector. The library leaves its host's settings alone. */

import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { machineMemoryBytes, residentBytes } from "../../base/machine.ts";
import { afterCollections, type Runtime } from "../../base/runtime.ts";
import { padTransitBuffers } from "../../base/transit-buffer.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import { containerBytesFor } from "./container.ts";
import { type Collector, GarbageGuard } from "./garbage-guard.ts";

const megabyte = 1024 * 1024;
const v8Version = Number.parseInt(process.versions.v8, 10);
/** A later V8 may not have the options, and would print an error. */
const testedV8Max = 14;
/** Somewhat less than 16 MB, because of page headers. */
const semiSpaceBytesMax = 14 * megabyte;
/** New buffers of this size make V8 start a collection (`kExternalAllocationSoftLimit`). */
const pressureBytes = 64 * megabyte;
/** With Node.js's default of 64 KiB, discarded `Buffer` pools leave a busy node with about 17 MB more resident memory. */
const bufferPoolBytes = 8 * 1024;

let collect: (() => void) | undefined;

const v8Collector: Collector = {
  residentBytes,
  bufferBytes: () => getHeapStatistics().external_memory,
  oldGenerationBytes: () =>
    getHeapSpaceStatistics()
      .filter(({ space_name }) => space_name !== "new_space")
      .reduce((sum, { space_used_size }) => sum + space_used_size, 0),
  // Pages that are never written take no memory, but V8 counts them and starts marking incrementally. A forced
  // collection would stop the node for several times as long.
  start: () => void Buffer.allocUnsafeSlow(pressureBytes),
  run() {
    collect ??= fullCollection();
    collect();
  },
};

/** `--expose-gc` takes effect in contexts that are created afterwards. */
function fullCollection(): () => void {
  if (maySet(/--(no.)?expose.gc/)) setFlagsFromString("--expose-gc");
  const gc = runInNewContext("globalThis.gc") as ((options?: { type: "minor" }) => void) | undefined;
  if (gc === undefined) return v8Collector.start;
  return () => {
    gc();
    // Buffers are freed by a background thread, for which only the next collection waits.
    gc({ type: "minor" });
  };
}

/**
 * V8 counts socket buffers against the old generation's headroom, which shrinks to 8 MB when little is promoted. A busy
 * node then collects its whole heap more than ten times a second. A fixed growth factor, within the range that V8
 * chooses from, leaves those buffers to the much cheaper young collections.
 *
 * Call it once the node has started and the compile cache is saved: a changed option invalidates cached bytecode.
 */
export function fixHeapGrowth(): void {
  if (maySet(/--heap.growing.percent/)) setFlagsFromString("--heap-growing-percent=200");
}

/** Keeps garbage within the container, and within the size that `docs/operations/sizing.md` gives, for the rest of the process's life. */
export function limitGarbage(runtime: Runtime, budget: BufferBudget, memoryLimitBytes: () => number): void {
  Buffer.poolSize = bufferPoolBytes;
  padTransitBuffers();
  const availableBytes = machineMemoryBytes();
  const guard = new GarbageGuard(runtime, v8Collector, () =>
    Math.min(containerBytesFor(memoryLimitBytes(), budget.sizeBytesMax), availableBytes),
  );
  for (const admission of [budget.clients, budget.peers])
    admission.onFreed = (sizeBytes) => guard.discarded(sizeBytes);
  const limitYoung = maySet(/--[\w-]*semi.space/) ? youngLimiter() : undefined;
  afterCollections(() => {
    guard.collected();
    limitYoung?.();
  });
}

/**
 * Requests with many arguments grow the young generation to about 150 MB. Its maximum is fixed when the
 * process starts, but its growth factor is not. Call the returned function after each collection.
 */
function youngLimiter(): () => void {
  let mayGrow = true;
  return () => {
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
    const isSmall =
      young === undefined || young.space_used_size + young.space_available_size < semiSpaceBytesMax;
    if (isSmall !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${isSmall ? 2 : 1}`);
    mayGrow = isSmall;
  };
}

/** A V8 option is set only on tested V8 versions, and never overrides the user's own. */
function maySet(option: RegExp): boolean {
  const given = [...process.execArgv, process.env.NODE_OPTIONS ?? ""];
  return v8Version <= testedV8Max && !given.some((text) => option.test(text));
}
