/**
 * Keeps the operations of one caller on one key in order, through refusals, lost links and failovers.
 *
 * Unfinished operations wait in a queue per key. One may be sent when all before it have ended, or in the same frame as
 * all of them, where the owner keeps the order. Reads don't wait for each other. Keys of a partition that hash to the
 * same queue wait for each other too, which only takes time.
 *
 * An operation with several keys has a place in the queue of each, and is sent only when it is first in all.
 *
 * A write without a key, such as a tag invalidation, concerns the whole partition. While one is unfinished, it and all
 * later operations of the partition share one queue, which waits for the others to drain.
 */
import { microtask } from "../../base/runtime.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Span } from "../../storage/span.ts";

/** Identifies a caller whose operations keep their order: the library, or a Redis connection. */
export type Caller = number;
export const unordered: Caller = -1;
export const libraryCaller: Caller = 0;

const queuesPerNode = 65_536;
const queuesPerPartitionMin = 64;

export interface Ordered {
  readonly request: Request;
  readonly isWrite: boolean;
  /** The key's {@link hashOf}, or undefined if the operation has no key. */
  readonly hash: number | undefined;
  /** It waits for earlier operations. */
  readonly isBehind: boolean;
  readonly furtherKeys?: readonly FurtherKey[] | undefined;
  /** See `Sendable`. */
  readonly frame?: { readonly sentAs: string } | undefined;
  readonly chainIndex?: number | undefined;
  /** It was sent with a later write of its key, which a replica may have by now. Only the owner keeps its result. */
  isOvertaken?: boolean;
  /** This and the next three fields are managed by {@link PartitionOrder}. */
  isBeforeWrite: boolean;
  queue: number;
  previous: Ordered | undefined;
  next: Ordered | undefined;
  retry(): void;
}

/** The place of an operation in the queue of a key other than its first. It is in no frame, so nothing is sent with it. */
export class FurtherKey implements Ordered {
  readonly operation: Ordered;
  readonly request: Request;
  readonly isWrite: boolean;
  readonly hash: number;
  isBeforeWrite = false;
  queue = 0;
  previous: Ordered | undefined;
  next: Ordered | undefined;

  constructor(operation: Ordered, hash: number) {
    this.operation = operation;
    this.request = operation.request;
    this.isWrite = operation.isWrite;
    this.hash = hash;
  }

  get isBehind(): boolean {
    return this.operation.isBehind;
  }

  /** Whether it follows another place of its operation. */
  get followsItself(): boolean {
    const { operation, previous } = this;
    return previous === operation || (previous instanceof FurtherKey && previous.operation === operation);
  }

  retry(): void {
    this.operation.retry();
  }
}

/** FNV-1a. */
export function hashOf({ bytes, from, to }: Span, caller: Caller): number {
  let hash = Math.imul(caller + 1, 0x9e3779b1);
  for (let i = from; i < to; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193);
  return hash >>> 2;
}

/** Takes the place of {@link hashOf} for a caller whose operations keep their order per slot. */
export function slotHashOf(slot: number, caller: Caller): number {
  return (Math.imul(caller + 1, 0x9e3779b1) >>> 3) + slot;
}

export class PartitionOrder {
  /** Operations in all queues. */
  size = 0;
  /** The last operation of each queue, and how many writes the queue has. The shared queue comes last. */
  readonly #tails: (Ordered | undefined)[];
  readonly #writes: Uint32Array;
  readonly #shared: number;
  #sharedHead: Ordered | undefined;
  #sharedSize = 0;
  #keylessWrites = 0;
  /** The number of operations in the shared queue, by hash. */
  readonly #sharedKeys = new Map<number, number>();

  constructor(partitions: number) {
    this.#shared = Math.max(Math.floor(queuesPerNode / partitions), queuesPerPartitionMin);
    this.#tails = new Array<undefined>(this.#shared + 1).fill(undefined);
    this.#writes = new Uint32Array(this.#shared + 1);
  }

  /** Whether a new operation with that hash would have one before it. */
  hasEarlier(hash: number | undefined): boolean {
    if (hash === undefined) return this.size > 0;
    return this.#keylessWrites > 0 || this.#tails[hash % this.#shared] !== undefined;
  }

