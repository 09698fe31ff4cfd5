/**
 * Executes each request where its key is owned: here in the same tick, or on the owner over its peer link.
 * While a partition moves or has no owner that may serve, its requests wait up to their deadline. A node that
 * turns out not to own a partition says so, and the origin's router retries with the current owner. Writes
 * are numbered, so one whose link broke can be sent again, wherever its partition is by then, and is executed
 * once.
 */

import type { Runtime } from "../../base/runtime.ts";
import { atomicBatchCode, everyPartition, type Request } from "../../engine/keyspace/operation.ts";
import type { RemovalWindows } from "../../engine/keyspace/removal-windows.ts";
import { furtherKeysOf, mayChange } from "../../engine/operations/execute.ts";
import { mayBlock } from "../../engine/operations/types/loads.ts";
import { memberOf, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Key } from "../../storage/span.ts";
import type { Log } from "../../telemetry/log.ts";
import type { OperationCounters } from "../../telemetry/metrics/operations.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Listener } from "../protocol/answers.ts";
import { Deadlines } from "../protocol/deadlines.ts";
import { isReplicaRead, type ReplicaReader } from "../replica-reads/replica-reader.ts";
import type { Saver } from "../replication/saver.ts";
import { AllPartitions } from "./all-partitions.ts";
import { type Answer, ClientAnswer } from "./client-answer.ts";
import { DeadlineExtension } from "./deadline-extension.ts";
import { HedgedReads } from "./hedged-reads.ts";
import { type Caller, hashOf, libraryCaller, PartitionOrder, slotHashOf, unordered } from "./key-order.ts";
import { Lane } from "./lane.ts";
import { type InvalidationContext, OwnerInvalidations } from "./owner-invalidation.ts";
import { RoutedOperation } from "./routed-operation.ts";
import type { OperationTraces } from "./traces.ts";
import { UnansweredWrites } from "./unanswered-writes.ts";
import { WaitingRoom } from "./waiting-room.ts";

export interface RouterOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly partitions: Partitions;
  /** Undefined if counting is off. */
  readonly counters?: OperationCounters | undefined;
  readonly traces?: OperationTraces | undefined;
  /** The node's buffer budget. Waiting requests may use half of it. */
  readonly buffersBytes?: number;
  readonly saver?: Pick<Saver, "flush"> | undefined;
  readonly replicas?: ReplicaReader;
  readonly windows?: RemovalWindows;
}

export class Router implements InvalidationContext {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly partitions: Partitions;
  readonly room: WaitingRoom;
  readonly deadlines: Deadlines;
  readonly extension: DeadlineExtension;
  readonly hedges: HedgedReads = new HedgedReads(this);
  readonly unanswered = new UnansweredWrites();
  readonly invalidations: OwnerInvalidations = new OwnerInvalidations();
  readonly counters: OperationCounters | undefined;
  readonly traces: OperationTraces | undefined;
  readonly replicas: ReplicaReader | undefined;
  readonly windows: RemovalWindows | undefined;
  readonly #saver: RouterOptions["saver"];
  readonly #log: Log;
  /** By partition, once it has had an ordered operation routed. */
  readonly #orders: (PartitionOrder | undefined)[] = [];
  /** The same for requests under a reservation. They must never queue behind one that waits for that reservation. */
  readonly #reservedOrders: (PartitionOrder | undefined)[] = [];
  /** By the owner's incarnation, and by partition as of {@link #map}. */
  #lanes = new Map<string, Lane>();
  #lanesByPartition: (Lane | undefined)[] = [];
  #map: PartitionMap | undefined;

  constructor(options: RouterOptions) {
    const { ring, runtime, buffersBytes } = options;
    this.ring = ring;
    this.runtime = runtime;
    this.partitions = options.partitions;
    this.counters = options.counters;
    this.traces = options.traces;
    this.replicas = options.replicas;
    this.windows = options.windows;
    this.#saver = options.saver;
    this.#log = options.log;
    this.room = new WaitingRoom(runtime, buffersBytes && buffersBytes / 2);
    this.deadlines = new Deadlines(runtime);
    this.extension = new DeadlineExtension(runtime, ring.config.requestDeadlineMs);
    ring.on("map", () => this.room.wakeAll());
    ring.on("lease", () => this.room.wakeAll());
  }

  get nodeId(): string {
    return this.ring.nodeId;
  }

  /** Must be called before replies are sent: see `Saver.flush`. */
  save(): boolean {
    return this.#saver?.flush() !== false;
  }

  internalError(err: unknown): void {
    this.#log.error({ event: "defect-survived", where: "routing", err }, "a frame could not be sent");
  }

  partitionOf(request: Request): number {
    const named = request.code === atomicBatchCode ? request.partition : undefined;
    if (named !== undefined) return named;
    const { bytes, from, to } = request.keys[0]!;
    return partitionOf(slotOf(bytes, from, to), this.ring.config.partitions);
  }

