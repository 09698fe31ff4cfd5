/** A command's connection to the coordination store. */

import { keptAlive } from "../../base/runtime.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { checkStoreAddress, openCoordination } from "../../ring/open-coordination.ts";
import { unknownCluster } from "../../ring/recovery/stored-cluster.ts";
import { Startup } from "../../ring/startup.ts";
import { silentLog } from "../../telemetry/log.ts";
import type { ClientContext } from "../client/client.ts";
import { storeOptionsOf } from "../node/store-options.ts";
import { lacksBucket } from "./bucket-lookup.ts";

export interface StoreUse {
  /** Whether the store may be new. Default: it must already hold the cluster. */
  readonly mayBeEmpty?: boolean;
  /** Bounds the connection attempt. Default: one that ends after `--timeout`. */
  readonly startup?: Startup;
}

/** Connects for the duration of `use`. Throws as `openCoordination`, and {@link unknownCluster}. */
export async function withStore<T>(
  { values, runtime }: ClientContext,
  use: (coordination: Coordination) => Promise<T>,
  {
    mayBeEmpty = false,
    startup = new Startup({ runtime, log: silentLog, timeoutMs: values.timeout }),
  }: StoreUse = {},
): Promise<T> {
  let coordination: Coordination | undefined;
  try {
    const store = storeOptionsOf(values);
    const location = checkStoreAddress(store.address);
    if (!mayBeEmpty) {
      const lookup = lacksBucket(store.address, `${values.platform}-ring`, runtime);
      if (await startup.within(location, lookup)) throw unknownCluster(values.platform, location);
    }
    coordination = await openCoordination({ ...store, runtime, log: silentLog }, startup);
    return await keptAlive(runtime, use(coordination));
  } finally {
    startup.close();
    await coordination?.close();
  }
}
