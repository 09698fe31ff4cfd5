/**
 * All watches of a bucket, at one ordered consumer: an ephemeral, unacknowledged push consumer that is made anew, from the revision after
 * the last one delivered, whenever the connection came back, a message is missing or the server fell silent. The client
 * library has ordered consumers too, but it notices a restarted server only after missed heartbeats, 10 to 60 s later.
 */
import { AckPolicy, DeliverPolicy, type StreamInfo } from "@nats-io/jetstream";
import { createInbox, type Msg, nanos, type Subscription } from "@nats-io/transport-node";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Timer } from "../../base/runtime.ts";
import type { Change, Watch, WatchHandlers } from "../coordination.ts";
import {
  isMarker,
  keyOf,
  parseReply,
  type StreamLife,
  streamOf,
  subjectOf,
  watchedSubjects,
} from "./layout.ts";
import { closedError, consumerInactiveMs, type NatsSession } from "./session.ts";
import { isGone, type NatsStream, type StreamUser } from "./stream.ts";

/** When nothing else goes on, these are all that the server sends to a node. */
const heartbeatMs = 1_500;
const silenceMsMax = 3_500;
const retryMsMin = 100;
const retryMsMax = 1_000;
/** In a row, over some seconds: a server that starts refuses a few. */
const deafFromFailures = 6;
/** A new leader may not know the stream, or its last messages, for a moment: that they are gone must show this often. */
const goneSightings = 4;

/** Who watches. */
interface Watcher {
  readonly handlers: WatchHandlers;
  /** Knows what was there when it began. */
  isTold: boolean;
  /** It is current once everything up to this revision was delivered. */
  currentFrom: number;
  isCurrent: boolean;
  isPaused: boolean;
}

export class NatsWatch implements StreamUser {
  readonly #stream: NatsStream;
  readonly #session: NatsSession;
  readonly #bucket: string;
  /** Those of the whole store that watch something. */
  readonly #all: Set<NatsWatch>;
  readonly #watchers = new Set<Watcher>();
  #unlisten: (() => void) | undefined;
  #subscription: Subscription | undefined;
  #timer: Timer | undefined;
  /** Grows with every new consumer; whatever belongs to an older one is ignored. */
  #generation = 0;
  #attached = false;
  #failures = 0;
  #why = "";
  #gone = 0;
  /** By key, the last change of what is there: for those who begin to watch later. */
  readonly #present = new Map<string, Change>();
  /** The last message that was there when the stream was last looked at. */
  #knownRevision = 0;
  #lastRevision = 0;
  /** Nothing up to it is still to come. */
  #coveredRevision = 0;
  #lastDelivery = 0;
  #heardAtMs = 0;

  constructor(stream: NatsStream, all: Set<NatsWatch>) {
    this.#stream = stream;
    this.#session = stream.session;
    this.#bucket = stream.bucket;
    this.#all = all;
  }

  /** Why it couldn't be resumed the last few times; empty while it delivers. */
  get problem(): string {
    return this.#failures >= deafFromFailures ? this.#why : "";
  }

