/** `bindToProcess`: ties a cache to the start and the shutdown of its process. */
import cluster from "node:cluster";
import { requireBoolean, requireOptions } from "../../config/options.ts";
import type { NodeHandle } from "../node/node-handle.ts";

export interface BindOptions {
  /** Whether a PM2 or `node:cluster` worker sends the message `"ready"` to its parent. Default: true. */
  readonly reportReady?: boolean;
}

export interface Bindable {
  readonly handle: Pick<NodeHandle, "joining" | "whenReady" | "provisional">;
  readonly closed: Promise<void>;
  closeOnSignals(): void;
}

/** See `Cache.bindToProcess`. */
export async function bindToProcess(host: Bindable, options: BindOptions): Promise<void> {
  requireOptions(options, ["reportReady"], "bindToProcess", "{ reportReady: false }");
  const { reportReady = true } = options;
  requireBoolean(reportReady, "reportReady");
  host.closeOnSignals();
  const { handle } = host;
  if (handle.provisional !== undefined) await handle.provisional.settle();
  await handle.joining?.joinedOrStuck();
  if (handle.joining === undefined) await Promise.race([handle.whenReady(), host.closed]);
  // Other parents, such as test runners, fail on a message that they don't know.
  const isWorker = cluster.isWorker || process.env.pm_id !== undefined;
  if (reportReady && isWorker && process.connected) process.send?.("ready", () => {});
}
