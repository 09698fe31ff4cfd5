/**
 * The watcher's side of watches: polls a feed on each member that owns watched keys. The first change is
 * always a gap, and another gap follows whenever changes may have been missed. A consumer that rereads
 * everything after each gap, and applies the other changes, therefore always catches up.
 */
import { RingcacheError } from "../../base/errors.ts";
import { Queue } from "../../base/queue.ts";
import { type Runtime, settledWithin, sleep, type Timer } from "../../base/runtime.ts";
import {
  isDifferentCluster,
  livingMembers,
  type Member,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import {
  type Change,
  ChangeKind,
  decodeFeedAnswer,
  encodeFeed,
  type FeedAnswer,
  type FeedRequest,
  type Filter,
  feedsMax,
  holdMs,
  isMarker,
} from "./change.ts";
import { Continuity } from "./continuity.ts";
import type { Feeds } from "./feeds.ts";

/** Polling pauses while this many changes are unconsumed. Owners then buffer further changes, up to their limit. */
const waitingMax = 1_024;
const retryMs = 50;
const answerMsMax = 5_000;
/** At most one gap is reported per interval, because many partitions may move in succession. */
const gapEveryMs = 100;
/** How long a new owner's changes wait for the previous owner's. Other changes than events can be made up for by rereading. */
const earlyMsMax = { events: 10_000, others: 1_000 } as const;

export interface WatcherOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  /** This node's own feeds. */
  readonly feeds: Feeds;
  readonly filter: Filter;
  closed(watcher: Watcher): void;
}

interface Source {
  readonly member: Member;
  readonly id: string;
  /** Whether the owner has ended an earlier feed. */
  followsLoss?: boolean | undefined;
  /** Whether the feed is open, so that the owner reports all its changes. */
  isOpen: boolean;
  /** The sequence number of the last change received. */
  after: number;
  /** Changes that are waiting for those of another owner. The feed isn't polled meanwhile. */
  readonly received: Queue<Change>;
  earlyTimer?: Timer | undefined;
}

