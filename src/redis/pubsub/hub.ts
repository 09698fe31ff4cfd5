/** Delivers messages to the subscribers of one Redis server and to the other nodes. As in Redis, messages are not stored. */

import { keptAlive, settledWithin } from "../../base/runtime.ts";
import type { RedisContext, Session } from "../execution/session.ts";
import { Announcements } from "./announcements.ts";
import { Backplane } from "./backplane.ts";
import { type Action, DeliveryQueue, queuedBytesMax, queuedSizeBytes } from "./delivery-queue.ts";
import type { Loss } from "./lost-topics.ts";
import { mayCarryEvents, Notifications, permittedSubscribers } from "./notifications.ts";
import { type PeerOutbox, stallMs } from "./outbox.ts";
import { PatternMatcher } from "./pattern-matcher.ts";
import { pusherOf } from "./push.ts";
import { answer, namesBytesMax } from "./subscribers.ts";
import { Subscriptions } from "./subscriptions.ts";
import {
  channelBytesMax,
  decodePublication,
  encodePublication,
  type Kind,
  longChannel,
  type Publication,
  parseTopicKey,
} from "./topics.ts";

/** How many deliveries a message causes. */
export interface Receivers {
  readonly local: number;
  readonly remote: number;
  /** They lead to the remote receivers. */
  readonly outboxes: readonly PeerOutbox[];
}

export class Hub {
  readonly subscriptions: Subscriptions = new Subscriptions((key, before, after) => {
    this.#announcements.update(key, before, after);
    this.#backplane?.announce(key);
  });
  readonly notifications: Notifications;
  /** See {@link holdSubscriptions}. */
  readonly #holds = new Set<Promise<void>>();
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

  /** See {@link DeliveryQueue.finish}. */
  finishDeliveries(deadlineMs: number): boolean {
    return this.#deliveries.finish(deadlineMs);
  }

