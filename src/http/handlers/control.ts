/** Administrative requests over HTTP: draining a node, rebalancing, removing a dead member and finishing an upgrade. */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { isLoopback } from "../../net/addresses.ts";

/**
 * Where drain requests may come from:
 * - `loopback`: the node's own machine or pod, but not a browser or proxy.
 * - `anywhere`: any client that can reach the port.
 * - `nowhere`: only signals can drain the node.
 */
export const drainSources = ["loopback", "anywhere", "nowhere"] as const;
export type DrainSource = (typeof drainSources)[number];

/** The administrative actions that a node's process offers to the HTTP server. */
export interface NodeControl {
  readonly drainFrom: DrainSource;
  /** The time limit for handing over all partitions. */
  readonly drainTimeoutMs: number;
  /**
   * Leaves the cluster permanently and exits. Idempotent. Resolves when all partitions are handed over or the
   * drain times out, shortly before the process exits. Throws NOT_READY while the node is joining.
   */
  drain(): Promise<void>;
  /**
   * Resolves when the coordinator has planned placement for the whole ring. Throws NOT_READY, and the errors
   * of `Ring.call`.
   */
  plan(): Promise<void>;
  /**
   * Declares a dead member permanently gone, and resolves once the cluster no longer waits for it. Data that
   * only it had is lost. Throws NODE_UNKNOWN, NODE_ALIVE, and the errors of {@link plan}.
   */
  forget(id: string): Promise<void>;
  /**
   * Raises the cluster's feature level to that of its members' release, and resolves with the new level.
   * Afterwards no member can roll back. Throws UPGRADE_INCOMPLETE if a member still runs the previous
   * release, and the errors of {@link plan}.
   */
  finishUpgrade(): Promise<number>;
}

/**
 * Headers that proxies add, or that browsers send with every POST. They show that the socket's peer isn't the
 * real requester.
 */
const browserAndProxyHeaders = [
  "origin",
  "sec-fetch-site",
  "forwarded",
  "x-forwarded-for",
  "x-real-ip",
  "via",
];

/**
 * Throws FORBIDDEN unless the request may drain this node. An authenticated admin is exempt from the
 * `loopback` restriction.
 */
export function checkMayDrain(drainFrom: DrainSource, req: IncomingMessage, isUser: boolean): void {
  if (drainFrom === "anywhere" || (isUser && drainFrom === "loopback")) return;
  if (drainFrom === "nowhere") {
    throw new RingcacheError(
      "FORBIDDEN",
      "Draining over HTTP is disabled by --drain-from nowhere; send a signal instead.",
    );
  }
  const header = browserAndProxyHeaders.find((name) => req.headers[name] !== undefined);
  if (header !== undefined) {
    throw new RingcacheError(
      "FORBIDDEN",
      `Drain requests must be local and can't come from a browser or proxy; the request has the header "${header}".`,
    );
  }
  if (!isLoopback(req.socket.remoteAddress ?? "")) {
    throw new RingcacheError(
      "FORBIDDEN",
      "Drain requests must come from a loopback address; set --drain-from anywhere to allow others.",
    );
  }
}
