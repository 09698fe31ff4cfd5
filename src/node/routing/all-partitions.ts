/**
 * Executes an invalidation on every partition. Each owner gets one `OwnerInvalidation`. A partition needs an operation of its
 * own only if that must keep its place among other operations, or if the owner's operation didn't reach it.
 */
import { RingcacheError } from "../../base/errors.ts";
import { type AtomicBatch, atomicBatchOf } from "../../engine/keyspace/operation.ts";
import type { AwaitedReplica } from "../protocol/answers.ts";
import type { Answer } from "./client-answer.ts";
import type { Lane } from "./lane.ts";
import { type InvalidationCall, type InvalidationContext, OwnerInvalidation } from "./owner-invalidation.ts";
import { skipperOf } from "./served-invalidation.ts";

const partitionsShownMax = 10;

/**
 * The client gets one answer. If any partition fails, that has the first error's code, and the invalidation may not have
 * taken effect there.
 */
export class AllPartitions implements InvalidationCall {
  readonly request: AtomicBatch;
  sequence = 0;
  readonly incarnation: string;
  readonly #router: InvalidationContext;
  readonly #client: Answer;
  readonly #number: number;
  readonly #errors = new Map<number, RingcacheError>();
  #unfinished = 0;

  constructor(router: InvalidationContext, request: AtomicBatch, client: Answer, number: number) {
    this.request = request;
    this.incarnation = router.ring.incarnation;
    this.#router = router;
    this.#client = client;
    this.#number = number;
  }

  start(): void {
    const router = this.#router;
    const { invalidations, ring, unanswered } = router;
    const maySend = !unanswered.isFull && !invalidations.isFull && this.deadlineMs > 0;
    const byOwner = new Map<Lane, number[]>();
    const others: number[] = [];
    for (let partition = 0; partition < ring.config.partitions; partition++) {
      const lane = maySend && !router.hasQueued(partition) ? router.laneFor(partition) : undefined;
      if (lane === undefined) others.push(partition);
      else if (byOwner.get(lane)?.push(partition) === undefined) byOwner.set(lane, [partition]);
    }
    this.began();
    // The replica's shortcut to the answer concerns only one of the partitions.
    if (byOwner.size > 0) this.sequence = unanswered.add({ completed: () => {} });
    for (const [lane, partitions] of byOwner) new OwnerInvalidation(router, this, lane, partitions).send();
    const skips = skipperOf(router, this.request);
    for (const partition of others) {
      if (!router.hasEarlier(partition) && skips(partition)) continue;
      this.began();
      router.execute(atomicBatchOf(this.request.parts, partition), partition, this, partition);
    }
    this.done();
  }

  began(): void {
    this.#unfinished++;
  }

  done(): void {
    if (--this.#unfinished > 0) return;
    if (this.sequence > 0) this.#router.unanswered.answered(this.sequence);
    if (this.#errors.size === 0) this.#client.done(this.#number, null);
    else this.#client.failed(this.#number, summaryOf(this.#errors));
  }

  failed(partition: number, error: RingcacheError): void {
    this.#errors.set(partition, error);
    this.done();
  }

  get deadlineMs(): number {
    return this.#client.deadlineMs;
  }

  get deadlineAtMs(): number {
    return this.#client.deadlineAtMs;
  }

  get span(): Answer["span"] {
    return this.#client.span;
  }

  defer(path: Parameters<Answer["defer"]>[0]): void {
    this.#client.defer(path);
  }

  extendDeadline(): boolean {
    return this.#client.extendDeadline();
  }

  waits(_partition: number, streams: readonly AwaitedReplica[]): number {
    return this.#client.waits(this.#number, streams);
  }
}

function summaryOf(errors: ReadonlyMap<number, RingcacheError>): RingcacheError {
  const cause = errors.values().next().value!;
  const which = [...errors.keys()].slice(0, partitionsShownMax).join(", ");
  const more = errors.size > partitionsShownMax ? ` and ${errors.size - partitionsShownMax} more` : "";
  const message = `partitions ${which}${more} couldn't be reached: retry the operation`;
  return new RingcacheError(cause.code, message, { cause, outcome: "unknown" });
}
