/** The owner's side of reservations: see `docs/contributing/internals/transactions.md`. */
import { putUint16 } from "../../base/big-endian.ts";
import type { Timer } from "../../base/runtime.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { partitionOf } from "../../ring/partition-map/slots.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { Key } from "../../storage/span.ts";
import type { SlotLocks } from "../partition/slot-locks.ts";
import { departedLeaseMs } from "../protocol/lock-wire.ts";
import { decodeRecords, type Entry } from "../protocol/reservation-wire.ts";
import type { Router } from "../routing/router.ts";

/** The limit on the values of a reservation's sized keys. A frame with more results would be split. */
export const sizedBytesMax: number = 1024 * 1024;

interface Granted {
  readonly origin: string;
  /** On the monotonic clock. */
  readonly atMs: number;
  readonly entries: readonly Entry[];
  /** For each entry that was granted, the locks of its partition. */
  readonly locks: readonly SlotLocks[];
}

/** The size of the key's value in a partition that this node serves. One that has expired counts too. */
export function valueBytesOf({ partitions }: Router, partition: number, key: Key): number {
  const { store } = partitions.get(partition).data;
  const ref = store.access.refOf(store.hash(key), key);
  return ref === 0 ? 0 : store.access.valueBytes(ref);
}

export class ReservationGrantor {
  readonly #router: Router;
  /** By origin and ID, oldest first. */
  readonly #granted = new Map<string, Granted>();
  #timer: Timer | undefined;

  constructor(router: Router) {
    this.#router = router;
    router.ring.relay.handle(PeerKind.reservation, (request) => this.#serve(request));
  }

  close(): void {
    this.#timer?.cancel();
  }

  #serve(request: IncomingRequest): void {
    const origin = request.from.incarnation;
    const records = decodeRecords(request.payload);
    const counts = Buffer.allocUnsafe(2 * records.length);
    for (const [i, { id, entries }] of records.entries()) {
      const name = `${origin}/${id}`;
      if (entries.length === 0) this.#release(name);
      putUint16(counts, 2 * i, entries.length === 0 ? 0 : this.#grant(name, origin, entries));
    }
    request.reply(counts);
  }

  #grant(name: string, origin: string, entries: readonly Entry[]): number {
    const { ring, partitions, runtime } = this.#router;
    const isLeased = ring.leaseLeftMs > 0;
    const locks: SlotLocks[] = [];
    let sizeBytes = 0;
    for (const { slot, isWrite, sizedKey } of entries) {
      const partition = partitionOf(slot, ring.config.partitions);
      const found = ring.serves(partition, isLeased) ? partitions.get(partition).locks : undefined;
      if (found?.mayReserve(slot, isWrite, origin) !== true) break;
      if (sizedKey !== undefined) sizeBytes += valueBytesOf(this.#router, partition, sizedKey);
      if (sizeBytes > sizedBytesMax) break;
      found.reserve(slot, isWrite, origin);
      locks.push(found);
    }
    if (locks.length === 0) return 0;
    this.#granted.set(name, { origin, atMs: runtime.monotonicMs(), entries, locks });
    this.#timer ??= runtime.after(departedLeaseMs / 2, this.#expire);
    return locks.length;
  }

  #release(name: string): void {
    const granted = this.#granted.get(name);
    if (granted === undefined) return;
    this.#granted.delete(name);
    const { locks, entries } = granted;
    for (let i = 0; i < locks.length; i++) locks[i]!.unreserve(entries[i]!.slot);
  }

  /** A reservation lasts as long as a slot lock that isn't renewed. */
  readonly #expire = (): void => {
    const { ring, runtime } = this.#router;
    const nowMs = runtime.monotonicMs();
    for (const [name, { origin, atMs }] of this.#granted) {
      if (nowMs - atMs < departedLeaseMs) break;
      if (nowMs - atMs >= ring.config.leaseMs || ring.departed().has(origin)) this.#release(name);
    }
    this.#timer = this.#granted.size === 0 ? undefined : runtime.after(departedLeaseMs / 2, this.#expire);
  };
}
