/**
 * The watcher's side of watches: polls a feed on each member that owns watched keys. The first change is
 * always a gap, and another gap follows whenever changes may have been missed. A consumer that rereads
 * everything after each gap, and applies the other changes, therefore always catches up.
 */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep, type Timer } from "../../base/runtime.ts";
import {
  isDifferentCluster,
  livingMembers,
  type Member,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import {
  type Change,
  ChangeKind,
  decodeFeedAnswer,
  encodeFeed,
  type FeedAnswer,
  type FeedRequest,
  type Filter,
  holdMs,
} from "./change.ts";
import type { Feeds } from "./feeds.ts";

/**
 * Polling pauses while this many changes are unconsumed. Owners then buffer further changes, up to their
 * limit.
 */
const waitingMax = 1_024;
const retryMs = 50;
const answerMsMax = 5_000;
/** At most one gap is reported per interval, because many partitions may move in succession. */
const gapEveryMs = 100;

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
  id: string;
  /** Whether the feed is open, so that the owner reports all its changes. */
  isOpen: boolean;
  /** The sequence number of the last change received. */
  after: number;
}

export class Watcher {
  readonly #options: WatcherOptions;
  /** By incarnation. */
  readonly #sources = new Map<string, Source>();
  /** The latest known ownership epoch, by partition. */
  readonly #ownershipEpochs = new Map<number, number>();
  #changes: Change[] = [];
  #wake: () => void = () => {};
  #hasPendingGap = true;
  #gapAtMs = Number.NEGATIVE_INFINITY;
  #gapTimer: Timer | undefined;
  #error: RingcacheError | undefined;
  #isClosed = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#findSources();
  }

  /** Must be called with every new partition map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    // A different cluster has replaced the previous one, so epochs start over.
    if (isDifferentCluster(map.history, previous.history)) this.#ownershipEpochs.clear();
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
    if (this.#changes.length === waitingMax - 1) this.#wake();
    return change;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.closed(this);
    this.#gapTimer?.cancel();
    for (const source of this.#sources.values()) void this.#ask(source, "end").catch(() => undefined);
    this.#sources.clear();
    this.#wake();
  }

  /** Resolves when changes have arrived or been consumed, or the watcher has failed or closed. */
  #nextWake(): Promise<void> {
    return new Promise((resolve) => {
      const before = this.#wake;
      this.#wake = () => {
        this.#wake = () => {};
        before();
        resolve();
      };
    });
  }

  #findSources(): void {
    const { filter, ring } = this.#options;
    const { assignments } = ring.map;
    const own = filter.key && assignments[ring.partitionFor(Buffer.from(filter.key, "latin1"))];
    const owners = new Set((own ? [own] : assignments).flatMap(({ owner, incoming }) => [owner, incoming]));
    const members = livingMembers(ring.map).filter(({ id }) => owners.has(id));
    const wanted = new Set(members.map(({ incarnation }) => incarnation));
    for (const incarnation of this.#sources.keys()) {
      if (!wanted.has(incarnation)) this.#sources.delete(incarnation);
    }
    for (const member of members) {
      if (this.#sources.has(member.incarnation)) continue;
      const source = { member, id: this.#newId(), isOpen: false, after: 0 };
      this.#sources.set(member.incarnation, source);
      void this.#listen(source);
    }
    this.#reportGap();
  }

  async #listen(source: Source): Promise<void> {
    const isWanted = (): boolean => this.#sources.get(source.member.incarnation) === source;
    while (isWanted()) {
      if (this.#changes.length >= waitingMax) {
        await this.#nextWake();
        continue;
      }
      let answer: FeedAnswer | undefined;
      try {
        answer = await this.#ask(source, source.isOpen ? "go on" : "begin");
      } catch {
        // Retry. If the owner is alive, it buffers the changes meanwhile.
      }
      if (!isWanted()) return;
      if (answer?.state === "open") this.#receive(source, answer);
      else {
        if (answer?.state === "full") this.#fail(source.member);
        if (answer !== undefined) Object.assign(source, { id: this.#newId(), isOpen: false, after: 0 });
        await sleep(this.#options.runtime, retryMs);
      }
    }
  }

  #receive(source: Source, { from, changes }: FeedAnswer): void {
    const isFirst = !source.isOpen;
    let hasGap = isFirst;
    source.isOpen = true;
    changes.forEach((change, i) => {
      if (!isFirst && from + i <= source.after) return;
      const { kind, partition, since } = change;
      // This change was in flight when a new owner took over, and that owner's changes are newer.
      if (since < (this.#ownershipEpochs.get(partition) ?? 0)) return;
      this.#ownershipEpochs.set(partition, since);
      if (kind === ChangeKind.gap) hasGap = true;
      else this.#changes.push(change);
    });
    if (!isFirst) source.after = Math.max(source.after, from + changes.length - 1);
    if (hasGap) this.#markGap();
    this.#wake();
  }

  #markGap(): void {
    this.#hasPendingGap = true;
    this.#reportGap();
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
    this.#error = new RingcacheError("OVERLOADED", `node "${id}" has reached its watcher limit`);
    this.#wake();
  }

  #ask({ member, id, after }: Source, step: FeedRequest["step"]): Promise<FeedAnswer> {
    const { feeds, filter, ring } = this.#options;
    const request = { id, step, filter, after };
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
