/**
 * Keeps the open batch for each owner, and decides when it is sent: at the end of the tick, unless an earlier one is
 * unanswered. Then it grows until that reply arrives. A message costs as much as dozens of the operations in it, and an
 * idle link adds no delay.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";

/** A slow reply or a distant owner delays a batch no longer. */
const heldMsMax = 2;

export interface OwnerBatch {
  readonly owner: Member;
  send(): void;
}

interface Lane<B> {
  open: B | undefined;
  /** The last batch is unanswered. */
  isBusy: boolean;
}

export class Coalescer<B extends OwnerBatch> {
  readonly #runtime: Runtime;
  readonly #peers: Pick<Peers, "atTurnEnd" | "sendNow">;
  /** By the owner's id. Idle lanes stay, because deleting from a long-lived Map allocates in V8's old generation. */
  readonly #lanes = new Map<string, Lane<B>>();
  #hasTimer = false;

  constructor(runtime: Runtime, peers: Pick<Peers, "atTurnEnd" | "sendNow">) {
    this.#runtime = runtime;
    this.#peers = peers;
  }

  openFor({ id }: Member): B | undefined {
    return this.#lanes.get(id)?.open;
  }

  /** Its owner must have no open batch. */
  open(batch: B): void {
    const { owner } = batch;
    const lane = this.#lanes.get(owner.id);
    if (lane === undefined) this.#lanes.set(owner.id, { open: batch, isBusy: false });
    else lane.open = batch;
    if (lane?.isBusy !== true) this.#flushSoon(owner);
    else if (!this.#hasTimer) {
      this.#hasTimer = true;
      this.#runtime.after(heldMsMax, () => {
        this.#hasTimer = false;
        for (const { open } of this.#lanes.values()) if (open !== undefined) this.#flushSoon(open.owner);
      });
    }
  }

  flush({ id }: Member): void {
    const lane = this.#lanes.get(id);
    if (lane?.open === undefined) return;
    const batch = lane.open;
    lane.open = undefined;
    lane.isBusy = true;
    batch.send();
  }

  /** Writes all open batches to the network at once. */
  sendAll(): void {
    for (const { open } of this.#lanes.values()) {
      if (open === undefined) continue;
      this.flush(open.owner);
      this.#peers.sendNow(open.owner);
    }
  }

  /** A batch was answered, or has failed. */
  ended({ id }: Member): void {
    const lane = this.#lanes.get(id);
    if (lane?.isBusy !== true) return;
    lane.isBusy = false;
    if (lane.open !== undefined) this.#flushSoon(lane.open.owner);
  }

  /** Call it when members may have left. */
  prune(): void {
    for (const [id, { open }] of this.#lanes) if (open === undefined) this.#lanes.delete(id);
  }

  #flushSoon(owner: Member): void {
    this.#peers.atTurnEnd(owner, () => this.flush(owner));
  }
}
