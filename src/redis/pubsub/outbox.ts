/**
 * The queue of messages and subscription changes for one other node. One batch is in flight at a time, and is
 * retried until it is acknowledged. That keeps the order of messages on any route.
 *
 * Callers wait for a receiver that is slow, but not for one that is stalled. Its messages are kept up to a
 * limit.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { transferMs } from "../../ring/mesh/routes.ts";
import type { Announcements } from "./announcements.ts";
import { BatchFlag, BatchReply, encodeBatch, type TopicCount } from "./batch.ts";

const mib = 1024 * 1024;
/**
 * A receiver that has not acknowledged a batch within this time is stalled. It may then publish without knowing of a
 * confirmed subscription, so with default settings this is longer than any pause that a node survives as a member.
 */
export const stallMs = defaultNodeConfig.leaseMs + 2 * defaultNodeConfig.heartbeatMs;
const batchBytesMax = 256 * 1024;
const countsPerBatchMax = 2_048;
const messageOverheadBytes = 128;
/** Publishers wait while more than this is queued. */
const highWaterBytes = 4 * mib;
/** Messages are dropped while more than this is queued. Only very many concurrent publishers reach the second limit. */
const queuedBytesMax = { stalled: 32 * mib, responsive: 256 * mib } as const;
/** A stalled receiver that has missed more changes gets a new snapshot instead. */
const missedChangesMax = 10_000;

export interface OutboxOptions {
  readonly runtime: Runtime;
  readonly announcements: Announcements;
  nextSequence(): number;
  /** Retries until the receiver answers. */
  send(batch: Buffer, answered: (reply: Buffer) => void): void;
  stalled(): void;
  /** Called for the first dropped message since the receiver last answered. */
  overflowed(): void;
}

interface Waiter {
  isSatisfied(): boolean;
  resume(): void;
}

export class PeerOutbox {
  readonly #options: OutboxOptions;
  /** `scheduled`: a batch is built at the end of the tick. `sending` and `stalled`: one is in flight. */
  #state: "idle" | "scheduled" | "sending" | "stalled" | "closed" = "idle";
  #stallTimer: Timer | undefined;
  #wasRevived = false;
  #waiters: Waiter[] = [];
  #messages: Buffer[] = [];
  #queuedBytes = 0;
  #hasDropped = false;
  /** The keys of the snapshot that are still to be sent. */
  #snapshot: Iterator<string, undefined> | undefined;
  /** Topic keys, oldest first. Their counts are read when they are sent. */
  readonly #changed = new Set<string>();
  /** Running totals of changes, among which a snapshot counts as one. */
  readonly #changes = { queued: 0, sent: 0, acknowledged: 0 };
  /** Running totals of messages. */
  readonly #published = { queued: 0, sent: 0, acknowledged: 0 };
  /** For the next batch only. */
  #flags = 0;

  constructor(options: OutboxOptions) {
    this.#options = options;
    this.#beginSnapshot();
  }

  get isStalled(): boolean {
    return this.#state === "stalled";
  }

  /** The subscriber count of that topic has changed. */
  announce(key: string): void {
    if (this.#changed.has(key)) return;
    this.#changed.add(key);
    this.#changes.queued++;
    if (this.isStalled && this.#changed.size > missedChangesMax) this.#beginSnapshot();
    this.#schedule();
  }

  /** Keeps a reference to the encoded publication. Returns false if it is dropped. */
  publish(message: Buffer): boolean {
    if (this.#queuedBytes > queuedBytesMax[this.isStalled ? "stalled" : "responsive"]) {
      if (!this.#hasDropped) this.#options.overflowed();
      this.#hasDropped = true;
      return false;
    }
    this.#messages.push(message);
    this.#queuedBytes += messageOverheadBytes + message.length;
    this.#published.queued++;
    this.#schedule();
    return true;
  }

  /**
   * The receiver has sent something, so the next retry will probably succeed, and messages must not be dropped until then. This
   * counts once per batch, because the way back may remain cut.
   */
  revive(): void {
    if (!this.isStalled || this.#wasRevived) return;
    this.#wasRevived = true;
    this.#awaitAcknowledgement(stallMs);
  }

  /** Calls `then` once the receiver has all changes announced so far. */
  whenAnnounced(then: () => void): void {
    const { queued } = this.#changes;
    this.#wait(() => this.#changes.acknowledged >= queued, then);
  }

  /** Calls `then` once the receiver has all messages published so far. */
  whenReceived(then: () => void): void {
    const { queued } = this.#published;
    this.#wait(() => this.#published.acknowledged >= queued, then);
  }

  whenRoom(then: () => void): void {
    this.#wait(() => this.#queuedBytes <= highWaterBytes, then);
  }

  whenIdle(then: () => void): void {
    this.#wait(() => this.#state === "idle", then);
  }

  close(): void {
    this.#state = "closed";
    this.#stallTimer?.cancel();
    this.#resumeWaiters();
  }

  #wait(isSatisfied: () => boolean, resume: () => void): void {
    if (this.#isUnresponsive || isSatisfied()) resume();
    else this.#waiters.push({ isSatisfied, resume });
  }

  get #isUnresponsive(): boolean {
    return this.#state === "stalled" || this.#state === "closed";
  }

  #resumeWaiters(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const { isSatisfied, resume } of waiters) this.#wait(isSatisfied, resume);
  }

  #beginSnapshot(): void {
    this.#snapshot = this.#options.announcements.keys();
    this.#flags |= BatchFlag.snapshot;
    this.#changed.clear();
    this.#changes.sent = this.#changes.queued++;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#state !== "idle") return;
    this.#state = "scheduled";
    this.#options.runtime.soon(() => {
      if (this.#state === "scheduled") this.#send();
    });
  }

