/**
 * Makes large transfers wait for buffer memory. A transfer claims a share before it allocates, and keeps it until its
 * last byte has left. Claims are granted in order while the shares are below a limit, and would stay within twice that.
 *
 * A claim waits only for shares that will end without it. Shares that are themselves waiting never block the first in
 * line, and one that makes no progress stops counting. `BufferBudget` still limits the memory of both.
 */
import type { Runtime } from "../base/runtime.ts";

/** A connection may hold this much without a share, so small requests never wait. */
export const unclaimedBytesMax: number = 64 * 1024;
/** Shares up to this size have their own pool, so that they don't wait behind the largest. */
export const mediumBytesMax: number = 2 * 1024 * 1024;

const checkMs = 50;
/** A share is stalled if it has moved less than `progressBytes` within the stall timeout. */
const progressBytes = 256 * 1024;
const stallMsMax = 2_000;
/** Operations have deadlines, so this matters only for a command that blocks. */
const executingMsMax = 10_000;
const reminderMs = 500;

export interface Claimant {
  /** Total bytes received and sent. */
  readonly movedBytes: number;
  /** It waits for the cluster rather than for its client. */
  readonly isExecuting: boolean;
  /** It is sending a reply, which frees memory without needing any. */
  readonly isDraining: boolean;
  /** The part of its share that is reserved for replies that haven't arrived. */
  readonly expectedBytes: number;
  /** A claim that had to wait has been granted. */
  admitted(): void;
  /** Called about twice a second while its claim, or any other, waits. */
  stillWaiting?(): void;
}

/**
 * In order of precedence. `reply`: another node's reply, for which a share may be waiting. `rest`: more of a request or
 * transaction that already holds memory.
 */
export const Claim = { reply: 0, rest: 1, request: 2 } as const;
export type Claim = (typeof Claim)[keyof typeof Claim];

/** Only {@link TransferAdmission} changes its fields. */
export class Share {
  readonly claimant: Claimant;
  bytes = 0;
  /** The queue in which it waits to grow to `wantedBytes`, if any. */
  queue: Set<Share> | undefined;
  wantedBytes = 0;
  isStalled = false;
  /** The claimant's count when it last made progress, and the time since. */
  movedBytes = 0;
  quietMs = 0;
  waitedMs = 0;

  constructor(claimant: Claimant) {
    this.claimant = claimant;
  }
}

class SharePool {
  readonly limitBytes: number;
  /** By {@link Claim}. */
  readonly queues = [new Set<Share>(), new Set<Share>(), new Set<Share>()] as const;
  /** Of the shares that aren't stalled: their total, and how many of them aren't waiting. */
  usedBytes = 0;
  running = 0;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get hasWaiters(): boolean {
    return this.queues[0].size + this.queues[1].size + this.queues[2].size > 0;
  }

  hasRoom(bytes: number): boolean {
    return this.usedBytes < this.limitBytes && this.usedBytes + bytes <= 2 * this.limitBytes;
  }

  get isFull(): boolean {
    return this.usedBytes >= this.limitBytes || this.hasWaiters;
  }
}

export class TransferAdmission {
  /** Called with the size of a large share that has ended, before its memory is granted again. */
  onFreed: (sizeBytes: number) => void = () => {};
  readonly #runtime: Runtime;
  readonly #medium: SharePool;
  readonly #large: SharePool;
  /** The shares that hold memory or wait for it. */
  readonly #shares = new Set<Share>();
  /** Shrinks with each stalled client, or many of them would delay the others by that many timeouts. */
  #stallMs = stallMsMax;
  #isGrantScheduled = false;
  #isCheckScheduled = false;

  constructor(runtime: Runtime, mediumLimitBytes: number, largeLimitBytes: number) {
    this.#runtime = runtime;
    this.#medium = new SharePool(mediumLimitBytes);
    this.#large = new SharePool(largeLimitBytes);
  }

  /** Whether a new claim might have to wait. */
  get isFull(): boolean {
    return this.#large.isFull || this.#medium.isFull;
  }

