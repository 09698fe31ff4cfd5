/**
 * Chooses entries to evict, using S3-FIFO (Yang, Zhang, Qiu, Yue and Rashmi, "FIFO queues are all you need
 * for cache eviction", SOSP'23). New entries start in the small queue. They move to the main queue if they
 * are accessed there at least twice, or return soon after being evicted. The main queue evicts its oldest
 * entry unless it was accessed since the last pass.
 */
import type { EvictionPolicy } from "../config/config.ts";
import type { Entries } from "./entries.ts";
import { isCounter, isKept, isLoadedAt } from "./extension.ts";
import { Ghost } from "./ghost.ts";
import { flagsAt, isExpiredAt, Mark, recordBytesAt } from "./record.ts";
import { type LogQueue, logQueues, Queue, type Segment } from "./segments.ts";
import type { Span } from "./span.ts";

/** The small queue's share of all bytes, as in the paper. */
const smallShare = 0.1;
/** The accesses needed for promotion from the small queue to the main one. */
const promotedFrom = 2;
/**
 * An entry survives one pass per access, up to three. After this many passes without an eviction, even a hot
 * entry is evicted.
 */
const sparedRounds = 4;

/** The minimum interval between ghost allocations by stores that share a memory, and usually a clock. */
const ghostEveryMs = 10;

/** The queues that the evictor scans: one pair for loaded values, and one for the other entries. */
const otherQueues = { small: Queue.small, main: Queue.main } as const;
const loadedQueues = { small: Queue.loadedSmall, main: Queue.loadedMain } as const;
type Queues = typeof otherQueues | typeof loadedQueues;
type Walked = Queues[keyof Queues];

function queuesOf({ bytes, from }: Span, flags: number): Queues {
  return isLoadedAt(bytes, from, flags) ? loadedQueues : otherQueues;
}

/** Loaded values are evicted first, until they are only half of what can be evicted. */
export function evictsLoaded(loadedBytes: number, evictableBytes: number): boolean {
  return 2 * loadedBytes > evictableBytes;
}

/**
 * May save an entry that is about to be evicted, given its key's hash and the store's number of evictable entries. A saved entry
 * doesn't count as visited, so that eviction keeps up with writes, and the function must therefore limit their number.
 */
export type Spares = (hash: number, evictable: number) => boolean;

export class Evictor {
  readonly #entries: Entries;
  readonly #policy: EvictionPolicy;
  /** Created at the first eviction. */
  #ghost: Ghost | undefined;
  /** By queue, the scan position in its oldest segment. */
  readonly #hands = logQueues.map((): Hand => ({ segment: undefined, at: 0 }));
  /** The entries visited since the last eviction. */
  #spared = 0;

  constructor(entries: Entries, policy: EvictionPolicy) {
    this.#entries = entries;
    this.#policy = policy;
  }

  get allocatedBytes(): number {
    return this.#ghost?.allocatedBytes ?? 0;
  }

  /** The queue for a new entry. */
  queueFor(hash: number, key: Span, value: Span, flags: number): LogQueue {
    const apart = this.#queueApart(key, flags);
    if (apart !== undefined) return apart;
    const { small, main } = queuesOf(value, flags);
    return this.#policy !== "s3-fifo" || this.#ghost?.take(hash) === true ? main : small;
  }

  /** The queue for an entry that is rewritten as a new record. */
  queueAfter(queue: LogQueue, frequency: number, key: Span, value: Span, flags: number): LogQueue {
    const { small, main } = queuesOf(value, flags);
    return this.#queueApart(key, flags) ?? (queue === small && frequency < promotedFrom ? small : main);
  }

  /** Whether such an entry may be in that queue. */
  belongsIn(queue: Queue, key: Span, value: Span, flags: number): boolean {
    const apart = this.#queueApart(key, flags);
    const { small, main } = queuesOf(value, flags);
    return apart === undefined ? queue === small || queue === main : apart === queue;
  }

