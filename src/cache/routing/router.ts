/**
 * Carries each command out where its key is owned: here, in the same turn, or on the owner over its peer link. While
 * a partition moves, or has no owner that may serve, its commands wait up to their deadline; a node that turns out
 * not to own a partition says so, and the router of origin asks the next. Writes are numbered, so that one whose link
 * broke before its answer came can be sent again, wherever its partition is by then, and is carried out once.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { Kind, type OperationCounters, Via } from "../../telemetry/metrics/operations.ts";
import { Code, type Request, runCode } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { operationsLevelMax } from "../operations/table.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Done, Listener } from "../protocol/answers.ts";
import { doneFor } from "../protocol/answers.ts";
import { decodeRequest, levelOf } from "../protocol/wire.ts";
import { isBatchable, writeBatchLevel } from "../protocol/write-batch-wire.ts";
import { ClientAnswer } from "./client-answer.ts";
import { RoutedOperation } from "./routed-operation.ts";
import { RoutedReads } from "./routed-reads.ts";
import { RoutedWrites } from "./routed-writes.ts";
import type { RoutingContext } from "./routing-context.ts";
import { ServedRequest } from "./served-request.ts";
import type { OperationTrace, OperationTraces } from "./traces.ts";
import { UnansweredWrites } from "./unanswered-writes.ts";
import { WaitingRoom } from "./waiting-room.ts";

const notYet =
  "the cluster may have nodes of an older release that doesn't support this operation: see `ringcache upgrade`";

export class Router implements RoutingContext {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly partitions: Partitions;
  readonly room: WaitingRoom;
  readonly unanswered = new UnansweredWrites();
  readonly counters: OperationCounters | undefined;
  /** To be called before answers leave: see `Saver.flush`. */
  save: () => boolean = () => true;
  readonly #traces: OperationTraces | undefined;
  /** By {@link Via}. */
  readonly #reads: readonly RoutedReads[];
  readonly #writes: readonly RoutedWrites[];
  /** Members may be of an older release, which doesn't know all operations. */
  #isBehind = false;

  /** `counters`, `traces`: undefined if nothing is to be counted, or traced. `waitingBytesMax`: see {@link WaitingRoom}. */
  constructor(
    ring: Ring,
    runtime: Runtime,
    partitions: Partitions,
    counters?: OperationCounters,
    traces?: OperationTraces,
    waitingBytesMax?: number,
  ) {
    this.counters = counters;
    this.#traces = traces;
    this.ring = ring;
    this.runtime = runtime;
    this.partitions = partitions;
    this.room = new WaitingRoom(runtime, waitingBytesMax);
    this.#reads = Object.values(Via).map((via) => this.#newReads(via));
    this.#writes = Object.values(Via).map((via) => new RoutedWrites(this, via));
    ring.relay.handle(PeerKind.command, (request) => this.#serve(request));
    ring.on("table", () => {
      this.#isBehind = ring.featureLevel < operationsLevelMax;
      for (const writes of this.#writes) writes.prune();
      this.room.wakeAll();
    });
    ring.on("lease", () => this.room.wakeAll());
  }

  get nodeId(): string {
    return this.ring.nodeId;
  }

  partitionOf(request: Request): number {
    const named = request.code === runCode ? request.partition : undefined;
    if (named !== undefined) return named;
    const { bytes, from, to } = request.keys[0]!;
    return partitionOf(slotOf(bytes, from, to), this.ring.config.partitions);
  }

  /** Calls `done` exactly once; in this turn if this node owns the key and no backup has to confirm anything. */
  execute(request: Request, done: Done, deadlineMs: number, via: Via, trace?: OperationTrace): void {
    const partition = this.partitionOf(request);
    const owned = this.#ownedOf(partition);
    // What has a deadline or a trace of its own goes alone.
    const isUsual = trace === undefined && deadlineMs === this.ring.config.requestDeadlineMs;
    if (
      owned === undefined &&
      isUsual &&
      this.sendBatched(request, partition, via, new Single(this.nodeId, done), 0)
    )
      return;
    this.#carryOut(request, partition, owned, new ClientAnswer(this, request, via, deadlineMs, done, trace));
  }

  /**
   * Adds a copy of the request to this tick's message for the partition's owner. False: it has to go alone.
   */
  sendBatched(request: Request, partition: number, via: Via, listener: Listener, number: number): boolean {
    const reads = this.#reads[via]!;
    const writes = this.#writes[via]!;
    const isRead = request.code === Code.get;
    if (!isRead && !(isBatchable(request) && writes.hasRoom && this.ring.featureLevel >= writeBatchLevel))
      return false;
    const owner = reads.ownerOf(partition, request.keys[0]!.length);
    if (owner === undefined) return false;
    if (isRead) reads.ask(owner, request.keys[0]!, listener, number);
    else writes.add(owner, request, listener, number);
    return true;
  }

  flushWrites(owner: Member): void {
    for (const writes of this.#writes) writes.flush(owner);
  }

  /** Reads of keys that other nodes own, for the clients of that door. */
  reads(via: Via): RoutedReads {
    return this.#reads[via]!;
  }

  #newReads(via: Via): RoutedReads {
    const { ring, runtime, counters } = this;
    return new RoutedReads({
      ring,
      beforeSend: (owner) => this.flushWrites(owner),
      runtime,
      ended: (fromMs, count) => counters?.routed(via, Kind.get, fromMs, count),
      later: (request, leftMs, listener, number) => this.executeFor(listener, number, request, leftMs, via),
    });
  }

  /** As {@link execute}, but never along with others. */
  executeFor(listener: Listener, number: number, request: Request, deadlineMs: number, via: Via): void {
    const done = doneFor(listener, number);
    const partition = this.partitionOf(request);
    const client = new ClientAnswer(this, request, via, deadlineMs, done);
    this.#carryOut(request, partition, this.#ownedOf(partition), client);
  }

  /** For the node's own requests, which count as no client's. */
  executeInternal(request: Request, deadlineMs: number, done: Done): void {
    const partition = this.partitionOf(request);
    this.#carryOut(
      request,
      partition,
      this.#ownedOf(partition),
      new ClientAnswer(this, request, undefined, deadlineMs, done),
    );
  }

  #ownedOf(partition: number): OwnedPartition | undefined {
    return this.ring.serves(partition) ? this.partitions.get(partition) : this.partitions.stale(partition);
  }

  #carryOut(
    request: Request,
    partition: number,
    owned: OwnedPartition | undefined,
    client: ClientAnswer,
  ): void {
    // Wherever its key is now, it may be at an older node next.
    if (this.#isBehind && levelOf(request) > this.ring.featureLevel) {
      client.failed(new RingcacheError("UPGRADE_INCOMPLETE", notYet));
    } else if (owned !== undefined && !owned.locks.blocks(request))
      owned.submit(request, client, this.runtime.wallMs());
    else new RoutedOperation(this, request, partition, client).retry(client.deadlineMs);
  }

  #serve(asked: IncomingRequest): void {
    const sent = decodeRequest(asked.payload);
    const { trace } = sent;
    const request = trace === undefined ? asked : (this.#traces?.serve(asked, sent, trace) ?? asked);
    new ServedRequest(this, request, sent).retry();
  }
}

/** An operation that was asked for alone. */
class Single implements Listener {
  readonly #nodeId: string;
  readonly #done: Done;

  constructor(nodeId: string, done: Done) {
    this.#nodeId = nodeId;
    this.#done = done;
  }

  done(_number: number, result: Result, node: string = this.#nodeId): void {
    this.#done(undefined, result, node);
  }

  failed(_number: number, error: RingcacheError): void {
    this.#done(error, null, this.#nodeId);
  }
}