  /** Grows the share to `bytes`, or returns false and calls `admitted` once it has. A repeated claim keeps its place. */
  claim(share: Share, bytes: number, kind: Claim): boolean {
    const pool = this.#poolOf(bytes);
    const queue = pool.queues[kind];
    share.wantedBytes = bytes;
    const isNext = kind === Claim.request ? !pool.hasWaiters : pool.queues[Claim.reply].size === 0;
    if (bytes <= share.bytes || (isNext && this.#fits(share, pool, kind))) {
      this.#grant(share, bytes);
      return true;
    }
    this.#update(share, share.bytes, queue);
    return false;
  }

  /** Like {@link claim}, but never waits. For a claimant whose earlier requests will free its own memory. */
  tryClaim(share: Share, bytes: number): boolean {
    if (bytes > share.bytes && this.#poolOf(bytes).isFull) return false;
    this.#grant(share, bytes);
    return true;
  }

  /** Sets the share to what is really held, even beyond the limit. */
  resize(share: Share, bytes: number): void {
    if (bytes !== share.bytes) this.#update(share, bytes, share.queue);
  }

  /** Frees the share, and cancels its claim. */
  release(share: Share): void {
    if (share.bytes === 0 && share.queue === undefined) return;
    if (!share.isStalled) this.#stallMs = Math.min(2 * this.#stallMs, stallMsMax);
    share.quietMs = 0;
    this.#update(share, 0, undefined, false);
  }

  #poolOf(bytes: number): SharePool {
    return bytes > mediumBytesMax ? this.#large : this.#medium;
  }

  #fits(share: Share, pool: SharePool, kind: Claim): boolean {
    if (kind === Claim.reply) return this.#fitsReply(pool);
    this.#count(share, -1);
    const fits = pool.running === 0 || pool.hasRoom(share.wantedBytes);
    this.#count(share, 1);
    return fits;
  }

  /** Both pools count, because medium replies add up to large shares. Only a draining share is sure to end first. */
  #fitsReply(pool: SharePool): boolean {
    let heldBytes = 0;
    let isDraining = false;
    for (const { bytes, isStalled, claimant } of this.#shares) {
      if (isStalled || bytes === 0) continue;
      heldBytes += Math.max(bytes - claimant.expectedBytes, 0);
      isDraining ||= claimant.isDraining && (pool === this.#medium || bytes > mediumBytesMax);
    }
    return !isDraining || heldBytes < (pool === this.#medium ? 2 : 1) * this.#large.limitBytes;
  }

  #grant(share: Share, bytes: number): void {
    if (bytes > share.bytes) share.quietMs = 0;
    this.#update(share, Math.max(bytes, share.bytes), undefined, share.isStalled && bytes <= share.bytes);
  }

  #update(share: Share, bytes: number, queue: Set<Share> | undefined, isStalled = share.isStalled): void {
    if (share.bytes - bytes > mediumBytesMax) this.onFreed(share.bytes - bytes);
    this.#count(share, -1);
    if (queue !== share.queue) {
      share.queue?.delete(share);
      queue?.add(share);
    }
    share.bytes = bytes;
    share.queue = queue;
    share.isStalled = isStalled;
    this.#count(share, 1);
    if (bytes > 0 || queue !== undefined) this.#shares.add(share);
    else this.#shares.delete(share);
    this.#scheduleCheck();
    if (this.#isGrantScheduled || !this.#hasWaiters) return;
    this.#isGrantScheduled = true;
    this.#runtime.soon(this.#grantWaiting);
  }

  #count({ bytes, isStalled, queue }: Share, sign: 1 | -1): void {
    if (isStalled || bytes === 0) return;
    const pool = this.#poolOf(bytes);
    pool.usedBytes += sign * bytes;
    if (queue === undefined) pool.running += sign;
  }

  get #hasWaiters(): boolean {
    return this.#medium.hasWaiters || this.#large.hasWaiters;
  }

  readonly #grantWaiting = (): void => {
    this.#isGrantScheduled = false;
    this.#grantFrom(this.#large);
    this.#grantFrom(this.#medium);
  };

  #grantFrom(pool: SharePool): void {
    for (const kind of Object.values(Claim)) {
      for (const share of pool.queues[kind]) {
        if (!this.#fits(share, pool, kind)) return;
        this.#grant(share, share.wantedBytes);
        share.claimant.admitted();
      }
    }
  }

  #scheduleCheck(): void {
    if (this.#isCheckScheduled || !this.isFull) return;
    this.#isCheckScheduled = true;
    this.#runtime.after(checkMs, () => {
      this.#isCheckScheduled = false;
      for (const share of this.#shares) this.#check(share);
      this.#grantWaiting();
      this.#scheduleCheck();
    });
  }

  /** Counts checks instead of elapsed time, because a busy node has not read what arrived meanwhile. */
  #check(share: Share): void {
    const { claimant } = share;
    share.waitedMs += checkMs;
    if (share.waitedMs % reminderMs === 0 && !share.isStalled && this.#hasWaiters) claimant.stillWaiting?.();
    if (share.queue !== undefined) return;
    const { movedBytes, isExecuting } = claimant;
    if (movedBytes - share.movedBytes >= progressBytes) {
      share.movedBytes = movedBytes;
      share.quietMs = 0;
      if (share.isStalled) this.#update(share, share.bytes, undefined, false);
      return;
    }
    share.quietMs += checkMs;
    if (share.isStalled || share.quietMs < (isExecuting ? executingMsMax : this.#stallMs)) return;
    if (!isExecuting) this.#stallMs = Math.max(this.#stallMs / 2, checkMs);
    this.#update(share, share.bytes, undefined, true);
  }
}
