/** A reader's state for one owner of its near-cache entries. */
import { type Runtime, settledWithin } from "../../base/runtime.ts";
import type { PeerAddress } from "../../peers/messages.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { ReaderLease } from "../leases/reader-lease.ts";
import { readLeaseMs } from "../protocol/leases.ts";
import { encodeOpenRequest, encodeRelease, Opened } from "./near-wire.ts";

const never = Number.NEGATIVE_INFINITY;
/** A slow owner gets no second request within this time. */
const openTimeoutMs = 5_000;
/** Reads wait for the confirmation of a session until this long after its request. Then a replica may be faster. */
const openWaitMs = 100;

/** Where near-cache entries come from: an owner, this node's own partitions, or one of its replicas. */
export class Source {
  /** Identifies the reader to the owner. Unused if a local replica tracks the entries. */
  readonly session: number;
  /** On the monotonic clock. */
  leaseEndsAtMs = never;
  /** It has not been confirmed yet, and can have no entries. */
  isNew = true;
  /** If true, its entries are permanently invalid. */
  isOver = false;
  usedAtMs: number;

  constructor(session: number, nowMs: number) {
    this.session = session;
    this.usedAtMs = nowMs;
  }

  end(): void {
    this.isOver = true;
    this.leaseEndsAtMs = never;
  }
}

export interface OwnerSessionOptions {
  readonly ring: Pick<Ring, "peers">;
  readonly runtime: Runtime;
  readonly lease: ReaderLease;
  readonly isEventual: boolean;
}

export class OwnerSession extends Source {
  readonly owner: PeerAddress;
  readonly #options: OwnerSessionOptions;
  readonly #changed: (source: Source) => void;
  /** The sponsors that the owner knows, and would send a note. */
  #sponsors: readonly string[] = [];
  /** The numbers of the last request, of the last that was confirmed, and of the last that a note has voided. */
  #requested = 0;
  #confirmed = 0;
  #voided = 0;
  #opening: { readonly sentAtMs: number; readonly answered: Promise<void> } | undefined;

  /** `changed` is called when the lease for its entries has changed, or the session is over. */
  constructor(options: OwnerSessionOptions, owner: PeerAddress, changed: (source: Source) => void) {
    super(newSession(options.runtime), options.runtime.monotonicMs());
    this.owner = owner;
    this.#options = options;
    this.#changed = changed;
    this.leaseChanged();
  }

  /** Applies a note. The entries stay, because the invalidations that the owner waits for are usually about to be read. */
  suspend(request: number): void {
    this.#voided = Math.max(this.#voided, request);
  }

  /** Also asks for a confirmation if one is needed, so a failed request is repeated with the next renewal. */
  leaseChanged(): void {
    const { lease, runtime } = this.#options;
    const isConfirmed = this.#confirmed > this.#voided && this.#sponsors === lease.sponsors;
    if (!isConfirmed && !this.isOver && lease.sponsors.length > 0)
      this.#opening ??= { sentAtMs: runtime.monotonicMs(), answered: this.#open() };
    this.#update();
  }

  /** Undefined if there is no reason to wait. */
  whenConfirmed(): Promise<unknown> | undefined {
    const { runtime } = this.#options;
    const leftMs = (this.#opening?.sentAtMs ?? never) + openWaitMs - runtime.monotonicMs();
    const isSuspended = this.#confirmed <= this.#voided || this.#sponsors.length === 0;
    return isSuspended && leftMs > 0 ? settledWithin(runtime, this.#opening!.answered, leftMs) : undefined;
  }

  override end(): void {
    super.end();
    this.#changed(this);
  }

  /** Ends the session, and tells the owner. */
  release(): void {
    this.end();
    const { peers } = this.#options.ring;
    peers.requestPromise(this.owner, PeerKind.near, encodeRelease(this.session), readLeaseMs).catch(() => {});
  }

  #update(): void {
    if (this.isOver) return;
    this.leaseEndsAtMs =
      this.#confirmed > this.#voided ? this.#options.lease.endAmong(this.#sponsors) : never;
    this.#changed(this);
  }

  async #open(): Promise<void> {
    const { isEventual, lease, ring } = this.#options;
    const { sponsors } = lease;
    const { isNew, owner, session } = this;
    const number = ++this.#requested;
    // Whether or not the owner gets this request, it knows the sponsors that are in both lists.
    this.#sponsors = this.#sponsors.filter((one) => sponsors.includes(one));
    this.#update();
    const request = encodeOpenRequest({ session, number, isNew, isEventual, sponsors });
    const reply = await ring.peers
      .requestPromise(owner, PeerKind.near, request, openTimeoutMs)
      .catch(() => undefined);
    this.#opening = undefined;
    if (reply?.[0] === Opened.unknown) this.end();
    if (reply?.[0] !== Opened.confirmed) return;
    this.isNew = false;
    this.#confirmed = number;
    this.#sponsors = sponsors;
    this.#update();
  }
}

/** A random 48-bit session ID, which makes collisions negligible. */
export function newSession(runtime: Runtime): number {
  return runtime.randomBytes(6).readUIntBE(0, 6);
}
