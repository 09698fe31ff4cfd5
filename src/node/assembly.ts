/** Starts a cache node: loads its disk, builds its parts on a ring, and joins the cluster. */

import { type About, thisRelease } from "../config/release.ts";
import { Ring } from "../ring/ring.ts";
import { precheckStart } from "../ring/start-gate.ts";
import { Startup } from "../ring/startup.ts";
import { withAccess } from "./hook-access.ts";
import type { CacheNodeOptions } from "./node-options.ts";
import { Stores } from "./partition/stores.ts";
import { closeParts, createParts, type NodeParts } from "./parts.ts";
import { Persistence } from "./persistence/persistence.ts";
import { readSavedState } from "./persistence/saved-state.ts";
import { leaseExpiryMs } from "./protocol/leases.ts";

/** Throws the same errors as {@link Ring.join}, after closing everything that it opened. */
export async function assemble(options: CacheNodeOptions): Promise<NodeParts> {
  const { config, runtime, log } = options;
  const { startup = new Startup({ runtime, log, timeoutMs: config.startTimeoutMs }) } = options;
  const stores = new Stores({ runtime, ...config, memory: options.memory });
  let persistence: Persistence | undefined;
  let ring: Ring | undefined;
  let parts: NodeParts | undefined;
  try {
    persistence = await openPersistence(options, stores, startup);
    const disk = await persistence?.found();
    const about = advertised(options, stores);
    const { onOwn, onRelease } = withAccess(options, () => parts!.partitions);
    const opened = await Ring.open(
      { ...options, onOwn, onRelease, startup, about, ...(disk && { disk }) },
      "cache",
    );
    ring = opened.ring;
    if (config.noEvict === undefined) stores.adoptedPatterns = () => opened.ring.noEvictOfMembers();
    parts = createParts(options, { ring, stores, persistence });
    await opened.start(parts.host);
    if (options.scripts !== undefined) parts.host.serveScripts(options.scripts(ring));
    await persistence?.commit(ring.map);
    return parts;
  } catch (error) {
    startup.close();
    parts?.budget.excludeQueues();
    if (parts === undefined) await Promise.all([persistence?.close(), ring?.stop()]);
    else await closeParts(parts, runtime);
    throw error;
  }
}

async function openPersistence(
  options: CacheNodeOptions,
  stores: Stores,
  startup: Startup,
): Promise<Persistence | undefined> {
  const { config, data, runtime, log } = options;
  if (data === undefined) return undefined;
  const saved = await startup.untimed(readSavedState(data.disk, config));
  await precheckStart({ ...options, startup, saved });
  const opening = Persistence.open({ ...config, ...data, runtime, log, stores });
  try {
    return await startup.untimed(opening);
  } catch (error) {
    // An aborted start doesn't stop the loading, and a caller must not release its lock while that can write.
    if (data.lock !== undefined) await (await opening.catch(() => undefined))?.close();
    throw error;
  }
}

function advertised({ about, config, isThread, near, scripts }: CacheNodeOptions, stores: Stores): About {
  return {
    ...(about ?? thisRelease),
    ...(near && { near }),
    ...(near && isThread && { lingersMs: Math.ceil(leaseExpiryMs) }),
    ...(scripts && { runsScripts: true }),
    ...(config.role === "member" && { memory: stores.memory.limitBytes }),
  };
}
