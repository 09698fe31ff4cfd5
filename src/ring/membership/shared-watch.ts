/**
 * The members' records as this node hears of them. Every heartbeat changes one: if all n nodes watched the store, it would send n² messages a
 * second. So in a larger cluster the member that coordinates watches, and the others ask it for what is new.
 *
 * What comes that way is what a watch delivers, a moment later: of each record the revisions in their order, and in the end the last one. Nothing
 * certain rests on more, as renewals and verdicts are compare-and-sets. This node's own heartbeats have to come back, too. If they don't, it asks
 * another member and in the end the store, whatever is the matter: with that node, with its connection to the store, or with the way between.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Bucket, Change, Watch, WatchHandlers } from "../../coordination/coordination.ts";
import type { IncomingRequest, PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { livingMembers, type Member, type Table } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/calls.ts";
import { type Known, type News, RecordLog } from "./record-log.ts";

/** How often renewals are told; what is more than that is told within {@link togetherMs}. */
const tellingsPerHeartbeat = 4;
const togetherMs = 10;
/** For so many heartbeats a node watches by itself after it was asked, or not told, and a member that didn't tell isn't asked. */
const pauseHeartbeats = 5;
/** A renewal that hasn't come back for so long is late. */
const lateHeartbeats = 0.75;

/** In a smaller cluster each watches by itself: that costs less, and everything is known a moment sooner. */
const selfWatchingMaxUsual = 8;

export interface SharingOptions {
  readonly bucket: Bucket;
  readonly runtime: Runtime;
  readonly heartbeatMs: number;
  readonly peers: Pick<Peers, "call" | "handle">;
  /** The members that may watch for this node, the first of them if it can; none: it watches by itself. May name this node. */
  tellers(): readonly PeerAddress[];
}

export interface SharedWatchOptions extends SharingOptions, WatchHandlers {
  self(): PeerIdentity;
}

/** The one that coordinates, and another should that be of no use. */
export function tellersOf(
  table: Table,
  coordinator: string,
  selfWatchingMax = selfWatchingMaxUsual,
): readonly Member[] {
  const living = livingMembers(table);
  if (living.length <= selfWatchingMax) return [];
  const staying = living.filter(({ leaving }) => !leaving);
  const others = staying.filter(({ id }) => id !== coordinator);
  return [...staying.filter(({ id }) => id === coordinator), ...others.slice(0, 1)];
}

interface Waiting {
  readonly request: IncomingRequest;
  readonly known: Known;
}

/** The answer of a node that is about to go. */
const nobodyWatches = Buffer.alloc(0);
const nothing: Known = { log: "", position: 0 };

export class SharedWatch {
  readonly #options: SharedWatchOptions;
  readonly #log: RecordLog;
  readonly #watch: Watch;
  /** By incarnation. */
  readonly #waiting = new Map<string, Waiting>();
  #telling: { readonly timer: Timer; readonly atMs: number } | undefined;
  #isCurrent = false;
  /** Another member watches for this node. */
  #isTold = false;
  /** The request for news that is under way. */
  #asking: object | undefined;
  /** What the member that was asked last has told. */
  #heardFrom: { readonly incarnation: string; readonly known: Known } | undefined;
  /** By incarnation, until when a member that hasn't told in time isn't asked again. */
  readonly #silentUntilMs = new Map<string, number>();
  #ownUntilMs = Number.NEGATIVE_INFINITY;
  /** The first renewal of this node's record that hasn't come back. */
  #unheard: { readonly revision: number; readonly sinceMs: number } | undefined;
  #stopped = false;

