/** `bindToProcess`: ties a cache to the start and the shutdown of its process. */
import cluster from "node:cluster";
import type { CacheNode } from "../../cache/node.ts";
import { requireBoolean, requireOptions } from "../../config/options.ts";

export interface BindOptions {
  /** Whether a PM2 or `node:cluster` worker sends the message `"ready"` to its parent. Default: true. */
  readonly reportReady?: boolean;
}

export interface Bindable {
  readonly node: CacheNode;
  /** Undefined once the node has joined. */
  readonly joining: { readonly firstAttempt: Promise<void> } | undefined;
  readonly closed: Promise<void>;
  closeOnSignals(): void;
}

/** See `Cache.bindToProcess`. */
export async function bindToProcess(host: Bindable, options: BindOptions): Promise<void> {
  requireOptions(options, ["reportReady"], "bindToProcess", "{ reportReady: false }");
  const { reportReady = true } = options;
  requireBoolean(reportReady, "reportReady");
  host.closeOnSignals();
  await host.joining?.firstAttempt;
  if (host.joining === undefined) await Promise.race([host.node.whenReady(), host.closed]);
  // Other parents, such as test runners, fail on a message that they don't know.
  const isWorker = cluster.isWorker || process.env.pm_id !== undefined;
  if (reportReady && isWorker && process.connected) process.send?.("ready", () => {});
}