  /**
   * Visits up to `limit` records, of loaded values or of the others, and returns how many; 0 if there are none or eviction is disabled. Stops at
   * an entry for which `isPinned` returns true, and requeues it without counting it. `isPinned` is
   * independent of `Flag.pinned`.
   */
  step(
    ofLoaded: boolean,
    limit: number,
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    isPinned?: (key: Buffer) => boolean,
    spares?: Spares,
  ): number {
    if (this.#policy === "none") return 0;
    const queues = ofLoaded ? loadedQueues : otherQueues;
    let visited = 0;
    for (; visited < limit; visited++) {
      const queue = this.#next(queues);
      const { oldest } = this.#entries.segments.list(queue);
      if (oldest === undefined) break;
      const hand = this.#hands[queue]!;
      if (hand.segment !== oldest) {
        hand.segment = oldest;
        hand.at = 0;
      }
      const { at } = hand;
      hand.at += recordBytesAt(oldest.bytes, at);
      if ((oldest.bytes[at]! & Mark.dead) !== 0) continue;
      // Requeuing copies the entry, and all others may be pinned too.
      if (isPinned !== undefined && this.#requeueIf(isPinned, oldest, at, queues)) break;
      if (!this.#evictOrRequeue(oldest, at, queues, nowMs, evicted, spares)) visited--;
    }
    return visited;
  }

  clear(): void {
    if (this.#ghost !== undefined) this.#entries.memory.count(-this.#ghost.allocatedBytes);
    this.#ghost = undefined;
  }

  /** The queue for an entry that the policy never evicts; undefined for any other. */
  #queueApart(key: Span, flags: number): LogQueue | undefined {
    if (isKept(flags)) return isCounter(flags) ? Queue.counters : Queue.kept;
    return this.#entries.exemptions.covers(key, flags) ? Queue.exempt : undefined;
  }

  #next({ small, main }: Queues): Walked {
    const { segments } = this.#entries;
    const smallBytes = segments.liveBytes(small);
    const mainBytes = segments.liveBytes(main);
    if (mainBytes === 0) return small;
    return smallBytes > 0 && smallBytes >= smallShare * (smallBytes + mainBytes) ? small : main;
  }

  #requeueIf(
    isPinned: (key: Buffer) => boolean,
    { bytes, number }: Segment,
    at: number,
    { main }: Queues,
  ): boolean {
    const { segments } = this.#entries;
    const ref = segments.refAt(number, at);
    if (!isPinned(segments.keyOf(ref))) return false;
    this.#entries.move(ref, main, bytes[at]! & Mark.frequency);
    return true;
  }

  /** Returns false if `spares` has saved the entry. */
  #evictOrRequeue(
    { bytes, number, queue }: Segment,
    at: number,
    { small, main }: Queues,
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    spares: Spares | undefined,
  ): boolean {
    const { segments, index } = this.#entries;
    const ref = segments.refAt(number, at);
    const frequency = bytes[at]! & Mark.frequency;
    const hasExpired = isExpiredAt(bytes, at, nowMs);
    this.#spared++;
    // A fragment or pinned entry that arrived in an adopted image.
    if (!hasExpired && isKept(flagsAt(bytes, at))) {
      this.#entries.move(ref, Queue.kept, frequency);
      return true;
    }
    const evictable = index.size - this.#entries.fragments - this.#entries.exemptions.count;
    const maySpare = !hasExpired && this.#spared <= sparedRounds * evictable;
    if (maySpare && queue === small && frequency >= promotedFrom) {
      this.#entries.move(ref, main, 0);
    } else if (maySpare && queue === main && frequency > 0) {
      this.#entries.move(ref, main, this.#policy === "lru" ? 0 : frequency - 1);
    } else {
      const hash = this.#entries.hashAt(ref);
      if (maySpare && spares?.(hash, evictable) === true) {
        this.#entries.move(ref, main, 0);
        return false;
      }
      this.#spared = 0;
      if (queue === small && !hasExpired)
        this.#remember(hash, index.size - this.#entries.exemptions.count, nowMs);
      evicted(segments.keyOf(ref), hasExpired);
      this.#entries.remove(ref, hash);
    }
    return true;
  }

  #remember(hash: number, entries: number, nowMs: number): void {
    const { memory } = this.#entries;
    const before = this.allocatedBytes;
    if (this.#ghost === undefined) {
      // All stores start evicting at about the same time, and allocating all their ghosts at once would stall
      // the node.
      if (Math.abs(nowMs - memory.ghostAtMs) < ghostEveryMs) return;
      memory.ghostAtMs = nowMs;
      this.#ghost = new Ghost(entries);
    }
    this.#ghost.fit(entries);
    this.#ghost.add(hash);
    memory.count(this.allocatedBytes - before);
  }
}

interface Hand {
  segment: Segment | undefined;
  at: number;
}
