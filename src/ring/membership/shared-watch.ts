/**
 * A watch of the member records that is shared between nodes. Every heartbeat changes a record, so if all n
 * nodes watched the store, it would send n² messages per heartbeat. In a large cluster only the coordinator
 * watches, and the others poll it for changes.
 *
 * Polling is equivalent to a delayed watch: each record's revisions arrive in order, and eventually the
 * latest does. Safety needs no more, because renewals and death records are written by compare-and-set. A
 * node also expects to see its own heartbeats. If it doesn't, it falls back to another member and finally to
 * the store, whether the fault lies with the source, the source's store connection or the link.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Bucket, Change, Watch, WatchHandlers } from "../../coordination/coordination.ts";
import type { IncomingRequest, PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { type LogCursor, RecordLog, type RecordUpdates } from "./record-log.ts";

/** How often urgent polls are answered with renewals. Other changes are sent within {@link coalesceMs}. */
const updatesPerHeartbeat = 4;
const coalesceMs = 10;
/**
 * A patient poll is answered this many heartbeats after a renewal of the poller or the source, which are the two that
 * the poller checks. Renewals are aligned, so one reply per heartbeat usually carries them all.
 */
const gatherHeartbeats = 1 / 8;
const patientTimeoutHeartbeats = 1.75;
/**
 * For this many heartbeats, a node watches the store itself after being polled or after the store lost data,
 * and avoids a source that failed.
 */
const pauseHeartbeats = 5;
/** This node's own renewal is late if it hasn't been seen after this many heartbeats. */
const lateHeartbeats = 0.75;

/** Up to this cluster size every node watches the store itself, which is cheaper and slightly faster. */
const defaultSelfWatchingMax = 8;

export interface SharedWatchOptions extends Required<WatchHandlers> {
  readonly bucket: Bucket;
  readonly runtime: Runtime;
  readonly heartbeatMs: number;
  readonly peers: Pick<Peers, "call" | "handle">;
  /**
   * The members to poll, in order of preference; may include this node. If empty, this node watches the store itself.
   */
  pollSources(): readonly PeerAddress[];
  /** Whether this node needs all renewals promptly, to tell fresh reports of cut links from stale ones. */
  isUrgent(): boolean;
  self(): PeerIdentity;
}

/** The members to poll: the coordinator, and one fallback. */
export function pollSourcesOf(
  map: PartitionMap,
  coordinator: string,
  selfWatchingMax = defaultSelfWatchingMax,
): readonly Member[] {
  const living = livingMembers(map);
  if (living.length <= selfWatchingMax) return [];
  const staying = living.filter(({ leaving }) => !leaving);
  const others = staying.filter(({ id }) => id !== coordinator);
  return [...staying.filter(({ id }) => id === coordinator), ...others.slice(0, 1)];
}

interface Poll extends LogCursor {
  /** The poll may be held for a whole heartbeat. */
  readonly isPatient?: boolean;
}

interface PendingPoll {
  readonly request: IncomingRequest;
  readonly known: Poll;
  dueAtMs: number;
}

/** The reply of a node that is shutting down. */
const shuttingDownReply = Buffer.alloc(0);
const initialCursor: LogCursor = { log: "", position: 0 };

export class SharedWatch {
  readonly #options: SharedWatchOptions;
  readonly #log: RecordLog;
  readonly #watch: Watch;
  /** The polls that await a reply, by the sender's ID. */
  readonly #waiting = new Map<string, PendingPoll>();
  #replyTimer: { readonly timer: Timer; readonly atMs: number } | undefined;
  #isCurrent = false;
  /** Whether this node polls another member, with its own watch paused. */
  #isPolling = false;
  /** Identifies the poll in flight. */
  #currentPoll: object | undefined;
  /** The member polled last, and this node's position in its log. */
  #source: { readonly incarnation: string; readonly known: LogCursor } | undefined;
  /** By incarnation, until when a source that failed or was late isn't polled. */
  readonly #avoidedUntilMs = new Map<string, number>();
  #directUntilMs = Number.NEGATIVE_INFINITY;
  /** The oldest renewal of this node's record that the watch or poll hasn't delivered yet. */
  #unseenRenewal: { readonly revision: number; readonly sinceMs: number } | undefined;
  #stopped = false;

