/** Opens a cache whose node runs on the application's thread. */
import { inNeutralContext } from "../base/neutral-context.ts";
import { keptAlive, systemRuntime } from "../base/runtime.ts";
import { refuseExtra, requireChoice } from "../config/options.ts";
import { memberOptionsOf } from "../ring/member-options.ts";
import { Cache } from "./cache.ts";
import { DirectNode } from "./node/direct-node.ts";
import {
  checkedNodeOptions,
  type NodeOptions,
  nodeOptionNames,
  outlivesProcess,
} from "./node/node-options.ts";
import { startNode, unstartedNode } from "./node/start-node.ts";
import { Host } from "./requests/host.ts";
import { scopeOptionsOf, type ValueOptions, valueOptionNames } from "./value-options.ts";

export interface CreateCacheOptions<V> extends NodeOptions<V>, ValueOptions<V> {
  /**
   * With `"wait"` (the default), `createCache` resolves once the node has joined. With `"background"` it resolves at
   * once and keeps trying to join; meanwhile the cache behaves as in an outage.
   */
  readonly join?: "wait" | "background";
}

export const createCacheOptionNames: readonly string[] = [...nodeOptionNames, ...valueOptionNames, "join"];
const joinModes = ["wait", "background"] as const;

/**
 * Most applications should use `sharedCache`; `docs/reference/library.md` lists the exceptions. Starts a cache node on this
 * thread and resolves once it has joined the ring. Call `bindToProcess`, or `close` before exiting, to hand over its
 * data. Throws OPTION_INVALID, COORDINATION_UNAVAILABLE, COORDINATION_REFUSED, NODE_ID_IN_USE, PARTITIONS_MISMATCH,
 * PORT_UNUSABLE, and DEADLINE_EXCEEDED if it hasn't joined within `startTimeoutMs`. With `data`, also throws
 * DATA_DIR_FOREIGN, DATA_DIR_LOCKED, DATA_DIR_TOO_NEW, DATA_DIR_OUT_OF_SYNC, DATA_CORRUPT and ATTIC_FULL.
 */
export function createCache<V = unknown>(options?: CreateCacheOptions<V>): Promise<Cache<V>>;
export async function createCache<V>(
  options: CreateCacheOptions<V> = {},
  ...extra: unknown[]
): Promise<Cache<V>> {
  refuseExtra(extra, "createCache");
  return await keptAlive(
    systemRuntime,
    inNeutralContext(() => openCache(options)),
  );
}

async function openCache<V>(given: CreateCacheOptions<V>): Promise<Cache<V>> {
  const options = checkedNodeOptions(memberOptionsOf(given, createCacheOptionNames, "createCache"));
  const isBackground = requireChoice(options.join ?? "wait", joinModes, "join") === "background";
  const scopeOptions = scopeOptionsOf(options);
  const handle = new DirectNode(isBackground ? unstartedNode(options) : await startNode(options));
  handle.joining?.start();
  const host = new Host(handle);
  if (outlivesProcess(options)) host.followExit();
  if (options.onRelease !== undefined) host.closeOnSignals();
  return new Cache(host, scopeOptions);
}
