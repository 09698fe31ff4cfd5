/**
 * Prepares many requests of one tick together. It computes each key's slot and hash once, and prefetches all
 * entries so that their CPU cache misses overlap. Each request then executes as an ordinary operation.
 * Nothing else is precomputed, because an earlier operation may move the entries of a later one.
 */

import { batchOperationsMax, keySizeBytesMax, noBytes } from "../../engine/keyspace/limits.ts";
import { Code, type Operation } from "../../engine/keyspace/operation.ts";
import { operationTable } from "../../engine/operations/table.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { Key, Span } from "../../storage/span.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import type { Via } from "../../telemetry/metrics/operations.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Listener } from "../protocol/answers.ts";
import { ClientAnswer } from "./client-answer.ts";
import type { Router } from "./router.ts";

/** An end offset that means that there is no value. */
const none = -1;

/**
 * The operation being executed. The object is reused for the next one, so a caller that keeps it must take a
 * {@link copy}.
 */
class Current implements Operation {
  code: Code = Code.get;
  readonly keys: readonly [Key] = [new Key()];
  values: readonly Span[] = noValues;
  readonly numbers: [number] = [0];
  readonly flags = 0;
  readonly value: readonly [Span] = [new Span()];
  readonly two: readonly [Span, Span] = [this.value[0], new Span()];

  get key(): Key {
    return this.keys[0];
  }

  /** Drops the references to the request's buffers, so that they can be garbage collected. */
  forget(): void {
    this.key.of(noBytes);
    for (const value of this.two) value.of(noBytes);
  }

  copy(): Operation {
    const { code, key, values, numbers, flags } = this;
    const spans =
      values.length === 0 ? noValues : values.map(({ bytes, from, to }) => new Span().of(bytes, from, to));
    const keys = [new Key().of(key.bytes, key.from, key.to)];
    // An operation sent to another node must have exactly the arguments that its form defines.
    return { code, keys, values: spans, numbers: takesNumber[code] ? [numbers[0]] : noNumbers, flags };
  }
}

const noValues: readonly Span[] = [];
const noNumbers: readonly number[] = [];
/** Only the delete of a `Removal` has a number: its deadline. */
const takesNumber = operationTable.map(
  (definition, code) => code !== Code.delete && /[ni]/.test(definition?.form ?? ""),
);

export class Batch {
  /** The number of operations added. */
  count = 0;
  readonly #router: Router;
  readonly #via: Via;
  // Packed columns, indexed by operation. One object per operation would take ten times the memory, and as
  // much longer to fetch.
  readonly #codes = new Uint8Array(batchOperationsMax);
  readonly #bytes: Uint8Array[] = new Array<Uint8Array>(batchOperationsMax).fill(noBytes);
  readonly #from = new Int32Array(batchOperationsMax);
  readonly #to = new Int32Array(batchOperationsMax);
  readonly #valueFrom = new Int32Array(batchOperationsMax);
  readonly #valueTo = new Int32Array(batchOperationsMax);
  readonly #secondFrom = new Int32Array(batchOperationsMax);
  readonly #secondTo = new Int32Array(batchOperationsMax);
  readonly #numbers = new Float64Array(batchOperationsMax);
  readonly #hash = new Int32Array(batchOperationsMax);
  /** Operations that were added as objects. The others exist only in the packed columns. */
  readonly #whole: (Operation | undefined)[] = new Array<undefined>(batchOperationsMax).fill(undefined);
  readonly #current = new Current();
  readonly #slot = new Int32Array(batchOperationsMax);
  readonly #owned: (OwnedPartition | undefined)[] = new Array<undefined>(batchOperationsMax).fill(undefined);
  readonly #warmUp = new WarmUp(batchOperationsMax);
  /** The index of the operation in {@link #current}, or -1. */
  #currentIndex = -1;
  /** Reused for all operations that complete synchronously. */
  #spare: ClientAnswer | undefined;
  #nowMs = 0;
  #leased = false;

  /** `via` is the API that the operations are counted under. */
  constructor(router: Router, via: Via) {
    this.#router = router;
    this.#via = via;
  }

  /**
   * Adds an operation on the key `bytes[from..to)`. Its index is the value of {@link count} before the call.
   * A batch holds at most {@link batchOperationsMax} operations.
   */
  add(code: Code, bytes: Uint8Array, from: number, to: number, number = 0): void {
    const i = this.count++;
    this.#codes[i] = code;
    this.#bytes[i] = bytes;
    this.#from[i] = from;
    this.#to[i] = to;
    this.#valueTo[i] = none;
    this.#secondTo[i] = none;
    this.#numbers[i] = number;
  }

  /** Like {@link add}, for any single-key operation. */
  addOperation(operation: Operation): void {
    const { bytes, from, to } = operation.keys[0]!;
    this.#whole[this.count] = operation;
    this.add(operation.code, bytes, from, to);
  }

  /** Sets the value of the last added operation, as a range of the same buffer as its key. */
  setValue(from: number, to: number): void {
    const i = this.count - 1;
    this.#valueFrom[i] = from;
    this.#valueTo[i] = to;
  }

  /** Sets the second value of the last added operation. */
  setSecondValue(from: number, to: number): void {
    const i = this.count - 1;
    this.#secondFrom[i] = from;
    this.#secondTo[i] = to;
  }

