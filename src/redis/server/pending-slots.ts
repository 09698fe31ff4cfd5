/**
 * Keeps the order per slot on a connection without a pipeline, which is that of a cluster client. It tracks the slots of
 * requests that were sent to another node, wait for their partition, or take several steps. Requests that this node has
 * already executed, and that only wait for replicas, are not tracked.
 */
import { slotOf } from "../../ring/partition-map/slots.ts";
import type { Call } from "../execution/call.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";

export class PendingSlots {
  /** A slot has at most one such request, because later ones wait for it. */
  readonly #slots = new Set<number>();

  get isEmpty(): boolean {
    return this.#slots.size === 0;
  }

  /** Must be called in the tick in which the call began. */
  add(call: Call): void {
    const key = firstKeyOf(call.spec, call.args);
    if (key === undefined || isExecuted(call, key)) return;
    call.pendingSlot = slotOf(key);
    this.#slots.add(call.pendingSlot);
  }

  delete(call: Call): void {
    if (call.pendingSlot !== undefined) this.#slots.delete(call.pendingSlot);
    call.pendingSlot = undefined;
  }

  /** Whether the request has to wait for a pending one. */
  has(spec: CommandSpec, args: readonly Buffer[]): boolean {
    const key = this.isEmpty ? undefined : firstKeyOf(spec, args);
    return key !== undefined && this.#slots.has(slotOf(key));
  }
}

function isExecuted({ isMultiStep, context: { service, ring } }: Call, key: Buffer): boolean {
  return (
    !isMultiStep &&
    ring?.serves(ring.partitionFor(key)) === true &&
    service.transactions?.isLocked(key) !== true
  );
}

function firstKeyOf(spec: CommandSpec | undefined, args: readonly Buffer[]): Buffer | undefined {
  if (spec?.order !== "keys") return undefined;
  const position = spec.onlyKey || keyPositions(spec, args)?.[0];
  return position === undefined ? undefined : args[position];
}
