/**
 * The watcher's side: a feed at each member that owns something of what is watched. Its first word is a gap, and there is another one whenever changes may have been missed: so
 * whoever looks at everything after each gap, and at what changes otherwise, is never behind for good.
 */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep, type Timer } from "../../base/runtime.ts";
import { isAnother, livingMembers, type Member, type Table } from "../../ring/partition-map/partition-map.ts";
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

/** While so many wait for whoever watches, no more are asked for: then owners keep them, up to their bound. */
const waitingMax = 1_024;
const retryMs = 50;
const answerMsMax = 5_000;
/** Many partitions may move one after the other: that is one gap in so long a time. */
const gapEveryMs = 100;

export interface WatcherOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  /** Of this node itself. */
  readonly feeds: Feeds;
  readonly filter: Filter;
  closed(watcher: Watcher): void;
}

interface Source {
  readonly member: Member;
  id: string;
  /** Whether its owner tells of all that changes there. */
  isOpen: boolean;
  /** The last change that came from it. */
  after: number;
}

export class Watcher {
  readonly #options: WatcherOptions;
  /** By incarnation. */
  readonly #sources = new Map<string, Source>();
  /** By partition, since when its latest known owner is that. */
  readonly #reigns = new Map<number, number>();
  #changes: Change[] = [];
  #wake: () => void = () => {};
  #isTorn = true;
  #gapAtMs = Number.NEGATIVE_INFINITY;
  #gapTimer: Timer | undefined;
  #error: RingcacheError | undefined;
  #isClosed = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#findSources();
  }

  /** To be called with every newer table. */
  tableChanged(table: Table, previous: Table): void {
    // Another cluster has taken the place of the one before, and counts anew.
    if (isAnother(table.history, previous.history)) this.#reigns.clear();
    this.#findSources();
  }

  /** The next change, or undefined once this is closed. Throws OVERLOADED if an owner has too many watchers. */
  async next(): Promise<Change | undefined> {
    while (!this.#isClosed) {
      const change = this.#changes.shift();
      if (change !== undefined) {
        if (this.#changes.length === waitingMax - 1) this.#wake();
        return change;
      }
      if (this.#error !== undefined) {
        this.close();
        throw this.#error;
      }
      await this.#turn();
    }
    return undefined;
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

  /** Resolves when something has come, or gone. */
  #turn(): Promise<void> {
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
    const { rows } = ring.table;
    const own = filter.key && rows[ring.partitionFor(Buffer.from(filter.key, "latin1"))];
    const owners = new Set((own ? [own] : rows).flatMap(({ owner, incoming }) => [owner, incoming]));
    const members = livingMembers(ring.table).filter(({ id }) => owners.has(id));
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
    this.#mend();
  }

  async #listen(source: Source): Promise<void> {
    const isWanted = (): boolean => this.#sources.get(source.member.incarnation) === source;
    while (isWanted()) {
      if (this.#changes.length >= waitingMax) {
        await this.#turn();
        continue;
      }
      let answer: FeedAnswer | undefined;
      try {
        answer = await this.#ask(source, source.isOpen ? "go on" : "begin");
      } catch {
        // The owner keeps what comes meanwhile, if it lives.
      }
      if (!isWanted()) return;
      if (answer?.state === "open") this.#heard(source, answer);
      else {
        if (answer?.state === "full") this.#fail(source.member);
        if (answer !== undefined) Object.assign(source, { id: this.#newId(), isOpen: false, after: 0 });
        await sleep(this.#options.runtime, retryMs);
      }
    }
  }

  #heard(source: Source, { from, changes }: FeedAnswer): void {
    const isFirst = !source.isOpen;
    let isTorn = isFirst;
    source.isOpen = true;
    changes.forEach((change, i) => {
      if (!isFirst && from + i <= source.after) return;
      const { kind, partition, since } = change;
      // It was on its way when another owner began, and what that has told is newer.
      if (since < (this.#reigns.get(partition) ?? 0)) return;
      this.#reigns.set(partition, since);
      if (kind === ChangeKind.gap) isTorn = true;
      else this.#changes.push(change);
    });
    if (!isFirst) source.after = Math.max(source.after, from + changes.length - 1);
    if (isTorn) this.#tear();
    this.#wake();
  }

  #tear(): void {
    this.#isTorn = true;
    this.#mend();
  }

  /** Tells of a gap once nothing is missed any more. */
  #mend(): void {
    const { runtime } = this.#options;
    const sources = [...this.#sources.values()];
    const isWhole = sources.length > 0 && sources.every(({ isOpen }) => isOpen);
    if (!this.#isTorn || !isWhole || this.#gapTimer !== undefined || this.#isClosed) return;
    const nowMs = runtime.monotonicMs();
    const waitMs = this.#gapAtMs + gapEveryMs - nowMs;
    if (waitMs > 0) {
      this.#gapTimer = runtime.after(waitMs, () => {
        this.#gapTimer = undefined;
        this.#mend();
      });
      return;
    }
    this.#isTorn = false;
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
        feeds.ask(request, resolve);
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