  constructor(options: SharedWatchOptions) {
    this.#options = options;
    this.#log = new RecordLog(options.runtime);
    options.peers.handle(PeerKind.records, (request) => this.#servePoll(request));
    this.#watch = options.bucket.watch({
      change: (change) => this.#onChange(change),
      current: () => {
        this.#isCurrent = true;
        options.current();
      },
      lost: () => {
        this.#log.lost();
        this.#unseenRenewal = undefined;
        this.#source = undefined;
        // All members now rewrite their records. Watch directly, to see that promptly.
        this.#watchDirectly();
        options.lost();
      },
      ended: (error) => options.ended(error),
    });
  }

  /** To be called after each renewal that was stored. */
  renewed(revision: number): void {
    const { heartbeatMs, runtime, self } = this.#options;
    const nowMs = runtime.monotonicMs();
    const isLate =
      this.#unseenRenewal !== undefined &&
      nowMs - this.#unseenRenewal.sinceMs >= lateHeartbeats * heartbeatMs;
    if (this.#isPolling && isLate) this.#switchSource();
    const seenRevision = this.#log.revisionOf(self().id);
    if (seenRevision < revision) this.#unseenRenewal ??= { revision, sinceMs: nowMs };
    // The revision went backwards, so the store has lost writes. Only a direct watch detects that.
    else if (seenRevision > revision) this.#watchDirectly();
    if (this.#currentPoll === undefined) this.#poll();
  }

  isPolling({ incarnation }: PeerIdentity): boolean {
    return this.#currentPoll !== undefined && this.#source?.incarnation === incarnation;
  }

  stop(): void {
    this.#stopped = true;
    this.#replyTimer?.timer.cancel();
    for (const { request } of this.#waiting.values()) request.reply(shuttingDownReply);
    this.#waiting.clear();
    this.#watch.stop();
  }

  #onChange(change: Change): void {
    const isChanged = this.#log.note(change);
    if (change.key === this.#options.self().id && change.revision >= (this.#unseenRenewal?.revision ?? 0))
      this.#unseenRenewal = undefined;
    this.#options.change(change);
    const { heartbeatMs, self } = this.#options;
    const polls =
      isChanged || change.key === self().id ? this.#waiting.values() : [this.#waiting.get(change.key)];
    for (const poll of polls)
      if (poll) this.#replyWithin(poll, isChanged ? coalesceMs : gatherHeartbeats * heartbeatMs);
  }

  /** Polls the current source for changes, or resumes the direct watch if there is none. */
  #poll(): void {
    if (this.#stopped || !this.#isCurrent) return;
    const { heartbeatMs, peers } = this.#options;
    const peer = this.#pickSource();
    if (peer === undefined) {
      this.#resume();
      return;
    }
    const { incarnation } = peer;
    const known = this.#source?.incarnation === incarnation ? this.#source.known : initialCursor;
    this.#source = { incarnation, known };
    const pollToken = {};
    this.#currentPoll = pollToken;
    const poll: Poll = { ...known, isPatient: !this.#options.isUrgent() };
    const timeoutMs = heartbeatMs * (poll.isPatient ? patientTimeoutHeartbeats : 1);
    peers.call(peer, PeerKind.records, Buffer.from(JSON.stringify(poll)), timeoutMs, {
      reply: (payload) => {
        if (this.#currentPoll !== pollToken) return;
        if (payload.length === 0) {
          this.#switchSource();
          return;
        }
        this.#currentPoll = undefined;
        this.#applyUpdates(incarnation, JSON.parse(payload.toString("utf8")) as RecordUpdates);
      },
      failed: () => {
        if (this.#currentPoll === pollToken) this.#switchSource();
      },
    });
  }

  #pickSource(): PeerAddress | undefined {
    const { runtime, self, pollSources } = this.#options;
    const nowMs = runtime.monotonicMs();
    if (nowMs < this.#directUntilMs) return undefined;
    for (const [incarnation, untilMs] of this.#avoidedUntilMs) {
      if (untilMs <= nowMs) this.#avoidedUntilMs.delete(incarnation);
    }
    const first = pollSources().find(({ incarnation }) => !this.#avoidedUntilMs.has(incarnation));
    return first?.incarnation === self().incarnation ? undefined : first;
  }

  #applyUpdates(incarnation: string, updates: RecordUpdates): void {
    if (this.#stopped) return;
    const changes = this.#log.changesIn(updates);
    // One of the two nodes hasn't noticed yet that the store lost its data, or this node lacks a record that
    // the update renews.
    if (updates.generation !== this.#options.bucket.generation || changes === undefined) {
      this.#switchSource();
      return;
    }
    this.#source = { incarnation, known: { log: updates.log, position: updates.position } };
    for (const change of changes) this.#onChange(change);
    // A change may have made this node the one that watches.
    if (!this.#isPolling && this.#pickSource() !== undefined) {
      this.#isPolling = true;
      this.#watch.pause();
    }
    this.#poll();
  }

  /** Avoids the current source for a while, and falls back to the next. */
  #switchSource(): void {
    const { heartbeatMs, runtime } = this.#options;
    this.#currentPoll = undefined;
    this.#unseenRenewal = undefined;
    if (this.#source !== undefined) {
      const untilMs = runtime.monotonicMs() + pauseHeartbeats * heartbeatMs;
      this.#avoidedUntilMs.set(this.#source.incarnation, untilMs);
    }
    this.#source = undefined;
    this.#poll();
  }

  #watchDirectly(): void {
    const { heartbeatMs, runtime } = this.#options;
    this.#directUntilMs = runtime.monotonicMs() + pauseHeartbeats * heartbeatMs;
    this.#resume();
  }

  #resume(): void {
    if (!this.#isPolling) return;
    this.#isPolling = false;
    this.#watch.resume();
  }

  /**
   * Serves a poll. Any polled node starts watching the store, because it may not know yet that it is the coordinator.
   */
  #servePoll(request: IncomingRequest): void {
    if (this.#stopped) {
      request.reply(shuttingDownReply);
      return;
    }
    const known = JSON.parse(request.payload.toString("utf8")) as Poll;
    this.#watchDirectly();
    const poll: PendingPoll = { request, known, dueAtMs: Number.POSITIVE_INFINITY };
    this.#waiting.set(request.from.id, poll);
    const mayHold = known.isPatient === true && !this.#log.hasChangedSince(request.from.id, known);
    const heartbeats = mayHold ? 1 + gatherHeartbeats : 1 / updatesPerHeartbeat;
    this.#replyWithin(
      poll,
      this.#log.hasOnlyRenewalsSince(known) ? heartbeats * this.#options.heartbeatMs : coalesceMs,
    );
  }

  #replyWithin(poll: PendingPoll, delayMs: number): void {
    const { runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    const atMs = Math.min(poll.dueAtMs, nowMs + delayMs);
    poll.dueAtMs = atMs;
    if (this.#replyTimer !== undefined && this.#replyTimer.atMs <= atMs) return;
    this.#replyTimer?.timer.cancel();
    this.#replyTimer = { timer: runtime.after(Math.max(atMs - nowMs, 0), () => this.#sendReplies()), atMs };
  }

  #sendReplies(): void {
    this.#replyTimer = undefined;
    const { bucket, heartbeatMs, runtime } = this.#options;
    const { generation } = bucket;
    // Polls that are due soon share this wake-up.
    const untilMs = runtime.monotonicMs() + heartbeatMs / updatesPerHeartbeat;
    /** Encoded replies by log position, since most pollers are at the same one. */
    const replies = new Map<string, Buffer>();
    for (const [id, poll] of this.#waiting) {
      if (poll.dueAtMs > untilMs) {
        this.#replyWithin(poll, Number.POSITIVE_INFINITY);
        continue;
      }
      this.#waiting.delete(id);
      const { request, known } = poll;
      const key = `${known.log} ${known.position}`;
      const updates =
        replies.get(key) ?? Buffer.from(JSON.stringify(this.#log.updatesSince(known, generation)));
      replies.set(key, updates);
      request.reply(updates, true);
    }
  }
}
