/** What an operator may ask of a node over HTTP: to leave, to have a plan made, to forget the dead, and to finish an upgrade. */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { isLoopback } from "../../net/addresses.ts";

/**
 * From where a node may be told to leave. `loopback`: from its own machine or pod only, by no browser and through no
 * proxy; `anywhere`: by whoever reaches the port; `nowhere`: by signals only.
 */
export const drainSources = ["loopback", "anywhere", "nowhere"] as const;
export type DrainSource = (typeof drainSources)[number];

/** The process around a node, as the HTTP door may ask it. */
export interface NodeControl {
  readonly drainFrom: DrainSource;
  /** How long the node gives itself to hand over. */
  readonly drainTimeoutMs: number;
  /**
   * Leaves for good and ends; nothing new if it does already. Resolves when everything has been handed over, or the time for
   * that is over; soon after the process ends. Throws NOT_READY while the node is joining.
   */
  drain(): Promise<void>;
  /** Resolves when the coordinator has looked at the whole ring. Throws NOT_READY, and what `Ring.call` throws. */
  plan(): Promise<void>;
  /**
   * Resolves when nobody waits any more for that member, which has died for good: what only it had is lost. Throws NODE_UNKNOWN,
   * NODE_ALIVE, and as {@link plan}.
   */
  forget(id: string): Promise<void>;
  /**
   * Has the cluster use from now on what its members' release brings, and resolves with the feature level: none of them can go back
   * to the release before. Throws UPGRADE_INCOMPLETE if a member is still of that, and as {@link plan}.
   */
  finishUpgrade(): Promise<number>;
}

/** What a proxy adds, and what every browser sends with a POST. Whoever really asks is somebody else then. */
const headersOfOthers = ["origin", "sec-fetch-site", "forwarded", "x-forwarded-for", "x-real-ip", "via"];

/** Throws FORBIDDEN unless whoever sent `req` may have this node leave. A user who is an admin may from anywhere. */
export function checkMayDrain(drainFrom: DrainSource, req: IncomingMessage, isUser: boolean): void {
  if (drainFrom === "anywhere" || (isUser && drainFrom === "loopback")) return;
  if (drainFrom === "nowhere") {
    throw new RingcacheError(
      "FORBIDDEN",
      "Draining over HTTP is disabled by --drain-from nowhere; send a signal instead.",
    );
  }
  const header = headersOfOthers.find((name) => req.headers[name] !== undefined);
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
