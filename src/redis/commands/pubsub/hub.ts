/**
 * Tracks the subscribers of one Redis server, and delivers messages to them and to the other nodes. As in
 * Redis, messages are not stored.
 */

import { keptAlive, settledWithin } from "../../../base/runtime.ts";
import type { RedisContext, Session } from "../../execution/session.ts";
import { Announcements } from "./announcements.ts";
import { Backplane } from "./backplane.ts";
import { type Action, DeliveryQueue, queuedBytesMax, queuedSizeBytes } from "./delivery-queue.ts";
import { Notifications, permittedSubscribers } from "./notifications.ts";
import { stallMs } from "./outbox.ts";
import { PatternMatcher } from "./pattern-matcher.ts";
import { pusherOf } from "./push.ts";
import { answer, type Counts, countMethod, namesBytesMax, type Question } from "./subscribers.ts";
import {
  channelBytesMax,
  decodePublication,
  encodePublication,
  type Kind,
  kinds,
  longChannel,
  type Publication,
  topicKey,
} from "./topics.ts";

const namesPerChunk = 256;
/** Approximate memory overhead of a subscription, excluding its name. */
const subscriptionBytes = 320;

/** The subscriptions of one connection. */
interface Subscriptions extends Readonly<Record<Kind, Set<string>>> {
  /** Ends all of these subscriptions. */
  readonly forget: () => void;
}

/** How many deliveries a message causes. */
export interface Receivers {
  readonly local: number;
  readonly remote: number;
}

class Hub {
  readonly channels = new Map<string, Set<Session>>();
  readonly patterns = new Map<string, Set<Session>>();
  readonly shards = new Map<string, Set<Session>>();
  readonly notifications: Notifications;
  readonly #subscriptions = new WeakMap<Session, Subscriptions>();
  readonly #context: RedisContext;
  readonly #announcements = new Announcements();
  readonly #matcher = new PatternMatcher();
  readonly #deliveries: DeliveryQueue;
  #backplane: Backplane | undefined;
  /** The total size of the {@link publishDetached} messages that wait for the backplane. */
  #detachedBytes = 0;

  constructor(context: RedisContext) {
    this.#context = context;
    this.#deliveries = new DeliveryQueue(context, this.#matcher);
    this.notifications = new Notifications(context, this);
  }

  /** The number of messages not yet delivered to all subscribers. */
  get waiting(): number {
    return this.#deliveries.length;
  }