export class Watcher {
  readonly #options: WatcherOptions;
  /** By incarnation. */
  readonly #sources = new Map<string, Source>();
  /** Feeds that have ended, until their received changes have been passed on. */
  readonly #ending = new Set<Source>();
  readonly #continuity = new Continuity();
  /** A lossless watcher has the same feed ID everywhere, so that one owner can prepare the feed at the next. */
  readonly #sharedId: string | undefined;
  readonly #changes = new Queue<Change>();
  /** The number of changes consumed so far. */
  #taken = 0;
  readonly #waiters: (() => void)[] = [];
  #hasPendingGap = true;
  #gapAtMs = Number.NEGATIVE_INFINITY;
  #gapTimer: Timer | undefined;
  #error: RingcacheError | undefined;
  #isClosed = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#sharedId = options.filter.isLossless === true ? this.#newId() : undefined;
    this.#findSources();
  }

  /** Must be called with every new partition map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    // A different cluster has replaced the previous one, so epochs start over.
    if (isDifferentCluster(map.history, previous.history)) {
      this.#continuity.clear();
      this.#hasPendingGap = true;
    }
    this.#findSources();
  }

  /** The next change, or undefined once this is closed. Throws OVERLOADED if an owner has too many watchers. */
  async next(): Promise<Change | undefined> {
    while (!this.#isClosed) {
      const change = this.take();
      if (change !== undefined) return change;
      if (this.#error !== undefined) {
        this.close();
        throw this.#error;
      }
      await this.#nextWake();
    }
    return undefined;
  }

  /** The next change, if it has arrived. */
  take(): Change | undefined {
    const change = this.#changes.shift();
    if (change === undefined) return undefined;
    this.#taken++;
    if (this.#changes.length === waitingMax - 1 || this.#changes.length === 0) this.#wake();
    return change;
  }

  /** Resolves once the changes of all acknowledged writes have been consumed, or after the timeout. Needs lossless feeds. */
  async catchUp(timeoutMs: number): Promise<void> {
    if (!this.#isLossless) return;
    let isLate = false;
    const until = async (holds: () => boolean): Promise<void> => {
      while (!holds() && !isLate && !this.#isClosed) await this.#nextWake();
    };
    const consume = async (source: Source): Promise<void> => {
      await until(() => source.isOpen || !this.#isWanted(source));
      const { from } = await this.#ask(source, "mark");
      await until(() => source.after - source.received.length >= from - 1 || !this.#isWanted(source));
      const total = this.#taken + this.#changes.length;
      await until(() => this.#taken >= total);
    };
    await settledWithin(
      this.#options.runtime,
      Promise.allSettled([...this.#sources.values()].map(consume)),
      timeoutMs,
    );
    isLate = true;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.closed(this);
    this.#gapTimer?.cancel();
    for (const { earlyTimer } of [...this.#sources.values(), ...this.#ending]) earlyTimer?.cancel();
    for (const source of this.#sources.values()) void this.#ask(source, "end").catch(() => undefined);
    this.#sources.clear();
    this.#wake();
  }

  /** Resolves when changes have arrived or been consumed, or the watcher has failed or closed. */
  #nextWake(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  get #isLossless(): boolean {
    return this.#sharedId !== undefined;
  }

  #isWanted(source: Source): boolean {
    return this.#sources.get(source.member.incarnation) === source;
  }

  #findSources(): void {
    const { filter, ring } = this.#options;
    const { assignments } = ring.map;
    const own = filter.key && assignments[ring.partitionFor(Buffer.from(filter.key, "latin1"))];
    const owners = new Set((own ? [own] : assignments).flatMap(({ owner, incoming }) => [owner, incoming]));
    // A former owner may still have changes to report, and a replica may take over at any time.
    const members = livingMembers(ring.map).filter(({ id }) => owners.has(id) || filter.isLossless === true);
    const wanted = new Set(members.map(({ incarnation }) => incarnation));
    for (const [incarnation, source] of this.#sources) {
      if (wanted.has(incarnation)) continue;
      this.#sources.delete(incarnation);
      this.#ending.add(source);
    }
    for (const member of members)
      if (!this.#sources.has(member.incarnation)) void this.#listen(this.#newSource(member));
    this.#merge();
  }

  #newSource(member: Member): Source {
    const id = this.#sharedId ?? this.#newId();
    const source = { member, id, isOpen: false, after: 0, received: new Queue<Change>() };
    this.#sources.set(member.incarnation, source);
    return source;
  }

  async #listen(source: Source): Promise<void> {
    while (this.#isWanted(source)) {
      if (this.#changes.length >= waitingMax || source.received.length > 0) {
        await this.#nextWake();
        continue;
      }
      let answer: FeedAnswer | undefined;
      try {
        answer = await this.#ask(source, source.isOpen ? "go on" : "begin");
      } catch {
        // Retry. If the owner is alive, it buffers the changes meanwhile.
      }
      if (!this.#isWanted(source)) return;
      if (answer === undefined) await sleep(this.#options.runtime, retryMs);
      else if (answer.state === "open") this.#receive(source, answer);
      else {
        if (answer.state === "full") this.#fail(source.member);
        this.#restart(source);
      }
    }
  }

  #restart(source: Source): void {
    const next = this.#newSource(source.member);
    // A member that is leaving ends its feeds too, but then no other begins.
    next.followsLoss = source.isOpen || source.followsLoss;
    this.#ending.add(source);
    this.#merge();
    this.#options.runtime.after(retryMs, () => void this.#listen(next));
  }

  #receive(source: Source, { from, changes }: FeedAnswer): void {
    // Unless a feed is lossless, it begins with gaps that have no sequence numbers.
    const isNumbered = from > 0;
    if (!source.isOpen && (!isNumbered || source.followsLoss === true)) this.#hasPendingGap = true;
    source.isOpen = true;
    changes.forEach((change, i) => {
      if (!isNumbered || from + i > source.after) source.received.push(change);
    });
    if (isNumbered) source.after = Math.max(source.after, from + changes.length - 1);
    this.#merge();
  }

  /** Passes received changes on, in the order of each partition's owners. */
  #merge(): void {
    for (let hasProgressed = true; hasProgressed;) {
      hasProgressed = false;
      for (const source of [...this.#ending, ...this.#sources.values()]) {
        while (this.#passOn(source)) hasProgressed = true;
        if (source.received.length > 0 || !this.#ending.delete(source)) continue;
        if (!this.#continuity.end(source) && this.#isLossless) this.#hasPendingGap = true;
        hasProgressed = true;
      }
    }
    this.#reportGap();
    this.#wake();
  }

  /** Returns false if the source has no change that may go next. */
  #passOn(source: Source): boolean {
    const change = source.received.at(0);
    if (change === undefined) return false;
    const verdict = this.#continuity.judge(change);
    if (verdict === "early" && !this.#hasPendingGap) {
      const { filter, runtime } = this.#options;
      source.earlyTimer ??= runtime.after(earlyMsMax[filter.events === true ? "events" : "others"], () => {
        this.#hasPendingGap = true;
        this.#merge();
      });
      return false;
    }
    source.earlyTimer?.cancel();
    source.earlyTimer = undefined;
    source.received.shift();
    if (verdict === "outdated") return true;
    this.#continuity.advance(source, change);
    if (verdict === "gap") this.#hasPendingGap = true;
    else if (!isMarker(change)) this.#changes.push(change);
    return true;
  }

  /** Reports a pending gap once all feeds are open, so that nothing after the gap is missed. */
  #reportGap(): void {
    const { runtime } = this.#options;
    const sources = [...this.#sources.values()];
    const isWhole = sources.length > 0 && sources.every(({ isOpen }) => isOpen);
    if (!this.#hasPendingGap || !isWhole || this.#gapTimer !== undefined || this.#isClosed) return;
    const nowMs = runtime.monotonicMs();
    const waitMs = this.#gapAtMs + gapEveryMs - nowMs;
    if (waitMs > 0) {
      this.#gapTimer = runtime.after(waitMs, () => {
        this.#gapTimer = undefined;
        this.#reportGap();
      });
      return;
    }
    this.#hasPendingGap = false;
    this.#gapAtMs = nowMs;
    this.#changes.push({ kind: ChangeKind.gap, name: "", partition: 0, since: 0 });
    this.#wake();
  }

  #fail({ id }: Member): void {
    this.#error = new RingcacheError(
      "OVERLOADED",
      `node "${id}" has reached its limit of ${feedsMax.toLocaleString("en-US")} watchers; watch a common prefix instead`,
    );
    this.#wake();
  }

  #ask({ member, id, after }: Source, step: FeedRequest["step"]): Promise<FeedAnswer> {
    const { feeds, filter, ring } = this.#options;
    const request = this.#isLossless
      ? { id, step, filter, after, watcher: ring.incarnation }
      : { id, step, filter, after };
    return new Promise((resolve, reject) => {
      if (member.id === ring.nodeId) {
        feeds.handle(request, resolve);
        return;
      }
      const reply = (payload: Buffer): void => resolve(decodeFeedAnswer(payload));
      const timeoutMs = holdMs + answerMsMax;
      ring.relay.call(member, PeerKind.watch, encodeFeed(request), timeoutMs, { reply, failed: reject });
    });
  }

  #newId(): string {
    return this.#options.runtime.randomBytes(12).toString("hex");
  }
}
