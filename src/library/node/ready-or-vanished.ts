/**
 * Decides when an application may report ready. Its node waits minutes for members that have all vanished, and no old
 * process is left to serve meanwhile, so the application then starts without its cache. A member that is only blocked
 * or paused looks the same in the partition map, but must be awaited: readiness would get it stopped.
 */
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { CacheNode } from "../../cache/node.ts";
import { signOfLife } from "../../ring/health/signs-of-life.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { isWhollyUnavailable, unavailableIn } from "../../ring/partition-map/unavailable.ts";

/** How long members must give no sign of life. It outlasts a short network outage or a suspended virtual machine. */
const unreachableMs = 10_000;
const probeEveryMs = 500;

/** Resolves when the node is ready, or when all members with data have stopped or stay unreachable. */
export function readyOrVanished(node: CacheNode, runtime: Runtime): Promise<void> {
  const ready = node.whenReady();
  return Promise.race([ready, haveVanished(node, runtime).then((have) => (have ? undefined : ready))]);
}

/** Keeps probing until they have, or until the node no longer waits for them alone. */
async function haveVanished(node: CacheNode, runtime: Runtime): Promise<boolean> {
  const { ring } = node;
  const isWaiting = (): boolean =>
    ring.state === "open" && !node.ready && isWhollyUnavailable(ring.map) && !ring.map.members.some(hasDisk);
  let seenAtMs = runtime.monotonicMs();
  while (isWaiting()) {
    const signs = await Promise.all(unavailableIn(ring.map).holders.map((one) => signOfLife(ring, one)));
    const nowMs = runtime.monotonicMs();
    if (signs.includes("running") || signs.includes("listening")) seenAtMs = nowMs;
    else if (!signs.includes("unreachable") || nowMs - seenAtMs >= unreachableMs) return isWaiting();
    await sleep(runtime, probeEveryMs);
  }
  return false;
}