  add(handlers: WatchHandlers): Watch {
    const { runtime } = this.#session;
    const watcher = { handlers, isTold: false, currentFrom: 0, isCurrent: false, isPaused: false };
    this.#watchers.add(watcher);
    if (this.#session.status === "closed") runtime.soon(() => this.end(closedError()));
    else if (this.#watchers.size === 1) this.#start();
    else runtime.soon(() => void this.#welcome());
    return {
      pause: () => {
        watcher.isPaused = true;
        if (this.#isNeeded) return;
        this.#detach();
        this.#failures = 0;
      },
      resume: () => {
        watcher.isPaused = false;
        if (!this.#attached && this.#session.status === "connected") this.#restart();
      },
      stop: () => this.#remove(watcher),
    };
  }

  get #isNeeded(): boolean {
    return [...this.#watchers].some(({ isPaused }) => !isPaused);
  }

  /** One more has begun to watch. */
  async #welcome(): Promise<void> {
    const generation = this.#generation;
    try {
      if (this.#attached) {
        const info = await this.#info();
        if (generation !== this.#generation || !this.#stream.isPresent(info)) return;
        this.#looked(info);
        this.#becomeCurrent(this.#coveredRevision);
        return;
      }
    } catch {
      // The next consumer does the same.
    }
    if (generation === this.#generation && this.#session.status === "connected") this.#restart();
  }

  #info(): Promise<StreamInfo> {
    const { manager } = this.#session;
    return this.#session.request(() =>
      manager.streams.info(streamOf(this.#bucket), { subjects_filter: ">" }),
    );
  }

  /** Tells those who have begun to watch since the last look what the others know, as far as it is there. */
  #looked({ state }: StreamInfo): void {
    const life = this.#stream.life!;
    for (const [key, { revision }] of this.#present) {
      const isThere = state.subjects?.[subjectOf(life, key)] !== undefined;
      // What was removed for good, or too old, isn't told.
      if (revision <= state.last_seq && !isThere) this.#present.delete(key);
    }
    this.#knownRevision = state.last_seq;
    const present = [...this.#present.values()].sort((a, b) => a.revision - b.revision);
    for (const watcher of [...this.#watchers]) {
      if (!watcher.isCurrent) watcher.currentFrom = state.last_seq;
      if (watcher.isTold) continue;
      watcher.isTold = true;
      for (const change of present) this.#tellOne(watcher, ({ handlers }) => handlers.change(change));
    }
  }

  #start(): void {
    this.#forget();
    this.#all.add(this);
    this.#stream.users.add(this);
    this.#unlisten = this.#session.onStatus((status) => {
      if (status === "connected") this.#restart();
      else this.#detach();
    });
    this.#restart();
  }

  #remove(watcher: Watcher): void {
    if (this.#watchers.delete(watcher) && this.#watchers.size === 0) this.#stop();
  }

  #stop(): void {
    this.#detach();
    this.#unlisten?.();
    this.#unlisten = undefined;
    this.#stream.users.delete(this);
    this.#all.delete(this);
  }

  suspend(): void {
    this.#detach();
  }

  lost(): void {
    this.#forget();
    for (const watcher of [...this.#watchers]) this.#tellOne(watcher, ({ handlers }) => handlers.lost());
    // Unless the connection is gone again: then this is done when it is back.
    if (this.#session.status === "connected") this.#restart();
  }

  #forget(): void {
    this.#present.clear();
    this.#lastRevision = 0;
    this.#gone = 0;
  }

  look(): void {
    if (this.#attached) this.#restart();
    // A consumer would notice; the next write that fails asks again.
    else if (!this.#isNeeded) this.#stream.remake().catch(() => undefined);
  }

  end(error: Error): void {
    const watchers = [...this.#watchers];
    this.#watchers.clear();
    this.#stop();
    for (const { handlers } of watchers) handlers.ended?.(error);
  }

  /** The server drops the consumer by itself once nobody listens. */
  #detach(): void {
    this.#generation += 1;
    this.#attached = false;
    this.#timer?.cancel();
    if (this.#session.status !== "closed") this.#subscription?.unsubscribe();
    this.#subscription = undefined;
  }

  #restart(): void {
    this.#detach();
    if (!this.#isNeeded) return;
    const generation = this.#generation;
    this.#attach(generation).then(
      () => {
        if (generation === this.#generation) this.#failures = 0;
      },
      (error: unknown) => {
        if (generation === this.#generation) this.#failed(error);
      },
    );
  }

  async #attach(generation: number): Promise<void> {
    const { manager, connection, runtime } = this.#session;
    const stream = streamOf(this.#bucket);
    const info = await this.#info();
    if (generation !== this.#generation) return;
    const life = this.#stream.life;
    if (!this.#stream.isPresent(info) || life === undefined) {
      // If another life begins, that restarts this watch; otherwise the answer was old.
      if (generation !== this.#generation) return;
      throw new RingcacheError("COORDINATION_TIMEOUT", "the reply refers to a deleted stream");
    }
    if (info.state.last_seq < this.#lastRevision) throw wentBackError(this.#bucket);
    this.#gone = 0;
    this.#lastDelivery = 0;
    this.#coveredRevision = 0;
    this.#looked(info);
    this.#heardAtMs = runtime.monotonicMs();
    const inbox = createInbox(this.#session.inboxPrefix);
    this.#subscription = connection.subscribe(inbox, {
      callback: (error, message) => {
        if (generation !== this.#generation) return;
        if (error !== null) {
          this.#failed(error);
          return;
        }
        this.#heardAtMs = runtime.monotonicMs();
        if (message.subject === inbox) this.#receiveControl(message);
        else this.#receiveChange(message, life);
      },
    });
    const consumer = await this.#session.request(() =>
      manager.consumers.add(stream, {
        deliver_subject: inbox,
        filter_subject: watchedSubjects(life),
        deliver_policy: DeliverPolicy.StartSequence,
        opt_start_seq: this.#lastRevision + 1,
        ack_policy: AckPolicy.None,
        flow_control: true,
        idle_heartbeat: nanos(heartbeatMs),
        inactive_threshold: nanos(consumerInactiveMs),
        mem_storage: true,
        num_replicas: 1,
      }),
    );
    if (generation !== this.#generation) return;
    this.#attached = true;
    if (consumer.num_pending === 0 && consumer.delivered.consumer_seq === this.#lastDelivery)
      this.#becomeCurrent(this.#knownRevision);
    this.#listenForSilence(generation);
  }

  #failed(error: unknown): void {
    if (this.#watchers.size === 0) return;
    this.#detach();
    const generation = this.#generation;
    this.#why = messageOf(error);
    if (isGone(error) || isWentBack(error)) this.#gone += 1;
    else {
      this.#session.log.debug(
        { event: "watch-retry", bucket: this.#bucket, error: messageOf(error) },
        "A watch couldn't be resumed; retrying.",
      );
    }
    if (this.#gone >= goneSightings) {
      this.#gone = 0;
      if (isWentBack(error)) this.#stream.wentBack();
      else {
        void this.#stream.remake().then(
          () => this.#retry(generation),
          (failure: unknown) => {
            if (generation === this.#generation) this.#failed(failure);
          },
        );
      }
      return;
    }
    this.#retry(generation);
  }

  #retry(generation: number): void {
    if (generation !== this.#generation) return;
    this.#failures += 1;
    const delayMs = Math.min(retryMsMin * 2 ** Math.min(this.#failures - 1, 8), retryMsMax);
    this.#timer = this.#session.runtime.after(delayMs, () => this.#restart());
  }

  #listenForSilence(generation: number): void {
    const { runtime } = this.#session;
    const leftMs = this.#heardAtMs + silenceMsMax - runtime.monotonicMs();
    this.#timer = runtime.after(Math.max(leftMs, 0) + 1, () => {
      if (generation !== this.#generation) return;
      if (runtime.monotonicMs() - this.#heardAtMs > silenceMsMax) this.#restart();
      else this.#listenForSilence(generation);
    });
  }

  /** What the server itself has to say. */
  #receiveControl(message: Msg): void {
    if (message.headers?.code !== 100) {
      this.#restart();
      return;
    }
    if (message.reply !== undefined && message.reply !== "") {
      // Flow control: the server sends on once it sees this answer.
      message.respond();
      return;
    }
    const stalled = message.headers?.get("Nats-Consumer-Stalled") ?? "";
    if (stalled !== "") {
      this.#session.connection.publish(stalled);
      return;
    }
    // A heartbeat says how many messages were sent; it comes only when none is left to send.
    if (Number(message.headers?.get("Nats-Last-Consumer")) !== this.#lastDelivery) this.#restart();
    else if (this.#attached) this.#becomeCurrent(this.#knownRevision);
  }

  #receiveChange(message: Msg, life: StreamLife): void {
    const { revision, delivery, pending } = parseReply(message.reply ?? "");
    if (delivery !== this.#lastDelivery + 1) {
      this.#restart();
      return;
    }
    this.#lastDelivery = delivery;
    if (revision > this.#lastRevision) {
      this.#lastRevision = revision;
      // Markers have no data, and reading headers takes its time.
      const isRemoval = message.data.length === 0 && isMarker(message.headers);
      const value = isRemoval ? undefined : message.data.slice();
      const change = { key: keyOf(life, message.subject), value, revision };
      if (value === undefined) this.#present.delete(change.key);
      else this.#present.set(change.key, change);
      this.#tell(({ handlers }) => handlers.change(change));
    }
    this.#becomeCurrent(pending === 0 ? Math.max(revision, this.#knownRevision) : revision);
  }

  /** Nothing up to that revision is still to come. */
  #becomeCurrent(revision: number): void {
    this.#coveredRevision = Math.max(this.#coveredRevision, revision);
    this.#tell((watcher) => {
      if (watcher.isCurrent || watcher.currentFrom > revision) return;
      watcher.isCurrent = true;
      watcher.handlers.current?.();
    });
  }

  #tell(what: (watcher: Watcher) => void): void {
    for (const watcher of [...this.#watchers]) if (watcher.isTold) this.#tellOne(watcher, what);
  }

  /** A handler that throws is a defect of its owner: it surfaces as uncaught, and not inside the NATS client's parser. */
  #tellOne(watcher: Watcher, what: (watcher: Watcher) => void): void {
    if (!this.#watchers.has(watcher)) return;
    try {
      what(watcher);
    } catch (error) {
      this.#session.runtime.soon(() => {
        throw error;
      });
    }
  }
}

function wentBackError(bucket: string): RingcacheError {
  const message = `The bucket ${bucket} has lost its latest revisions.`;
  return new RingcacheError("COORDINATION_UNAVAILABLE", message);
}

function isWentBack(error: unknown): boolean {
  return (
    error instanceof RingcacheError && error.code === "COORDINATION_UNAVAILABLE" && error.cause === undefined
  );
}
