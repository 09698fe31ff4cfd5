/** The id of a node that the application has not named. */
import { RingcacheError } from "../base/errors.ts";
import { machineName } from "../base/machine.ts";
import { systemRuntime } from "../base/runtime.ts";

/** The host name with a random suffix. */
export function generateNodeId(): string {
  const host = machineName()
    .replace(/[^A-Za-z0-9_-]+/g, "-")
    .slice(0, 48);
  return `${host || "node"}-${systemRuntime.randomBytes(4).toString("hex")}`;
}

/**
 * Starts a node with `options`. If they name no id and the default one is taken, starts it again with a generated id.
 * Checking first would race with other processes: only the registration itself is atomic.
 */
export async function startWithFreeId<Options extends { readonly node?: string }, T>(
  options: Options,
  start: (options: Options) => Promise<T>,
): Promise<T> {
  try {
    return await start(options);
  } catch (error) {
    const isTaken = error instanceof RingcacheError && error.code === "NODE_ID_IN_USE";
    if (!isTaken || options.node !== undefined) throw error;
    return await start({ ...options, node: generateNodeId() });
  }
}