  /** Opened on first use, so that a server without pub/sub costs nothing. Undefined without a ring. */
  get backplane(): Backplane | undefined {
    const context = this.#context;
    const { ring } = context;
    if (ring === undefined || this.#backplane !== undefined) return this.#backplane;
    this.#backplane = new Backplane({
      context,
      ring,
      announcements: this.#announcements,
      matcher: this.#matcher,
      received: (publication) => this.deliver(publication),
      lost: (loss) => this.#lost(loss),
      whenSent: (then) => this.#whenSent(then),
      answer: (question) => answer(this.subscriptions, question, context.scheduler, namesBytesMax),
    });
    return this.#backplane;
  }

  /**
   * Withdraws the subscriptions, and calls `then` once they have received every message for which a publisher has counted
   * them, and the keyspace events of earlier writes.
   */
  withdraw(session: Session, topics: readonly (readonly [Kind, string])[], then: () => void): void {
    for (const [kind, name] of topics) this.subscriptions.withdraw(session, name, kind);
    const drain = (): void => this.#whenSent(then);
    const catchUp = (): void =>
      topics.some(([kind, name]) => mayCarryEvents(kind, name))
        ? this.notifications.whenCurrent(drain)
        : drain();
    const { backplane } = this;
    if (backplane === undefined) catchUp();
    else backplane.whenAnnounced(() => backplane.whenOthersFlushed(catchUp));
  }

  /** For a publisher that counts now and publishes later: {@link withdraw} waits until the returned function is called. */
  holdSubscriptions(): () => void {
    const { promise: hold, resolve: release } = Promise.withResolvers<void>();
    this.#holds.add(hold);
    return () => {
      this.#holds.delete(hold);
      release();
    };
  }

  /** Disconnects the subscribers of topics that have lost messages, as Redis does with a client that is too slow. */
  disconnect(isAffected: (kind: Kind, name: string) => boolean): void {
    const sessions = this.subscriptions.sessionsOf(isAffected);
    if (sessions.size === 0) return;
    this.#context.log.warn(
      { event: "subscribers-disconnected", clients: sessions.size },
      "disconnected subscribers that may have missed messages",
    );
    for (const session of sessions) session.destroy();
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
    this.#deliveries.add(publication, this.#deliverySteps(publication));
  }

  /** The error for a message that can't be published. */
  refusalOf(publication: Publication): string | undefined {
    return publication.channel.length > channelBytesMax ? longChannel : undefined;
  }

  /**
   * Sends a message to the subscribers of all nodes. The caller must have checked it with {@link refusalOf}.
   * Calls `then` once the publisher may continue; the buffers must not change until then. The message also goes to the
   * `counted` outboxes, from an earlier {@link receiversOf}.
   */
  publish(
    publication: Publication,
    then: (receivers: Receivers) => void,
    counted: readonly PeerOutbox[] = [],
  ): void {
    this.whenConnected(() =>
      this.#deliveries.add(publication, this.#publishSteps(publication, counted, then)),
    );
  }

  /** For a caller that can't wait. The message is dropped if it would be refused, or if too many are waiting already. */
  publishDetached(publication: Publication): void {
    if (this.refusalOf(publication) !== undefined || this.#detachedBytes > queuedBytesMax) return;
    const sizeBytes = queuedSizeBytes(publication);
    const copy = decodePublication(encodePublication(publication));
    this.#detachedBytes += sizeBytes;
    this.whenConnected(() => {
      this.#detachedBytes -= sizeBytes;
      this.publish(copy, () => {});
    });
  }

  /** Counts without publishing, in one tick. */
  receiversOf(publication: Publication): Receivers {
    const local = resultOf(this.#sends(publication));
    const audience = this.backplane?.audienceOf(publication);
    const { receivers = 0, outboxes = [] } = audience === undefined ? {} : resultOf(audience);
    return { local, remote: receivers, outboxes };
  }

  /** For a publisher that holds locks. It gives up on a hung node before the requests for its keys would time out. */
  async whenReceived(outboxes: readonly PeerOutbox[]): Promise<void> {
    if (outboxes.length === 0) return;
    const { runtime, service } = this.#context;
    const received = outboxes.map((outbox) => new Promise<void>((resolve) => outbox.whenReceived(resolve)));
    await settledWithin(runtime, Promise.all(received), service.transactions!.requestDeadlineMs / 2);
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

  /** Calls `then` once every message that this node has counted or received is with its subscribers or in an outbox. */
  #whenSent(then: () => void): void {
    const drain = (): void => this.#deliveries.whenDelivered(then);
    if (this.#holds.size === 0) drain();
    else void settledWithin(this.#context.runtime, Promise.all(this.#holds), stallMs).then(drain);
  }

  #lost(loss: Loss): void {
    if (loss === null) this.disconnect(() => true);
    for (const [lostKind, lostName] of (loss ?? []).map(parseTopicKey)) {
      const channel = Buffer.from(lostName, "latin1");
      this.disconnect((kind, name) =>
        kind === "patterns"
          ? lostKind === "channels" && this.#matcher.matches(name, channel)
          : kind === lostKind && name === lostName,
      );
    }
  }

  *#deliverySteps(publication: Publication): Generator<Action, undefined> {
    yield* this.#sends(publication);
  }

  *#publishSteps(
    publication: Publication,
    counted: readonly PeerOutbox[],
    then: (receivers: Receivers) => void,
  ): Generator<Action, Action> {
    const local = yield* this.#sends(publication);
    const { backplane } = this;
    if (backplane === undefined) return () => then({ local, remote: 0, outboxes: [] });
    const audience = yield* backplane.audienceOf(publication);
    const outboxes =
      counted.length === 0 ? audience.outboxes : [...new Set([...counted, ...audience.outboxes])];
    return () =>
      backplane.send(publication, outboxes, () => then({ local, remote: audience.receivers, outboxes }));
  }

  /**
   * Yields a function that sends to the next subscriber, or undefined for a pattern that doesn't match. Returns the number
   * of receivers.
   */
  *#sends({ channel, message, isShard }: Publication): Generator<Action, number> {
    const { buffers } = this.#context;
    const { subscriptions } = this;
    let count = 0;
    const exact = subscriptions[isShard ? "shards" : "channels"].get(channel.toString("latin1"));
    if (exact !== undefined) {
      const toOne = pusherOf(buffers, isShard ? "smessage" : "message", channel, message);
      for (const session of permittedSubscribers(exact, channel, message)) {
        if (!subscriptions.hasWithdrawn(session, exact)) count++;
        yield () => toOne(session);
      }
    }
    if (isShard) return count;
    for (const [pattern, subscribers] of subscriptions.patterns) {
      if (!this.#matcher.matches(pattern, channel)) {
        yield undefined;
        continue;
      }
      const toEach = pusherOf(buffers, "pmessage", Buffer.from(pattern, "latin1"), channel, message);
      for (const session of permittedSubscribers(subscribers, channel, message)) {
        if (!subscriptions.hasWithdrawn(session, subscribers)) count++;
        yield () => toEach(session);
      }
    }
    return count;
  }
}

/** Skips what the generator yields. */
function resultOf<T>(steps: Generator<unknown, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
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
