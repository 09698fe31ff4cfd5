/** The owner's side of reservations: see `docs/contributing/internals/transactions.md`. */
import { putUint16 } from "../../base/big-endian.ts";
import type { Timer } from "../../base/runtime.ts";
import { putResult } from "../../engine/results/result.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { partitionOf } from "../../ring/partition-map/slots.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { Key } from "../../storage/span.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import { Kind } from "../../telemetry/metrics/operations.ts";
import { type SlotLocks, several } from "../partition/slot-locks.ts";
import { departedLeaseMs } from "../protocol/lock-wire.ts";
import { decodeRecords, type Entry, type ReservationRecord } from "../protocol/reservation-wire.ts";
import type { Router } from "../routing/router.ts";

/** The limit on the values of a reservation's GETs. A frame with more results would be split. */
export const sizedBytesMax: number = 1024 * 1024;

/** The link copies it. Values that don't fit are read by their own requests. */
const reply = Buffer.allocUnsafeSlow(128 * 1024);

const warmKeysMax = 2_048;
const warmUp = new WarmUp(warmKeysMax);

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
  const ref = store.access.locate(store.hash(key), key);
  return ref === 0 ? 0 : store.access.valueBytes(ref);
}

export class ReservationGrantor {
  readonly #router: Router;
  /** By origin and ID, oldest first. */
  readonly #granted = new Map<string, Granted>();
  #timer: Timer | undefined;
  /** The end of the reply that is being written. */
  #at = 0;

  constructor(router: Router) {
    this.#router = router;
    router.ring.relay.handle(PeerKind.reservation, (request) => this.#serve(request));
  }

  close(): void {
    this.#timer?.cancel();
  }

  #serve(request: IncomingRequest): void {
    const records = decodeRecords(request.payload);
    this.#warmUp(records);
    const valuesEnd = reply.length - 4 * records.length;
    this.#at = 0;
    for (const { id, entries } of records) {
      const name = `${request.from.incarnation}/${id}`;
      if (entries.length === 0) this.#release(name);
      this.#grant(name, request.from.incarnation, entries, valuesEnd);
    }
    request.reply(reply.subarray(0, this.#at));
  }

  #warmUp(records: readonly ReservationRecord[]): void {
    const { ring, partitions } = this.#router;
    let count = 0;
    for (const { entries } of records) {
      for (const { slot, getKey } of entries) {
        const store = getKey && partitions.find(partitionOf(slot, ring.config.partitions))?.data.store;
        if (store !== undefined && count++ < warmKeysMax) warmUp.add(store.access, store.hash(getKey!));
      }
    }
    warmUp.run();
  }

  /** Appends the answer to the reply. No value ends after `valuesEnd`. */
  #grant(name: string, origin: string, entries: readonly Entry[], valuesEnd: number): void {
    const { ring, partitions, runtime, counters } = this.#router;
    const isLeased = ring.leaseLeftMs > 0;
    const isReadOnly = !entries.some(({ isWrite }) => isWrite);
    const wallMs = runtime.wallMs();
    const locks: SlotLocks[] = [];
    const from = this.#at;
    let [sizeBytes, values] = [0, 0];
    this.#at += 4;
    for (const { slot, isWrite, getKey } of entries) {
      const partition = partitionOf(slot, ring.config.partitions);
      const owned = ring.serves(partition, isLeased) ? partitions.get(partition) : undefined;
      if (owned?.locks.mayReserve(slot, isWrite, origin) !== true) break;
      const valueBytes = getKey === undefined ? 0 : valueBytesOf(this.#router, partition, getKey);
      sizeBytes += valueBytes;
      if (sizeBytes > sizedBytesMax) break;
      const mayRead =
        isReadOnly &&
        values === locks.length &&
        this.#at + 5 + valueBytes <= valuesEnd &&
        owned.locks.mayReserve(slot, false, several);
      const value = mayRead && getKey !== undefined ? owned.readPlain(getKey, wallMs) : undefined;
      if (value !== undefined) {
        this.#at = putResult(reply, this.#at, value);
        values++;
        counters?.executedForPeer(Kind.get);
      }
      // Not even the origin's other connections may change a value that has been read.
      owned.locks.reserve(slot, isWrite, value === undefined ? origin : several);
      locks.push(owned.locks);
    }
    putUint16(reply, putUint16(reply, from, locks.length), values);
    if (locks.length === 0) return;
    this.#granted.set(name, { origin, atMs: runtime.monotonicMs(), entries, locks });
    this.#timer ??= runtime.after(departedLeaseMs / 2, this.#expire);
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
