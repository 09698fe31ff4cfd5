/** What a ring is made with, what it tells and what it counts. */

import type { Runtime } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { About } from "../config/release.ts";
import type { Coordination } from "../coordination/coordination.ts";
import type { Transport } from "../peers/transport.ts";
import type { Log } from "../telemetry/log.ts";
import type { PartitionsHook } from "./ownership/ownership.ts";
import type { PartitionHost } from "./ownership/partition-host.ts";
import type { RingDisk } from "./partition-map/disks.ts";
import type { Member, Table } from "./partition-map/partition-map.ts";
import type { Startup } from "./startup.ts";

/** `R`: the ring that is made with them. */
export interface RingOptions<R = never> {
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly transport: Transport;
  readonly log: Log;
  /** Called with partitions that this node now owns, before it serves them. */
  readonly onOwn?: PartitionsHook;
  /** Called with partitions that this node gives up, before their new owner's onOwn. */
  readonly onRelease?: PartitionsHook;
  /** The start that joining is a part of; absent: joining has the whole of `startTimeoutMs`. */
  readonly startup?: Startup;
  /** Runs at the very end of `close` and `stop`. */
  readonly closed?: () => Promise<void>;
  /** What this node says of its release; absent: the truth. For tests of several releases in one cluster. */
  readonly about?: About;
  /** Up to so many members each watches all records by itself; absent: as many as cost the least. For tests of larger clusters. */
  readonly selfWatchingMax?: number;
  /** What this node has on its disk as it starts; absent: it keeps nothing on one. */
  readonly disk?: RingDisk;
  /** What holds the partitions' data and moves it; absent for a ring without data. */
  readonly keeper?: (ring: R) => PartitionHost;
}

export interface RingEvents {
  /** A newer table is known here. */
  table: [table: Table, previous: Table];
  joined: [member: Member];
  left: [member: Member];
  /** Clients have come or gone: those that live now. */
  clients: [clients: readonly Member[]];
  /** Partitions whose owner is gone without having handed them over; their new owners start without its entries. */
  lost: [partitions: number[]];
  /** The set of partitions that this node serves has changed. */
  owned: [];
  /** The lease was renewed after having lapsed. */
  lease: [];
  /** This incarnation was declared dead, or gave itself up: nothing of it counts any more. */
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
