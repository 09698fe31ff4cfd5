/** The part of the ring that the Redis server needs to answer as a Redis Cluster. */
import type { NodeConfig } from "../../config/config.ts";
import type { Mesh } from "../../ring/mesh/mesh.ts";
import type { PartitionMap } from "../../ring/partition-map/partition-map.ts";

/** Implemented by `Ring`. */
export interface RingView {
  readonly nodeId: string;
  readonly config: Pick<NodeConfig, "platform">;
  readonly mesh: Mesh;
  readonly map: PartitionMap;
  /** Nodes without partitions. */
  readonly clients?: PartitionMap["members"];
  partitionFor(key: Buffer): number;
  nodeForPartition(partition: number): string;
  /** Whether this node may execute the partition's operations in the current tick. */
  serves(partition: number): boolean;
  on(name: "map", listener: (map: PartitionMap) => void): unknown;
  handle<P, R>(method: string, handler: (payload: P) => R | Promise<R>): void;
  call<R>(node: string, method: string, payload: unknown, timeoutMs: number): Promise<R>;
}