  /** Like {@link hasEarlier}, but ignores the writes without a key. */
  hasEarlierOnKey(hash: number): boolean {
    return this.#tails[hash % this.#shared] !== undefined || this.#sharedKeys.has(hash);
  }

  /** The unfinished operations before this one that may concern its key, the latest first. */
  *earlier(operation: Ordered): Generator<Ordered> {
    for (let one = operation.previous; one !== undefined; one = one.previous) yield one;
    if (operation.queue !== this.#shared) return;
    for (let one = this.#tails[operation.hash! % this.#shared]; one !== undefined; one = one.previous)
      yield one;
  }

  add(operation: Ordered): void {
    this.size++;
    if (operation.hash === undefined) this.#keylessWrites++;
    if (this.#keylessWrites === 0) this.#append(operation, operation.hash! % this.#shared);
    else {
      this.#append(operation, this.#shared);
      this.#sharedHead ??= operation;
      this.#countShared(operation, 1);
    }
    if (operation.furtherKeys !== undefined) for (const one of operation.furtherKeys) this.add(one);
  }

  /** Whether every operation before it has ended. */
  isFirst(operation: Ordered): boolean {
    const { previous, queue, furtherKeys } = operation;
    if (previous !== undefined || (queue === this.#shared && this.size !== this.#sharedSize)) return false;
    return furtherKeys === undefined || furtherKeys.every((one) => one.followsItself || this.isFirst(one));
  }

  /** Whether a queue of the operation has a write, so that it must not overtake earlier operations. */
  hasWrites(operation: Ordered): boolean {
    return (
      this.#writes[operation.queue] !== 0 ||
      operation.furtherKeys?.some((one) => this.hasWrites(one)) === true
    );
  }

  /** Called when the operation has ended, or has been executed on this node. */
  remove(operation: Ordered): void {
    const { previous, next, queue } = operation;
    if (previous !== undefined) previous.next = next;
    if (next === undefined) this.#tails[queue] = previous;
    else next.previous = previous;
    operation.previous = undefined;
    operation.next = undefined;
    this.size--;
    if (operation.isWrite) this.#writes[queue]!--;
    if (queue === this.#shared) this.#countShared(operation, -1);
    if (operation === this.#sharedHead) this.#sharedHead = next;
    if (operation.hash === undefined && --this.#keylessWrites === 0) this.#unshare();
    else wake(queue !== this.#shared && this.size === this.#sharedSize ? this.#sharedHead : next);
    if (operation.furtherKeys !== undefined) for (const one of operation.furtherKeys) this.remove(one);
  }

  #countShared({ hash }: Ordered, change: 1 | -1): void {
    this.#sharedSize += change;
    if (hash === undefined) return;
    const count = (this.#sharedKeys.get(hash) ?? 0) + change;
    if (count === 0) this.#sharedKeys.delete(hash);
    else this.#sharedKeys.set(hash, count);
  }

  #append(operation: Ordered, queue: number): void {
    const previous = this.#tails[queue];
    if (previous !== undefined) previous.next = operation;
    operation.queue = queue;
    operation.previous = previous;
    operation.next = undefined;
    this.#tails[queue] = operation;
    if (!operation.isWrite) return;
    this.#writes[queue]!++;
    for (let earlier = previous; earlier?.isBeforeWrite === false; earlier = earlier.previous)
      earlier.isBeforeWrite = true;
  }

  /** Moves the shared queue's operations to the queues of their keys. */
  #unshare(): void {
    let operation = this.#sharedHead;
    this.#sharedHead = undefined;
    this.#sharedSize = 0;
    if (this.#sharedKeys.size > 0) this.#sharedKeys.clear();
    this.#tails[this.#shared] = undefined;
    this.#writes[this.#shared] = 0;
    while (operation !== undefined) {
      const { next } = operation;
      this.#append(operation, operation.hash! % this.#shared);
      wake(operation);
      operation = next;
    }
  }
}

/**
 * Retries an operation that waits for earlier ones. It does so in a microtask, so a long queue doesn't recurse, and
 * everything that arrived with the earlier operation's result has been processed.
 */
export function wake(operation: Ordered | undefined): void {
  if (operation?.isBehind !== true) return;
  microtask(() => {
    if (operation.isBehind) operation.retry();
  });
}
