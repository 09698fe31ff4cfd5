/** `bindToProcess`: ties a cache or a ring to the start and the shutdown of its process. */
import cluster from "node:cluster";
import { requireBoolean, requireOptions } from "../config/options.ts";

export interface BindOptions {
  /** Whether a PM2 or `node:cluster` worker sends the message `"ready"` to its parent. Default: true. */
  readonly reportReady?: boolean;
}

/** Calls `bind`, which resolves when the node is ready, and then tells the process's supervisor. Throws OPTION_INVALID. */
export async function bindToProcess(options: BindOptions, bind: () => Promise<void>): Promise<void> {
  requireOptions(options, ["reportReady"], "bindToProcess", "{ reportReady: false }");
  const { reportReady = true } = options;
  requireBoolean(reportReady, "reportReady");
  await bind();
  // Other parents, such as test runners, fail on a message that they don't know.
  const isWorker = cluster.isWorker || process.env.pm_id !== undefined;
  if (reportReady && isWorker && process.connected) process.send?.("ready", () => {});
}
