import type { MembershipFacts } from "../../../src/ring/membership/facts.ts";
import { Membership, type MembershipOptions } from "../../../src/ring/membership/membership.ts";
import { silentLog } from "../../../src/telemetry/log.ts";

/** The membership of a member that has no peers to poll. */
export function loneMembership(
  options: Pick<MembershipOptions, "bucket" | "heartbeatMs" | "leaseMs" | "runtime" | "self">,
): Membership {
  const peers = { call() {}, handle() {} };
  return new Membership({
    log: silentLog,
    peers,
    isClient: false,
    settings: undefined,
    stored() {},
    ...options,
  });
}

/** The facts of a member that has nothing to report, and knows nothing about other nodes. */
export const plainFacts: MembershipFacts = {
  pollSources: () => [],
  reach: () => ({}),
  disk: () => undefined,
  lastMap: () => undefined,
  isStillMember: async () => true,
  isAlive: async () => false,
  hasExited: async () => false,
  isPredecessor: () => false,
  isOutsider: () => false,
};