  /**
   * Answers in this tick if this node serves the partition and no replica has to confirm anything. The request's bytes
   * must not change until it is answered. Requests of one `caller` take effect in their order on each key.
   */
  execute(
    request: Request,
    partition: number,
    client: Answer,
    number: number,
    caller: Caller = libraryCaller,
  ): void {
    if (partition === everyPartition && request.code === atomicBatchCode) {
      new AllPartitions(this, request, client, number).start();
      return;
    }
    const key = request.keys[0];
    // A blocking request is left unordered, because it may be waiting for a later request.
    const isOrdered = caller !== unordered && (key === undefined ? mayChange(request) : !mayBlock(request));
    const owned = this.ring.serves(partition) ? this.partitions.get(partition) : undefined;
    const isLibrary = caller === libraryCaller;
    const mayReadReplica = isLibrary && isReplicaRead(request);
    const mayBeLocal = owned !== undefined || mayReadReplica;
    const further = isLibrary && isOrdered ? furtherHashesOf(request) : undefined;
    const isFirst =
      mayBeLocal &&
      !(isOrdered && this.hasEarlier(partition, key, caller)) &&
      further?.some((hash) => this.hasEarlier(partition, hash)) !== true;
    if (owned !== undefined && isFirst && !owned.locks.blocks(request)) {
      owned.submit(request, client, number, this.runtime.wallMs());
      return;
    }
    const replica = mayReadReplica && isFirst ? this.replicas?.find(request, partition) : undefined;
    if (replica !== undefined) {
      replica.submit(request, client, number);
      return;
    }
    if (isOrdered) this.invalidations.splitOff(partition);
    const order = isOrdered ? this.orderOf(partition) : undefined;
    const hash = order && key && hashOf(key, caller);
    const operation = new RoutedOperation(
      this,
      request,
      partition,
      client,
      number,
      order,
      hash,
      mayReadReplica,
      further,
    );
    if (isLibrary && isOrdered) operation.hedge();
    operation.retry();
  }

  /** Whether {@link execute} would submit an unordered request in this tick. */
  mayExecute(request: Request, partition: number): boolean {
    return this.ring.serves(partition) && !this.partitions.get(partition).locks.blocks(request);
  }

  /**
   * Routes a request behind the caller's earlier ones on its slot. `caller` is undefined if the slot is reserved: such
   * requests keep their order whoever has sent them, so this node's reservations need not wait for each other.
   */
  route(request: Request, partition: number, client: Answer, slot: number, caller: Caller | undefined): void {
    const order = this.orderOf(partition, caller === undefined ? this.#reservedOrders : this.#orders);
    const hash = caller === undefined ? slot : slotHashOf(slot, caller);
    const operation = new RoutedOperation(this, request, partition, client, 0, order, hash, false);
    operation.isReserved = caller === undefined;
    operation.retry();
  }

  /** For the node's internal requests, which are not counted as client operations. */
  executeInternal(request: Request, deadlineMs: number, listener: Listener): void {
    const partition = this.partitionOf(request);
    const client = new ClientAnswer(this, undefined, deadlineMs).begin(request, partition, listener);
    this.execute(request, partition, client, 0, unordered);
  }

  /** Whether a new operation could overtake an earlier one. `key`: the key, or its `hashOf`; undefined: any of the partition. */
  hasEarlier(partition: number, key?: Key | number, caller: Caller = libraryCaller): boolean {
    if (this.invalidations.covers(partition)) return true;
    const order = this.#orders[partition];
    if (order === undefined || order.size === 0) return false;
    return order.hasEarlier(typeof key === "object" ? hashOf(key, caller) : key);
  }

  /** See `PartitionOrder.hasEarlierOnKey`. */
  hasEarlierOnKey(partition: number, hash: number): boolean {
    const order = this.#orders[partition];
    return order !== undefined && order.size > 0 && order.hasEarlierOnKey(hash);
  }

  hasQueued(partition: number): boolean {
    return (this.#orders[partition]?.size ?? 0) > 0;
  }

  orderOf(partition: number, orders: (PartitionOrder | undefined)[] = this.#orders): PartitionOrder {
    orders[partition] ??= new PartitionOrder(this.ring.config.partitions);
    return orders[partition];
  }

  laneFor(partition: number): Lane | undefined {
    if (this.ring.map !== this.#map) this.#findLanes(this.ring.map);
    return this.#lanesByPartition[partition];
  }

  laneTo(id: string): Lane | undefined {
    if (this.ring.map !== this.#map) this.#findLanes(this.ring.map);
    return this.#lanes.get(memberOf(this.ring.map, id)?.incarnation ?? "");
  }

  /** Fails the operations that haven't been sent. */
  close(): void {
    this.replicas?.close();
    this.hedges.close();
    this.room.close();
    this.deadlines.close();
  }

  #findLanes(map: PartitionMap): void {
    const before = this.#lanes;
    const others = map.members.filter(({ id }) => id !== this.nodeId);
    this.#map = map;
    this.#lanes = new Map(
      others.map((member) => [member.incarnation, before.get(member.incarnation) ?? new Lane(this, member)]),
    );
    this.#lanesByPartition = map.assignments.map(({ owner }) =>
      this.#lanes.get(memberOf(map, owner)?.incarnation ?? ""),
    );
  }
}

/** Undefined if the library's request has a single key. */
function furtherHashesOf(request: Request): readonly number[] | undefined {
  const keys = furtherKeysOf(request);
  return keys.length === 0 ? undefined : keys.map((key) => hashOf(key, libraryCaller));
}
