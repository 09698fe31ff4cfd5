/** The ring's options, events and statistics. */

import type { Runtime } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { About } from "../config/release.ts";
import type { Coordination } from "../coordination/coordination.ts";
import type { Transport } from "../peers/transport.ts";
import type { Log } from "../telemetry/log.ts";
import type { HookSettings } from "./ownership/hook-types.ts";
import type { PartitionHost } from "./ownership/partition-host.ts";
import type { RingDisk } from "./partition-map/disks.ts";
import type { Member, PartitionMap } from "./partition-map/partition-map.ts";
import type { Table } from "./partition-map/released-map.ts";
import type { KeyContext } from "./rpc/handlers.ts";
import type { Startup } from "./startup.ts";
import type { JoinHistory } from "./succession/candidacy.ts";

/** `R` is the type of the ring being created. */
export interface RingOptions<R = never> extends HookSettings<{ readonly ring: R }> {
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly transport: Transport;
  readonly log: Log;
  /** The handlers that run one at a time per key, by method name. */
  readonly handlers?:
    | Readonly<Record<string, (payload: never, context: KeyContext & { readonly ring: R }) => unknown>>
    | undefined;
  /** The startup that the join is a step of. If absent, the join gets all of `startTimeoutMs`. */
  readonly startup?: Startup;
  /** Shared by the attempts of a node that retries its start. */
  readonly joinHistory?: JoinHistory | undefined;
  /**
   * If given, the last member waits for another before it leaves: briefly, and then while this resolves with true. A process
   * manager stops the old worker as soon as the new one listens, which may be before that has joined. Must not reject.
   */
  readonly isSuccessorStarting?: (() => Promise<boolean>) | undefined;
  /** Runs at the very end of `close` and `stop`. */
  readonly closed?: () => Promise<void>;
  /** Overrides the release metadata that this node advertises. For tests of mixed-release clusters. */
  readonly about?: About;
  /**
   * Overrides the cluster size up to which every member watches all member records itself. For tests of
   * large-cluster behaviour.
   */
  readonly selfWatchingMax?: number;
  /** The state of this node's disk at startup; absent without persistence. */
  readonly disk?: RingDisk;
  /** Creates the partition host, which holds and moves the partitions' data. Absent for a ring without data. */
  readonly host?: (ring: R) => PartitionHost;
}

export interface RingEvents {
  /** This node has received a newer partition map. */
  table: [table: Table, previous: Table];
  /** The same event for internal listeners, which are called first. @internal */
  map: [map: PartitionMap, previous: PartitionMap];
  joined: [member: Member];
  left: [member: Member];
  /** A client has joined or left. Passes all live clients. */
  clients: [clients: readonly Member[]];
  /** Partitions whose owner is gone without having handed them over; their new owners start without its entries. */
  lost: [partitions: number[]];
  /**
   * For internal listeners: readiness isn't worth waiting for, because all holders have vanished or this node has
   * yielded. @internal
   */
  unavailable: [];
  /** For internal listeners: `stranded` has changed. @internal */
  stranded: [];
  /** The set of partitions that this node serves has changed. */
  owned: [];
  /** The lease was renewed after having lapsed. */
  lease: [];
  /** This incarnation was declared dead or fenced itself. It has lost its partitions and leases. */
  fenced: [];
}

export interface RingStats {
  readonly num_partitions: number;
  readonly num_nodes: number;
  readonly owned_partitions: number;
  readonly is_coordinator: boolean;
  readonly is_rebalancing: boolean;
  readonly partitions_by_node: Readonly<Record<string, number>>;
}