  /** Opened on first use, so that a server without pub/sub costs nothing. Undefined without a ring. */
  get backplane(): Backplane | undefined {
    const context = this.#context;
    const { ring } = context;
    if (ring === undefined || this.#backplane !== undefined) return this.#backplane;
    const answerPeer = (question: Question): Promise<Counts> =>
      answer(this, question, context.scheduler, namesBytesMax);
    ring.handle(countMethod, answerPeer);
    this.#backplane = new Backplane({
      context,
      ring,
      announcements: this.#announcements,
      matcher: this.#matcher,
      received: (publication) => this.deliver(publication),
      answer: answerPeer,
    });
    return this.#backplane;
  }

  subscriptionsOf(session: Session): Subscriptions {
    let known = this.#subscriptions.get(session);
    if (known === undefined) {
      const none = { channels: new Set<string>(), patterns: new Set<string>(), shards: new Set<string>() };
      known = { ...none, forget: () => this.#forget(session) };
      this.#subscriptions.set(session, known);
    }
    return known;
  }

  /** Returns the connection's subscription count, as reported in the reply. */
  subscribe(session: Session, name: string, kind: Kind): number {
    const own = this.subscriptionsOf(session);
    // Always the same function, because a cleanup stays registered until the connection ends.
    session.cleanups.add(own.forget);
    if (!own[kind].has(name)) session.subscribedBytes += subscriptionBytes + name.length;
    own[kind].add(name);
    const subscribers = this[kind].get(name) ?? new Set();
    this[kind].set(name, subscribers);
    const before = subscribers.size;
    this.#announce(kind, name, before, subscribers.add(session).size);
    return subscriptionCount(session, own, kind);
  }

  /** Returns the same count as {@link subscribe}. */
  unsubscribe(session: Session, name: string, kind: Kind): number {
    const own = this.subscriptionsOf(session);
    if (own[kind].delete(name)) session.subscribedBytes -= subscriptionBytes + name.length;
    this.#leave(session, name, kind);
    return subscriptionCount(session, own, kind);
  }

  /** Calls `then` once the other nodes know this node's current subscriptions. */
  whenAnnounced(then: () => void): void {
    const { backplane } = this;
    if (backplane === undefined) then();
    else backplane.whenAnnounced(then);
  }

  /** Calls `then` once the other nodes' subscriptions are known here. */
  whenConnected(then: () => void): void {
    const { backplane } = this;
    if (backplane === undefined) then();
    else backplane.whenConnected(then);
  }

  /** Sends the message to this node's subscribers, after earlier ones. */
  deliver(publication: Publication): void {
    this.#deliveries.add(publication, this.#sends(publication));
  }

  /** The error for a message that can't be published. */
  refusalOf(publication: Publication): string | undefined {
    const tooLarge = this.backplane?.channel?.refusalOf(publication);
    return tooLarge ?? (publication.channel.length > channelBytesMax ? longChannel : undefined);
  }

  /**
   * Sends a message to the subscribers of all nodes. The caller must have checked it with {@link refusalOf}.
   * Calls `then` once the publisher may continue; the buffers must not change until then.
   */
  publish(publication: Publication, then: (receivers: Receivers) => void): void {
    this.whenConnected(() => {
      const { backplane } = this;
      const channel = backplane?.channel;
      channel?.send(publication);
      const links = channel === undefined ? backplane : undefined;
      this.#deliveries.add(publication, this.#publishSteps(publication, links, then));
    });
  }

  /** For a caller that can't wait. The message is dropped if it would be refused, or if too many are waiting already. */
  publishDetached(publication: Publication): void {
    if (this.refusalOf(publication) !== undefined || this.#detachedBytes > queuedBytesMax) return;
    const sizeBytes = queuedSizeBytes(publication);
    const copy = decodePublication(encodePublication(publication))!;
    this.#detachedBytes += sizeBytes;
    this.whenConnected(() => {
      this.#detachedBytes -= sizeBytes;
      this.publish(copy, () => {});
    });
  }

  /** Counts without publishing, in one tick. */
  receiversOf(publication: Publication): Receivers {
    let local = 0;
    for (const send of this.#sends(publication)) if (send !== undefined) local++;
    const audience = this.backplane?.audienceOf(publication);
    let step = audience?.next();
    while (step !== undefined && step.done !== true) step = audience?.next();
    return { local, remote: step?.value.receivers ?? 0 };
  }

  /** Resolves once the other nodes have what was published here, or if that takes too long. */
  async flush(): Promise<void> {
    const backplane = this.#backplane;
    if (backplane === undefined) return;
    const flushed = new Promise<void>((resolve) =>
      backplane.whenConnected(() => {
        this.#deliveries.finish();
        backplane.whenFlushed(resolve);
      }),
    );
    const { runtime } = this.#context;
    await keptAlive(runtime, settledWithin(runtime, flushed, 2 * stallMs));
  }

  *#publishSteps(
    publication: Publication,
    links: Backplane | undefined,
    then: (receivers: Receivers) => void,
  ): Generator<Action, Action> {
    let local = 0;
    for (const send of this.#sends(publication)) {
      if (send !== undefined) local++;
      yield send;
    }
    if (links === undefined) return () => then({ local, remote: 0 });
    const audience = yield* links.audienceOf(publication);
    return () => links.send(publication, audience, () => then({ local, remote: audience.receivers }));
  }

  /** Yields a function that sends to the next subscriber, or undefined for a pattern that doesn't match. */
  *#sends({ channel, message, isShard }: Publication): Generator<Action, undefined> {
    const { buffers } = this.#context;
    const exact = (isShard ? this.shards : this.channels).get(channel.toString("latin1"));
    const toOne = pusherOf(buffers, isShard ? "smessage" : "message", channel, message);
    for (const session of permittedSubscribers(exact ?? [], channel, message)) yield () => toOne(session);
    if (isShard) return;
    for (const [pattern, subscribers] of this.patterns) {
      if (!this.#matcher.matches(pattern, channel)) yield undefined;
      else {
        const toEach = pusherOf(buffers, "pmessage", Buffer.from(pattern, "latin1"), channel, message);
        for (const session of permittedSubscribers(subscribers, channel, message))
          yield () => toEach(session);
      }
    }
  }

  #announce(kind: Kind, name: string, before: number, after: number): void {
    if (before === after) return;
    const key = topicKey(kind, name);
    this.#announcements.update(key, before, after);
    this.#backplane?.announce(key);
  }

  #leave(session: Session, name: string, kind: Kind): void {
    const subscribers = this[kind].get(name);
    if (subscribers?.delete(session) !== true) return;
    this.#announce(kind, name, subscribers.size + 1, subscribers.size);
    if (subscribers.size === 0) this[kind].delete(name);
  }

  #forget(session: Session): void {
    const own = this.subscriptionsOf(session);
    this.#subscriptions.delete(session);
    session.subscribedBytes = 0;
    const names = kinds.flatMap((kind) => [...own[kind]].map((key) => [kind, key] as const));
    const leave = (count: number): void => {
      for (const [kind, key] of names.splice(-count)) this.#leave(session, key, kind);
    };
    if (!session.isClosed) {
      // The client may subscribe again at once.
      leave(names.length);
      return;
    }
    const chunk = (): void => {
      leave(namesPerChunk);
      if (names.length > 0) this.#context.scheduler.run(session, chunk, (thrown) => session.fail(thrown));
    };
    chunk();
  }
}

/** Redis counts channels and patterns together, and sharded channels separately. */
export function subscriptionCount(
  session: Session,
  { channels, patterns, shards }: Subscriptions,
  kind: Kind,
): number {
  const plain = channels.size + patterns.size;
  session.subscriptions = plain + shards.size;
  return kind === "shards" ? shards.size : plain;
}

const hubs = new WeakMap<RedisContext, Hub>();

export function hubOf(context: RedisContext): Hub {
  let hub = hubs.get(context);
  if (hub === undefined) {
    hub = new Hub(context);
    hubs.set(context, hub);
  }
  return hub;
}
