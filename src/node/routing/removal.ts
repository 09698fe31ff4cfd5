/**
 * One call that removes entries in several partitions. Until it ends, it keeps a window open at their owners: see
 * `engine/keyspace/removal-windows.ts`.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import { At } from "../../engine/arguments/fields.ts";
import {
  type AtomicBatch,
  atomicBatchOf,
  Code,
  everyPartition,
  type Operation,
  operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { sharedWindowId } from "../../engine/keyspace/removal-windows.ts";
import { keySelectorOf, selectorOf } from "../../engine/keyspace/selectors.ts";
import type { Result } from "../../engine/results/result.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Done } from "../protocol/answers.ts";
import type { Router } from "./router.ts";

const renewEveryMs = 1_000;
/** With keys in more slots, the window is closed at all owners. */
const slotsMax = 32;

interface Executor {
  readonly requestDeadlineMs: number;
  execute(request: Request, done: Done): void;
}

export class Removal {
  readonly #node: Executor;
  readonly #runtime: Runtime;
  readonly #deadlineMs: number;
  readonly #id: number;
  /** Where the window is open. Undefined stands for all owners. */
  #slots: Set<number> | undefined = new Set();
  #renewal: Timer | undefined;
  /** Renewals stop one deadline after the last request, even if the removal is never ended. */
  #renewForMs = 0;

  /** For `isShared`, see `sharesWindow`. `deadlineMs` is that of each of the call's requests. */
  constructor(
    node: Executor,
    runtime: Runtime,
    isShared: boolean,
    deadlineMs: number = node.requestDeadlineMs,
  ) {
    this.#node = node;
    this.#runtime = runtime;
    this.#deadlineMs = deadlineMs;
    // The shared window would stay open for the whole of a long deadline.
    const shares = isShared && deadlineMs <= node.requestDeadlineMs;
    this.#id = shares ? sharedWindowId : 1 + runtime.randomBytes(6).readUIntBE(0, 6);
  }

  /**
   * The request that opens the window and executes `part`: a delete in one partition, or an invalidation, which is for
   * {@link everyPartition}. `others` are further deletes in that partition.
   */
  requestOf(part: Operation, others: readonly Operation[] = []): Request {
    const { keys } = part;
    const key = keys[0];
    this.#renewForMs = this.#deadlineMs;
    this.#renewal ??= this.#scheduleRenewal();
    if (this.#id === sharedWindowId && key !== undefined) {
      const opening = operation(Code.delete, keys, { deadlineMs: this.#deadlineMs });
      return others.length === 0 ? opening : atomicBatchOf([opening, ...others]);
    }
    if (key === undefined || this.#slots?.size === slotsMax) this.#slots = undefined;
    else this.#slots?.add(slotOf(key.buffer));
    const parts = [part, ...others];
    const all = [this.#opening(parts.flatMap(selectorsIn)), ...parts];
    return atomicBatchOf(all, key === undefined ? everyPartition : undefined);
  }

  /** Closes the window, without waiting. Call it when all requests have been answered, or the call has failed. */
  end(): void {
    this.#renewal?.cancel();
    if (this.#id !== sharedWindowId && this.#slots?.size !== 0)
      this.#update(operation(Code.closeWindow, [], { id: this.#id, slots: [...(this.#slots ?? [])] }));
  }

  /** A renewal also reaches new owners, which don't know the selectors, so it covers all entries. */
  #scheduleRenewal(): Timer {
    return this.#runtime.after(renewEveryMs, () => {
      this.#slots = undefined;
      this.#update(this.#opening([]));
      this.#renewForMs -= renewEveryMs;
      this.#renewal = this.#renewForMs > 0 ? this.#scheduleRenewal() : undefined;
    });
  }

  #opening(selectors: readonly number[]): Operation {
    return operation(Code.openWindow, [], { id: this.#id, deadlineMs: this.#deadlineMs, selectors });
  }

  #update(part: Operation): void {
    this.#node.execute(atomicBatchOf([part], everyPartition), ignored);
  }
}

/** The number of keys that a delete from {@link Removal.requestOf} has removed, or its failure. */
export function removedIn(result: Result): Result {
  return Array.isArray(result) ? result.at(-1) : result;
}

/** Sends a request for which `isWindowUpdate` holds to one partition of each owner that it concerns. */
export function sendWindowUpdate(router: Router, { parts }: AtomicBatch): void {
  const { config, map } = router.ring;
  const slots = parts[0]!.code === Code.closeWindow ? parts[0]!.numbers.slice(At.closeWindow.slots) : [];
  const partitions =
    slots.length === 0 ? map.assignments.keys() : slots.map((slot) => partitionOf(slot, config.partitions));
  const byOwner = new Map<string, number>();
  for (const partition of partitions) {
    const { owner, incoming } = map.assignments[partition]!;
    // A partition that is moving may have another owner by the time the request arrives.
    byOwner.set(incoming === "" ? owner : `${owner} ${incoming}`, partition);
  }
  for (const partition of byOwner.values())
    router.executeInternal(atomicBatchOf(parts, partition), config.requestDeadlineMs, unawaited);
}

/** Empty if the operation may remove any entry. */
function selectorsIn({ keys, values, flags }: Operation): readonly number[] {
  if (keys.length > 0) return keys.map(({ buffer }) => keySelectorOf(buffer));
  // Only a clear can lack a selector, and it has a single value.
  return values.flatMap(({ buffer }) => selectorOf(flags, buffer) ?? []);
}

const unawaited = { done: ignored, failed: ignored };

function ignored(): void {}