  constructor(options: SharedWatchOptions) {
    this.#options = options;
    this.#log = new RecordLog(options.runtime);
    options.peers.handle(PeerKind.records, (request) => this.#asked(request));
    this.#watch = options.bucket.watch({
      change: (change) => this.#heard(change),
      current: () => {
        this.#isCurrent = true;
        options.current?.();
      },
      lost: () => {
        this.#log.lost();
        this.#unheard = undefined;
        this.#heardFrom = undefined;
        // All write their records again, and each is to know soon who has.
        this.#watchOwn();
        options.lost();
      },
      ended: (error) => options.ended?.(error),
    });
  }

  /** To be called after each renewal that was stored. */
  renewed(revision: number): void {
    const { heartbeatMs, runtime, self } = this.#options;
    const nowMs = runtime.monotonicMs();
    const isLate =
      this.#unheard !== undefined && nowMs - this.#unheard.sinceMs >= lateHeartbeats * heartbeatMs;
    if (this.#isTold && isLate) this.#giveUp();
    const heard = this.#log.revisionOf(self().id);
    if (heard < revision) this.#unheard ??= { revision, sinceMs: nowMs };
    // Revisions went back: the store has forgotten some, which only a watch notices.
    else if (heard > revision) this.#watchOwn();
    if (this.#asking === undefined) this.#ask();
  }

  stop(): void {
    this.#stopped = true;
    this.#telling?.timer.cancel();
    for (const { request } of this.#waiting.values()) request.reply(nobodyWatches);
    this.#waiting.clear();
    this.#watch.stop();
  }

  #heard(change: Change): void {
    const isNews = this.#log.note(change);
    if (change.key === this.#options.self().id && change.revision >= (this.#unheard?.revision ?? 0))
      this.#unheard = undefined;
    this.#options.change(change);
    if (isNews && this.#waiting.size > 0) this.#tellIn(togetherMs);
  }

  /** Asks the member that watches for this node what is new; watches by itself if there is none. */
  #ask(): void {
    if (this.#stopped || !this.#isCurrent) return;
    const { heartbeatMs, peers } = this.#options;
    const peer = this.#teller();
    if (peer === undefined) {
      this.#resume();
      return;
    }
    const { incarnation } = peer;
    const known = this.#heardFrom?.incarnation === incarnation ? this.#heardFrom.known : nothing;
    this.#heardFrom = { incarnation, known };
    const asking = {};
    this.#asking = asking;
    peers.call(peer, PeerKind.records, Buffer.from(JSON.stringify(known)), heartbeatMs, {
      reply: (payload) => {
        if (this.#asking !== asking) return;
        if (payload.length === 0) {
          this.#giveUp();
          return;
        }
        this.#asking = undefined;
        this.#told(incarnation, JSON.parse(payload.toString("utf8")) as News);
      },
      failed: () => {
        if (this.#asking === asking) this.#giveUp();
      },
    });
  }

  #teller(): PeerAddress | undefined {
    const { runtime, self, tellers } = this.#options;
    const nowMs = runtime.monotonicMs();
    if (nowMs < this.#ownUntilMs) return undefined;
    for (const [incarnation, untilMs] of this.#silentUntilMs) {
      if (untilMs <= nowMs) this.#silentUntilMs.delete(incarnation);
    }
    const first = tellers().find(({ incarnation }) => !this.#silentUntilMs.has(incarnation));
    return first?.incarnation === self().incarnation ? undefined : first;
  }

  #told(incarnation: string, news: News): void {
    if (this.#stopped) return;
    const changes = this.#log.changesIn(news);
    // One of the two doesn't know yet that the store has lost its data, or this node lacks what the news builds on.
    if (news.generation !== this.#options.bucket.generation || changes === undefined) {
      this.#giveUp();
      return;
    }
    this.#heardFrom = { incarnation, known: { log: news.log, position: news.position } };
    for (const change of changes) this.#heard(change);
    // A change may have made this node the one that watches.
    if (!this.#isTold && this.#teller() !== undefined) {
      this.#isTold = true;
      this.#watch.pause();
    }
    this.#ask();
  }

  /** The member that was asked last is of no use for now. */
  #giveUp(): void {
    const { heartbeatMs, runtime } = this.#options;
    this.#asking = undefined;
    this.#unheard = undefined;
    if (this.#heardFrom !== undefined) {
      const untilMs = runtime.monotonicMs() + pauseHeartbeats * heartbeatMs;
      this.#silentUntilMs.set(this.#heardFrom.incarnation, untilMs);
    }
    this.#heardFrom = undefined;
    this.#ask();
  }

  #watchOwn(): void {
    const { heartbeatMs, runtime } = this.#options;
    this.#ownUntilMs = runtime.monotonicMs() + pauseHeartbeats * heartbeatMs;
    this.#resume();
  }

  #resume(): void {
    if (!this.#isTold) return;
    this.#isTold = false;
    this.#watch.resume();
  }

  /** Whoever is asked watches: it may not know yet that it coordinates. */
  #asked(request: IncomingRequest): void {
    if (this.#stopped) {
      request.reply(nobodyWatches);
      return;
    }
    const known = JSON.parse(request.payload.toString("utf8")) as Known;
    this.#watchOwn();
    this.#waiting.set(request.from.incarnation, { request, known });
    this.#tellIn(this.#log.isKnown(known) ? this.#options.heartbeatMs / tellingsPerHeartbeat : togetherMs);
  }

  #tellIn(delayMs: number): void {
    const { runtime } = this.#options;
    const atMs = runtime.monotonicMs() + delayMs;
    if (this.#telling !== undefined && this.#telling.atMs <= atMs) return;
    this.#telling?.timer.cancel();
    this.#telling = { timer: runtime.after(delayMs, () => this.#tell()), atMs };
  }

  #tell(): void {
    this.#telling = undefined;
    const { generation } = this.#options.bucket;
    /** Most know the same. */
    const made = new Map<string, Buffer>();
    for (const { request, known } of this.#waiting.values()) {
      const key = `${known.log} ${known.position}`;
      const news = made.get(key) ?? Buffer.from(JSON.stringify(this.#log.tell(known, generation)));
      made.set(key, news);
      request.reply(news, true);
    }
    this.#waiting.clear();
  }
}
