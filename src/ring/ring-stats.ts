/** What a ring tells of itself. */

import type { About } from "../config/release.ts";
import type { MovesReading } from "../telemetry/metrics/moves.ts";
import type { OwnedStates } from "../telemetry/metrics/snapshot.ts";
import { describeDifference, sharedSettingNames } from "./membership/shared-settings.ts";
import type { Ownership } from "./ownership/ownership.ts";
import {
  aboutOf,
  isSettled,
  livingMembers,
  type Member,
  partitionsByOwner,
  type Table,
} from "./partition-map/partition-map.ts";
import type { RingStats } from "./ring-options.ts";
import type { RingServices } from "./services.ts";

export function ringStats(table: Table, owned: number, isCoordinator: boolean): RingStats {
  return {
    num_partitions: table.rows.length,
    num_nodes: livingMembers(table).length,
    owned_partitions: owned,
    is_coordinator: isCoordinator,
    is_rebalancing: !isSettled(table),
    partitions_by_node: partitionsByOwner(table),
  };
}

/** What a node knows of its own part in the ring. */
export interface RingInside {
  /** Milliseconds since the lease was last renewed; infinite before the first time. */
  readonly leaseAgeMs: number;
  readonly owned: OwnedStates;
  /** What has happened to the partitions that this node owns or owned. */
  readonly moves: MovesReading;
  /** False: the store is connected, and stores nothing of what this node writes. */
  readonly isStoring: boolean;
  /** Of each option that all members should have alike, whether they have it differently. */
  readonly differing: Readonly<Record<string, boolean>>;
  /** By the other member's id, by how many milliseconds its wall clock is ahead of this node's. */
  readonly clocksAheadMs: Readonly<Record<string, number>>;
  /** Addresses at which nodes that live can't be reached from here. */
  readonly suspectedAddresses: number;
  /** What is wrong for longer than a moment, in a sentence each. */
  readonly warnings: readonly string[];
  /** What a member of the table says of itself. It is in its record too: a coordinator of the first releases leaves it out of the table. */
  about(member: Member): About;
}

export function ringInside(services: RingServices, ownership: Ownership): RingInside {
  const { membership, store, settings, clocks } = services;
  const addresses = services.addressProblems();
  const { leaseAgeMs } = membership;
  const { problem, deafness } = store;
  const { differences } = settings;
  const { id } = membership.self;
  const refused =
    problem === "" ? [] : [`${id} is connected to ${store.name}, but its writes fail: ${problem}`];
  const deaf =
    deafness === "" ? [] : [`${id} is connected to ${store.name}, but receives no updates: ${deafness}`];
  return {
    leaseAgeMs,
    owned: ownership.states(),
    moves: ownership.counters.read(),
    isStoring: problem === "",
    differing: Object.fromEntries(
      sharedSettingNames.map((name) => [name, differences.some(({ setting }) => setting === name)]),
    ),
    clocksAheadMs: clocks.aheadMs(),
    suspectedAddresses: addresses.length,
    warnings: [
      ...[...refused, ...deaf, ...store.warnings, ...addresses],
      ...differences.map(describeDifference),
      ...(services.restoreWaitsFor === "" ? [] : [`${id}: ${services.restoreWaitsFor}`]),
      ...services.replicaPlaces.warnings,
      ...clocks.warnings(id),
    ],
    about(member) {
      const known = [...membership.living(), ...membership.clients()];
      const record = known.find(({ incarnation }) => incarnation === member.incarnation);
      return aboutOf(record ?? member);
    },
  };
}
