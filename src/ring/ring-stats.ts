/** The ring's statistics and diagnostics. */

import type { About } from "../config/release.ts";
import type { MovesReading } from "../telemetry/metrics/moves.ts";
import type { HooksReading, OwnedStates } from "../telemetry/metrics/snapshot.ts";
import { describeDifference, sharedSettingNames } from "./membership/shared-settings.ts";
import type { HeldPartitions } from "./ownership/held-partitions.ts";
import type { Hooks } from "./ownership/hooks.ts";
import {
  aboutOf,
  isStable,
  livingMembers,
  type Member,
  type PartitionMap,
  partitionsByOwner,
} from "./partition-map/partition-map.ts";
import { failsToLoad } from "./placement/failing-members.ts";
import type { RingStats } from "./ring-options.ts";
import type { SlowHandlers } from "./rpc/slow-handlers.ts";
import type { RingServices } from "./services.ts";

export function ringStats(map: PartitionMap, owned: number, isCoordinator: boolean): RingStats {
  return {
    num_partitions: map.assignments.length,
    num_nodes: livingMembers(map).length,
    owned_partitions: owned,
    is_coordinator: isCoordinator,
    is_rebalancing: !isStable(map),
    partitions_by_node: partitionsByOwner(map),
  };
}

/** Diagnostics of this node's local ring state. */
export interface RingDiagnostics {
  /** Milliseconds since the lease was last renewed; infinite before the first time. */
  readonly leaseAgeMs: number;
  /** Whether this node's attempts to renew its lease have been failing for a whole lease period. */
  readonly isCutOff: boolean;
  readonly owned: OwnedStates;
  /** Counters of ownership changes on this node. */
  readonly moves: MovesReading;
  readonly hooks: HooksReading;
  /** False if the coordination store is connected but this node's writes fail. */
  readonly isStoring: boolean;
  /** The coordinator's `backups`, which decides the placement. Undefined if that isn't known. */
  readonly backups: number | undefined;
  /** For each option that should match on all members, whether it differs. */
  readonly differing: Readonly<Record<string, boolean>>;
  /** How many milliseconds each other member's wall clock is ahead of this node's, by ID. */
  readonly clocksAheadMs: Readonly<Record<string, number>>;
  /** The number of live nodes whose addresses are unreachable from here. */
  readonly suspectedAddresses: number;
  /** Persistent problems, one sentence each. */
  readonly warnings: readonly string[];
  /**
   * A member's advertised metadata. Taken from its record if possible, because a coordinator of the first
   * releases omits it from the map.
   */
  about(member: Member): About;
}

export function ringDiagnostics(
  services: RingServices,
  held: HeldPartitions,
  hooks: Hooks,
  slow: SlowHandlers,
): RingDiagnostics {
  const { membership, settingsComparison, store } = services.base;
  const { coordinator, succession } = services.admission;
  const { clocks } = services.health.heartbeats;
  const addresses = services.addressProblems();
  const { leaseAgeMs, isCutOff } = membership;
  const { problem, watchFailure } = store;
  const { differences } = settingsComparison;
  const { id } = membership.self;
  const backups = membership.reports().find((one) => one.id === coordinator.holder)?.settings?.backups;
  const writeWarnings =
    problem === "" ? [] : [`${id} is connected to ${store.name}, but its writes fail: ${problem}`];
  const watchWarnings =
    watchFailure === ""
      ? []
      : [`${id} is connected to ${store.name}, but receives no updates: ${watchFailure}`];
  return {
    leaseAgeMs,
    isCutOff,
    owned: held.states(),
    moves: held.counters.read(),
    hooks: hooks.read(),
    isStoring: problem === "",
    backups: typeof backups === "number" ? backups : undefined,
    differing: Object.fromEntries(
      sharedSettingNames.map((name) => [name, differences.some(({ setting }) => setting === name)]),
    ),
    clocksAheadMs: clocks.aheadMs(),
    suspectedAddresses: addresses.length,
    warnings: [
      ...[...writeWarnings, ...watchWarnings, ...store.warnings, ...addresses],
      ...services.recovery.storeCopy.warnings,
      ...succession.warnings,
      ...differences.map(describeDifference),
      ...(services.restoreWaitsFor === "" ? [] : [`${id}: ${services.restoreWaitsFor}`]),
      ...services.replicaWarnings(),
      ...clocks.warnings(id),
      ...hooks.warnings(id),
      ...slow.warnings(id),
      ...(failsToLoad(membership.self)
        ? [`onOwn of ${id} has never succeeded, so other members are preferred`]
        : []),
    ],
    about(member) {
      const known = [...membership.living(), ...membership.clients()];
      const record = known.find(({ incarnation }) => incarnation === member.incarnation);
      return aboutOf(record ?? member);
    },
  };
}
