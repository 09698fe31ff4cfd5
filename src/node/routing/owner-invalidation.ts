/**
 * One attempt to invalidate several partitions of an owner with a single operation. It never waits for a partition, and is
 * never repeated once it may have executed. Partitions that it doesn't finish are *split off*: each gets a `RoutedOperation`
 * with the same sequence number, so the partition executes only one of the two.
 *
 * A later operation on one of its partitions splits that off too, which gives it an operation to queue behind.
 */
import { RingcacheError } from "../../base/errors.ts";
import { type AtomicBatch, atomicBatchOf, everyPartition } from "../../engine/keyspace/operation.ts";
import { inPartitionsOf } from "../../engine/operations/invalidate.ts";
import type { Result } from "../../engine/results/result.ts";
import { Path } from "../../telemetry/metrics/operations.ts";
import { recordBytesMax, recordSizeBytes } from "../protocol/frame-wire.ts";
import { AnswerCode } from "../protocol/wire.ts";
import type { Answer } from "./client-answer.ts";
import { callGraceMs, type Frame, type Sendable } from "./frame.ts";
import type { PartitionOrder } from "./key-order.ts";
import type { Lane } from "./lane.ts";
import { RoutedOperation } from "./routed-operation.ts";
import type { RoutingContext } from "./routing-context.ts";
import { waitersMax } from "./waiting-room.ts";

/** The invalidation of all partitions. Its operations are numbered by their partitions. */
export interface InvalidationCall extends Answer {
  readonly request: AtomicBatch;
  /** These two identify its deduplication record in each partition. */
  readonly sequence: number;
  readonly incarnation: string;
  /** Counts one more operation, which ends with `done` or `failed`. */
  began(): void;
}

export interface InvalidationContext extends RoutingContext {
  readonly invalidations: OwnerInvalidations;
  /** Whether the partition's order has operations. */
  hasQueued(partition: number): boolean;
  hasEarlier(partition: number): boolean;
  orderOf(partition: number): PartitionOrder;
  execute(request: AtomicBatch, partition: number, client: Answer, number: number): void;
}

/** A router's unanswered invalidations. They don't wait for each other, because their order doesn't matter. */
export class OwnerInvalidations {
  readonly all: Set<OwnerInvalidation> = new Set();
  /** By partition: how many of them haven't split it off. */
  readonly counts: number[] = [];
  /** The number of partitions in all of them. */
  size = 0;

  /** Every partition that is split off takes a place in the waiting room. */
  get isFull(): boolean {
    return this.size >= waitersMax / 4;
  }

  covers(partition: number): boolean {
    return this.all.size > 0 && (this.counts[partition] ?? 0) > 0;
  }

  /** Call it before an operation enters the partition's order. */
  splitOff(partition: number): void {
    if (this.covers(partition)) for (const one of this.all) one.splitOff(partition);
  }
}

export class OwnerInvalidation implements Sendable {
  readonly request: AtomicBatch;
  readonly partition: number = everyPartition;
  readonly isWrite = true;
  readonly previous: undefined;
  frame: Frame | undefined;
  chainIndex: number | undefined;
  place = 0;
  readonly #router: InvalidationContext;
  readonly #call: InvalidationCall;
  readonly #lane: Lane;
  /** Ascending. */
  readonly #partitions: readonly number[];
  /** The partitions that later operations have split off. */
  readonly #split = new Map<number, RoutedOperation>();

  constructor(
    router: InvalidationContext,
    call: InvalidationCall,
    lane: Lane,
    partitions: readonly number[],
  ) {
    this.request = atomicBatchOf([inPartitionsOf(partitions), ...call.request.parts], everyPartition);
    this.#router = router;
    this.#call = call;
    this.#lane = lane;
    this.#partitions = partitions;
  }

  get sequence(): number {
    return this.#call.sequence;
  }

  get origin(): string | undefined {
    const { incarnation } = this.#call;
    return incarnation === this.#router.ring.incarnation ? undefined : incarnation;
  }

  get trace(): Buffer | undefined {
    return this.#call.span?.context;
  }

  get deadlineAtMs(): number {
    return this.#call.deadlineAtMs;
  }

  get dueAtMs(): number {
    return this.deadlineAtMs + callGraceMs;
  }

  send(): void {
    const { all, counts } = this.#router.invalidations;
    all.add(this);
    this.#router.invalidations.size += this.#partitions.length;
    for (const partition of this.#partitions) counts[partition] = (counts[partition] ?? 0) + 1;
    this.#call.began();
    this.#call.defer(Path.routed);
    this.#lane.add(this, recordSizeBytes(this.request, this.trace, this.#call.incarnation), true);
  }

  splitOff(partition: number): void {
    if (this.#split.has(partition) || !this.#partitions.includes(partition)) return;
    this.#router.invalidations.counts[partition]!--;
    const operation = this.#operationFor(partition, true);
    this.#split.set(partition, operation);
    operation.hold();
  }

  /** The result lists the partitions that the owner couldn't serve. */
  done(_number: number, result: Result): void {
    const unserved = new Set(result as readonly number[]);
    this.#end();
    const rest = [...unserved].filter((partition) => !this.#split.has(partition));
    for (const operation of rest.map((partition) => this.#operationFor(partition, false))) operation.retry();
    for (const [partition, operation] of this.#split) if (!unserved.has(partition)) operation.endIfHeld();
    this.#call.done(0, null);
  }

  refused(code: number): void {
    if (code === AnswerCode.alone) this.#lane.add(this, recordBytesMax + 1, true);
    else this.#splitOffAll(true);
  }

  callFailed(error: RingcacheError): void {
    if (error.code === "DEADLINE_EXCEEDED" && error.outcome === "unknown" && !this.#call.extendDeadline())
      this.failed(0, error);
    else this.#splitOffAll(error.outcome === "unknown");
  }

  overdue(): void {
    if (!this.#call.extendDeadline())
      this.failed(
        0,
        new RingcacheError("DEADLINE_EXCEEDED", `${this.frame!.owner.id} didn't answer in time`),
      );
  }

  failed(_number: number, error: RingcacheError): void {
    this.#end();
    for (const partition of this.#partitions.filter((one) => !this.#split.has(one))) {
      this.#call.began();
      this.#call.failed(partition, error);
    }
    this.#call.done(0, null);
  }

  /** It has its sequence number from the start. */
  deduplicate(): void {}

  /** Its frame watches its deadline, and ends it when the node closes. */
  close(): void {}

  #splitOffAll(mayBeExecuted: boolean): void {
    this.#end();
    for (const partition of this.#partitions)
      if (!this.#split.has(partition)) this.#operationFor(partition, mayBeExecuted).hold();
    this.#call.done(0, null);
  }

  #operationFor(partition: number, mayBeExecuted: boolean): RoutedOperation {
    const [router, call] = [this.#router, this.#call];
    const request = atomicBatchOf(call.request.parts, partition);
    const order = router.orderOf(partition);
    const operation = new RoutedOperation(
      router,
      request,
      partition,
      call,
      partition,
      order,
      undefined,
      false,
    );
    operation.inherit(call.sequence, mayBeExecuted ? call.incarnation : "");
    call.began();
    return operation;
  }

  #end(): void {
    const { all, counts } = this.#router.invalidations;
    this.frame = undefined;
    all.delete(this);
    this.#router.invalidations.size -= this.#partitions.length;
    for (const partition of this.#partitions) if (!this.#split.has(partition)) counts[partition]!--;
  }
}
