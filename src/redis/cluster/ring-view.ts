/** What the door needs of the ring, for the answers of a cluster. */
import type { NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Mesh } from "../../ring/mesh/mesh.ts";
import type { Table } from "../../ring/partition-map/partition-map.ts";

/** A `Ring` is one. */
export interface RingView {
  readonly nodeId: string;
  readonly config: Pick<NodeConfig, "platform">;
  readonly coordination: Pick<Coordination, "openChannel">;
  readonly mesh: Mesh;
  readonly table: Table;
  /** Nodes without partitions. */
  readonly clients?: Table["members"];
  /** What all members know: see `config/release.ts`. */
  readonly featureLevel: number;
  partitionFor(key: Buffer): number;
  nodeForPartition(partition: number): string;
  /** Whether this node may carry out operations of that partition in this turn. */
  serves(partition: number): boolean;
  on(name: "table", listener: (table: Table) => void): unknown;
  handle<P, R>(method: string, handler: (payload: P) => R | Promise<R>): void;
  call<R>(node: string, method: string, payload: unknown, timeoutMs: number): Promise<R>;
}