  /** Call after adding all operations. Everything from here to {@link end} must run in the same tick. */
  prepare(): void {
    const { ring, runtime, partitions } = this.#router;
    this.#nowMs = runtime.wallMs();
    // Check the lease once for all operations. The batch takes a fraction of a millisecond, and `end` checks
    // it again.
    this.#leased = ring.leaseLeftMs > 0;
    const { count } = this;
    for (let i = 0; i < count; i++) {
      const bytes = this.#bytes[i]!;
      const from = this.#from[i]!;
      const to = this.#to[i]!;
      const slot = slotOf(bytes, from, to);
      this.#slot[i] = slot;
      const partition = partitionOf(slot, ring.config.partitions);
      const isHere = to - from <= keySizeBytesMax && to > from && ring.serves(partition, this.#leased);
      const found = isHere ? partitions.find(partition) : undefined;
      // The router queues operations on slots that are locked or reserved.
      const owned = found?.locks.isTaken(slot) === false ? found : undefined;
      this.#owned[i] = owned;
      if (owned === undefined) continue;
      const { access } = owned.data.store;
      const hash = access.hash(bytes, from, to);
      this.#hash[i] = hash;
      this.#warmUp.add(access, hash);
    }
    this.#warmUp.run();
  }

  /**
   * Clears the batch. If it returns false, the results must not be sent: either the node was paused and its
   * lease expired, or the disk didn't accept the writes.
   */
  end(): boolean {
    const isSaved = this.#router.save();
    for (let i = 0; i < this.count; i++) {
      this.#owned[i] = undefined;
      this.#bytes[i] = noBytes;
      this.#whole[i] = undefined;
    }
    this.count = 0;
    // The spare answer would keep its last listener alive.
    this.#spare = undefined;
    this.#current.forget();
    this.#currentIndex = -1;
    const isLeased = !this.#leased || this.#router.ring.leaseLeftMs > 0;
    return isSaved && isLeased;
  }

  /** Points the span at an operation's key. */
  keyInto(i: number, key: Span): void {
    key.of(this.#bytes[i]!, this.#from[i]!, this.#to[i]!);
  }

  slotOf(i: number): number {
    return this.#slot[i]!;
  }

  /** The operation at index `i`. Valid until the next call. */
  operation(i: number): Operation {
    const whole = this.#whole[i];
    if (whole !== undefined) {
      this.#prepareKey(i, whole.keys[0]!);
      return whole;
    }
    const current = this.#current;
    if (i === this.#currentIndex) return current;
    this.#currentIndex = i;
    const bytes = this.#bytes[i]!;
    current.code = this.#codes[i] as Code;
    this.#prepareKey(i, current.key.of(bytes, this.#from[i]!, this.#to[i]!));
    current.numbers[0] = this.#numbers[i]!;
    const valueTo = this.#valueTo[i]!;
    const secondTo = this.#secondTo[i]!;
    if (valueTo !== none) current.value[0].of(bytes, this.#valueFrom[i]!, valueTo);
    if (secondTo !== none) current.two[1].of(bytes, this.#secondFrom[i]!, secondTo);
    current.values = valueTo === none ? noValues : secondTo === none ? current.value : current.two;
    return current;
  }

  #prepareKey(i: number, key: Key): void {
    key.hash = this.#hash[i]!;
    key.seed = this.#owned[i]?.data.store.seed;
  }

  /** Whether this node serves the key. */
  isHere(i: number): boolean {
    return this.#owned[i] !== undefined;
  }

  /** Whether the keys in `[first, end)` share one slot, in which case a command on them must be atomic. */
  isOneSlot(first: number, end: number): boolean {
    for (let i = first + 1; i < end; i++) if (this.#slot[i] !== this.#slot[first]) return false;
    return true;
  }

  /**
   * Whether these keys may be written one by one. That is not allowed for keys of one slot if there are
   * replicas, because a promoted replica could have only some of the writes.
   */
  mayWriteEach(first: number, end: number): boolean {
    const hasReplicas = (this.#owned[first]?.streams.length ?? 0) > 0;
    return end - first === 1 || !hasReplicas || !this.isOneSlot(first, end);
  }

  /** The size of the key's value, or 0 if the key is missing or not served here. */
  valueBytes(i: number): number {
    const key = this.operation(i).keys[0]!;
    const access = this.#owned[i]?.data.store.access;
    const ref = access?.find(key.hash, key, this.#nowMs) ?? 0;
    return ref === 0 ? 0 : access!.valueBytes(ref);
  }

  /** Whether the key can be read here without waiting for replicas. */
  mayRead(i: number): boolean {
    return this.#owned[i]?.isClean(this.operation(i).keys[0]!) === true;
  }

  /** Whether the key is here, and there is memory for its value. */
  mayAdd(i: number): boolean {
    const owned = this.#owned[i];
    return owned?.isFull() === false && !owned.mayExceedShare(this.operation(i));
  }

  /**
   * Executes an operation for which {@link isHere} is true. Returns undefined if the listener was called
   * synchronously. Otherwise returns the pending answer, whose listener can be replaced.
   * `isAdmitted` means that {@link mayAdd} returned true.
   */
  submit(i: number, listener: Listener, number: number, isAdmitted = false): ClientAnswer | undefined {
    const owned = this.#owned[i]!;
    const operation = this.operation(i);
    const answer =
      this.#spare ?? new ClientAnswer(this.#router, this.#via, this.#router.ring.config.requestDeadlineMs);
    this.#spare = undefined;
    answer.isInBatch = true;
    answer.begin(operation, owned.partition, listener);
    if (!owned.submit(operation, answer, number, this.#nowMs, { isAdmitted })) return answer;
    this.#spare = answer;
    return undefined;
  }

  /** The operation at index `i`, valid after the batch has ended. */
  copyOf(i: number): Operation {
    return this.#whole[i] ?? (this.operation(i) as Current).copy();
  }
}
