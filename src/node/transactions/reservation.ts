/** Reserves slots at other nodes: see `docs/contributing/internals/transactions.md`. */
import { uint16At } from "../../base/big-endian.ts";
import { type Result, ResultReader } from "../../engine/results/result.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import {
  type Entry,
  encodeRecords,
  type ReservationRecord,
  recordSizeBytes,
} from "../protocol/reservation-wire.ts";
import type { Lane } from "../routing/lane.ts";
import type { Router } from "../routing/router.ts";

/** How long an owner that doesn't answer may keep the slots of the others reserved. */
const timeoutMs = 500;
const retryMs = 50;
/** A message of this size is sent at once. */
const messageBytes = 64 * 1024;

export interface Wanted extends Entry {
  /** The value of `getKey`, if the owner has sent it with the latest grant. */
  value: Result | undefined;
}

interface Sent extends ReservationRecord {
  readonly entries: readonly Wanted[];
  /** Called with the number of entries granted. Undefined for a release. */
  answered: ((count: number) => void) | undefined;
  /** When a release first failed, on the monotonic clock. */
  failedAtMs?: number;
}

/** What one owner is asked for. */
interface Share extends Sent {
  readonly outbox: ReservationOutbox;
  readonly entries: Wanted[];
  /** By entry, the position of its command. */
  readonly positions: number[];
}

/** Collects the records for one owner. While a reservation is unanswered, the next message grows. */
class ReservationOutbox {
  readonly #router: Router;
  readonly #owner: Member;
  #records: Sent[] = [];
  #sizeBytes = 0;
  #unanswered = 0;
  #isScheduled = false;

  constructor(router: Router, owner: Member) {
    this.#router = router;
    this.#owner = owner;
  }

  add(record: Sent): void {
    this.#records.push(record);
    this.#sizeBytes += recordSizeBytes(record);
    if (this.#sizeBytes >= messageBytes) this.#send();
    else this.#sendSoon();
  }

  #sendSoon(): void {
    if (this.#isScheduled || this.#unanswered > 0 || this.#records.length === 0) return;
    this.#isScheduled = true;
    this.#router.ring.peers.atTickEnd(this.#owner, () => {
      this.#isScheduled = false;
      if (this.#records.length > 0) this.#send();
    });
  }

  #send(): void {
    const records = this.#records;
    const payload = encodeRecords(records, this.#sizeBytes);
    this.#records = [];
    this.#sizeBytes = 0;
    const isAwaited = Number(records.some(({ answered }) => answered !== undefined));
    this.#unanswered += isAwaited;
    const reply = (bytes: Buffer): void => {
      this.#unanswered -= isAwaited;
      const values = new ResultReader(bytes);
      for (const { entries, answered } of records) {
        const [granted, count] = [uint16At(bytes, values.at), uint16At(bytes, values.at + 2)];
        values.at += 4;
        for (let i = 0; i < count; i++) entries[i]!.value = values.next();
        answered?.(granted);
      }
      this.#sendSoon();
    };
    const handler = {
      // The values may have to wait for other owners.
      reply: (bytes: Buffer) => reply(Buffer.from(bytes)),
      failed: () => {
        this.#repeat(records.filter(({ answered }) => answered === undefined));
        reply(Buffer.alloc(4 * records.length));
      },
    };
    this.#router.ring.relay.call(this.#owner, PeerKind.reservation, payload, timeoutMs, handler, true);
  }

  /** Otherwise the slots would stay reserved for a lease period after a link was reset. */
  #repeat(releases: readonly Sent[]): void {
    const { ring, runtime } = this.#router;
    const nowMs = runtime.monotonicMs();
    for (const release of releases) release.failedAtMs ??= nowMs;
    const wanted = releases.filter(({ failedAtMs }) => nowMs - failedAtMs! < ring.config.leaseMs);
    if (wanted.length > 0)
      runtime.after(retryMs, () => {
        for (const release of wanted) this.add(release);
      });
  }
}

/** What all reservations of a node share. */
export class Reservations {
  readonly #router: Router;
  readonly #outboxes = new WeakMap<Lane, ReservationOutbox>();
  #lastId = 0;

  constructor(router: Router) {
    this.#router = router;
  }

  newId(): number {
    this.#lastId = (this.#lastId + 1) % 2 ** 30;
    return this.#lastId;
  }

  outboxOf(lane: Lane): ReservationOutbox {
    if (!this.#outboxes.has(lane)) this.#outboxes.set(lane, new ReservationOutbox(this.#router, lane.owner));
    return this.#outboxes.get(lane)!;
  }
}

/** One attempt to reserve the slots of some commands. */
export class Reservation {
  readonly #all: Reservations;
  readonly #shares = new Map<Lane, Share>();

  constructor(all: Reservations) {
    this.#all = all;
  }

  /** `lane` leads to the slot's owner. Positions must not decrease. */
  add(lane: Lane, entry: Wanted, position: number): void {
    let share = this.#shares.get(lane);
    if (share === undefined) {
      const all = this.#all;
      share = {
        id: all.newId(),
        outbox: all.outboxOf(lane),
        entries: [],
        positions: [],
        answered: undefined,
      };
      this.#shares.set(lane, share);
    }
    share.entries.push(entry);
    share.positions.push(position);
  }

  /** Calls `then` with the first position that was refused, or with `end`. Without entries it does so synchronously. */
  acquire(end: number, then: (granted: number) => void): void {
    let [left, granted] = [this.#shares.size, end];
    if (left === 0) then(granted);
    for (const share of this.#shares.values()) {
      share.answered = (count) => {
        granted = Math.min(granted, share.positions[count] ?? end);
        if (--left === 0) then(granted);
      };
      share.outbox.add(share);
    }
  }

  release(): void {
    for (const { id, outbox } of this.#shares.values()) outbox.add({ id, entries: [], answered: undefined });
  }
}