  #send(): void {
    const { announcements, nextSequence, send } = this.#options;
    const counts = this.#takeCounts();
    const flags =
      this.#flags |
      (this.#snapshot === undefined ? 0 : BatchFlag.incomplete) |
      (announcements.isOverflowed ? BatchFlag.overflowed : 0);
    const batch = encodeBatch({ flags, sequence: nextSequence(), counts, messages: this.#takeMessages() });
    const { sent } = this.#changes;
    this.#flags = 0;
    this.#wasRevived = false;
    this.#awaitAcknowledgement(stallMs + transferMs(batch.length));
    send(batch, (reply) => this.#acknowledged(sent, reply));
  }

  #awaitAcknowledgement(timeoutMs: number): void {
    const { runtime } = this.#options;
    this.#state = "sending";
    // If this node was the one that stalled, the acknowledgement is among the input that is read first.
    const timer = runtime.after(timeoutMs, () =>
      runtime.soon(() => {
        if (this.#state === "sending" && this.#stallTimer === timer) this.#stall();
      }),
    );
    this.#stallTimer = timer;
  }

  #stall(): void {
    this.#state = "stalled";
    this.#resumeWaiters();
    this.#options.stalled();
  }

  #acknowledged(changes: number, reply: Buffer): void {
    if (this.#state === "closed") return;
    this.#stallTimer?.cancel();
    this.#state = "idle";
    this.#hasDropped = false;
    this.#changes.acknowledged = changes;
    this.#published.acknowledged = this.#published.sent;
    if (reply[0] === BatchReply.snapshotNeeded) this.#beginSnapshot();
    const hasChanges = this.#changes.sent < this.#changes.queued;
    if (hasChanges || this.#messages.length > 0 || this.#flags !== 0) this.#schedule();
    this.#resumeWaiters();
  }

  #takeCounts(): TopicCount[] {
    const counts: TopicCount[] = [];
    const changed = this.#changed.values();
    for (let sizeBytes = 0; sizeBytes < batchBytesMax && counts.length < countsPerBatchMax;) {
      const key = this.#nextOfSnapshot() ?? this.#nextChange(changed);
      if (key === undefined) break;
      counts.push([key, this.#options.announcements.countOf(key)]);
      sizeBytes += key.length;
    }
    return counts;
  }

  #nextOfSnapshot(): string | undefined {
    if (this.#snapshot === undefined) return undefined;
    const key = this.#snapshot.next().value;
    if (key !== undefined) return key;
    this.#snapshot = undefined;
    this.#changes.sent++;
    return undefined;
  }

  #nextChange(changed: Iterator<string, undefined>): string | undefined {
    const key = changed.next().value;
    if (key === undefined) return undefined;
    this.#changed.delete(key);
    this.#changes.sent++;
    return key;
  }

  #takeMessages(): Buffer[] {
    let count = 0;
    let sizeBytes = 0;
    while (count < this.#messages.length && sizeBytes < batchBytesMax)
      sizeBytes += messageOverheadBytes + this.#messages[count++]!.length;
    this.#queuedBytes -= sizeBytes;
    this.#published.sent += count;
    return this.#messages.splice(0, count);
  }
}
