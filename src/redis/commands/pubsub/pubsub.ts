/**
 * Publish and subscribe, over all nodes: what is published on one goes to its own subscribers at once and to those of the others by a
 * channel of what the nodes agree through. Nothing is kept; who isn't there misses it, as in Redis.
 */

import { noBytes } from "../../../cache/keyspace/limits.ts";
import { globOf, globWork, patternSizeBytesMax } from "../../../cache/operations/types/glob.ts";
import { type Channel, channelMessageBytesMax } from "../../../coordination/coordination.ts";
import type { RingView } from "../../cluster/ring-view.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { RedisContext } from "../../execution/context.ts";
import { type Session, SharedMessage } from "../../execution/session.ts";
import { writeEach } from "../../execution/write-each.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { longPattern } from "../../resp/numbers.ts";
import { type Protocol, ReplyWriter } from "../../resp/writer.ts";
import { multipartLevel, partsOf, Reassembler } from "./multipart.ts";
import { hearersOf, Notifications } from "./notifications.ts";
import { answer, type Counts, countMethod, namesBytesMax, type Question } from "./subscribers.ts";

/** Longer names would not be told apart by V8's hashes; see `nameOf` of keys. */
export const channelBytesMax = 16_000;
export const longChannel: string = `ERR the channel name is longer than ${channelBytesMax} bytes`;

/** A message of at least this size is there once, however many clients wait for it. */
const sharedSizeBytesMin = 4 * 1024;
/** For how long a first SUBSCRIBE waits for NATS. */
const readyWithinMs = 1_000;

/** Further patterns, and longer ones, are compiled for each message: some kilobytes for each of its stars are too much to keep. */
const compiledMax = 1_000;
const compiledBytesMax = 64;
/** Subscribers, or patterns, that one piece of work is about. */
const subscribersAtOnce = 64;
/** How much it may take to hold a channel against patterns in one piece, by {@link globWork}: less than a millisecond. */
const matchingMax = 256 * 1024;
/** What it takes to compile a pattern, for each of its bytes. */
const compilingWork = 256;
/** Of messages that wait to be delivered. */
const queuedBytesMax = 32 * 1024 * 1024;
const deliveryBytes = 300;
const namesAtOnce = 256;
/** What a subscription takes beside its name: about so much. */
const subscriptionBytes = 320;

/** What can be subscribed to. `shards`: channels of Redis Cluster that belong to a slot, as keys do. */
const kinds = ["channels", "patterns", "shards"] as const;
type Kind = (typeof kinds)[number];

/** In the length of a channel's name, as other nodes are told of it: the channel belongs to a slot. */
const shardBit = 0x8000_0000;

/** Of one connection, by the bytes of the name as latin-1. */
interface Subscriptions extends Readonly<Record<Kind, Set<string>>> {
  /** Ends them all. */
  readonly forget: () => void;
}

interface Topic {
  /** Of a pattern. */
  readonly name: Buffer;
  /** Of a pattern: compiled, unless there are very many. */
  readonly matches: ((channel: Buffer) => boolean) | undefined;
  readonly subscribers: Set<Session>;
}

interface Delivery {
  /** Sends the message to the next subscriber; undefined: a pattern didn't match. */
  readonly sends: Iterator<(() => void) | undefined, void>;
  readonly sizeBytes: number;
  /** By which a client of this node has published it. */
  readonly call: Call | undefined;
  count: number;
}

/** The subscribers of one door, and its channel to the other nodes. */
class Hub {
  readonly channels = new Map<string, Topic>();
  readonly patterns = new Map<string, Topic>();
  readonly shards = new Map<string, Topic>();
  readonly notifications: Notifications;
  readonly #of = new WeakMap<Session, Subscriptions>();
  readonly #context: RedisContext;
  #channel: Channel | undefined;
  #isHeard = false;
  /** In the order in which they were published. */
  readonly #deliveries: Delivery[] = [];
  #queuedBytes = 0;
  /** Of the piece that is being carried out; see {@link matchingMax}. */
  #matching = 0;

  constructor(context: RedisContext) {
    this.#context = context;
    this.notifications = new Notifications(context.notify, context, this);
  }

  /** Messages that not all subscribers have yet. */
  get waiting(): number {
    return this.#deliveries.length;
  }

  subscriptionsOf(session: Session): Subscriptions {
    let known = this.#of.get(session);
    if (known === undefined) {
      const none = { channels: new Set<string>(), patterns: new Set<string>(), shards: new Set<string>() };
      known = { ...none, forget: () => this.#forget(session) };
      this.#of.set(session, known);
    }
    return known;
  }

  /** Returns how many the connection has, as its client is told. */
  subscribe(session: Session, name: Buffer, kind: Kind): number {
    const key = name.toString("latin1");
    const own = this.subscriptionsOf(session);
    // The same each time: it stays until the connection ends.
    session.cleanups.add(own.forget);
    // Listening begins with the first subscription, so that a door without any costs nothing.
    this.#open();
    if (!own[kind].has(key)) session.subscribedBytes += subscriptionBytes + key.length;
    own[kind].add(key);
    let topic = this[kind].get(key);
    if (topic === undefined) {
      const isPattern = kind === "patterns";
      const isCompiled = isPattern && name.length <= compiledBytesMax && this.patterns.size < compiledMax;
      const matches = isCompiled ? globOf(name) : undefined;
      topic = { name: isPattern ? Buffer.from(name) : noBytes, matches, subscribers: new Set() };
      this[kind].set(key, topic);
    }
    topic.subscribers.add(session);
    return count(session, own, kind);
  }

  /** As {@link subscribe}. */
  unsubscribe(session: Session, key: string, kind: Kind): number {
    const own = this.subscriptionsOf(session);
    if (own[kind].delete(key)) session.subscribedBytes -= subscriptionBytes + key.length;
    this.#leave(session, key, kind);
    return count(session, own, kind);
  }

  #leave(session: Session, key: string, kind: Kind): void {
    const topic = this[kind].get(key);
    topic?.subscribers.delete(session);
    if (topic?.subscribers.size === 0) this[kind].delete(key);
  }

  /** Calls `then` once what other nodes publish is heard here, or NATS takes too long: then it is heard when NATS is back. */
  whenHeard(then: () => void): void {
    if (this.notifications.isOn) void this.notifications.begin().then(() => this.#whenOpen(then));
    else this.#whenOpen(then);
  }

  #whenOpen(then: () => void): void {
    const channel = this.#open();
    if (this.#isHeard || channel === undefined) {
      then();
      return;
    }
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      this.#isHeard = true;
      then();
    };
    void channel.ready.then(end);
    this.#context.runtime.after(readyWithinMs, end);
  }

  /**
   * Gives the message to this node's subscribers, after those before it, and answers `call`, if a client of this node has published it, with how many
   * got it: now or in a later turn.
   */
  deliver(channel: Buffer, message: Buffer, isShard: boolean, call?: Call): void {
    const sizeBytes = deliveryBytes + channel.length + message.length;
    const sends = this.#sends(channel, message, isShard);
    this.#deliveries.push({ sends, sizeBytes, call, count: 0 });
    this.#queuedBytes += sizeBytes;
    if (this.#deliveries.length === 1) this.#work();
    // More is published than a share of the time is enough for.
    while (this.#queuedBytes > queuedBytesMax) this.#piece();
  }

  #work(): void {
    const { scheduler, log } = this.#context;
    const goOn = (): void => {
      if (this.#deliveries.length > 0) this.#work();
    };
    scheduler.run(
      this,
      () => {
        this.#piece();
        goOn();
      },
      (err) => {
        log.error(
          { event: "defect-survived", where: "redis", err },
          "internal error while delivering a message",
        );
        this.#forgetFirst();
        goOn();
      },
    );
  }

  #forgetFirst(): void {
    this.#queuedBytes -= this.#deliveries.shift()?.sizeBytes ?? 0;
  }

  /** Goes on with the first delivery. */
  #piece(): void {
    const delivery = this.#deliveries[0];
    this.#matching = 0;
    for (let i = 0; i < subscribersAtOnce && this.#matching < matchingMax && delivery !== undefined; i++) {
      const next = delivery.sends.next();
      if (next.done === true) {
        this.#forgetFirst();
        delivery.call?.integer(delivery.count);
        return;
      }
      if (next.value === undefined) continue;
      delivery.count++;
      next.value();
    }
  }

  /** How many deliveries the message would cause on this node. */
  receivers(channel: Buffer, message: Buffer, isShard: boolean): number {
    let count = 0;
    for (const send of this.#sends(channel, message, isShard)) if (send !== undefined) count++;
    return count;
  }

  *#sends(channel: Buffer, message: Buffer, isShard: boolean): Generator<(() => void) | undefined, void> {
    const topic = (isShard ? this.shards : this.channels).get(channel.toString("latin1"));
    const toOne = this.#pusher(isShard ? "smessage" : "message", channel, message);
    for (const session of hearersOf(topic?.subscribers ?? [], channel, message)) yield () => toOne(session);
    if (isShard) return;
    for (const { name, matches, subscribers } of this.patterns.values()) {
      this.#matching +=
        globWork(name, channel.length) + (matches === undefined ? compilingWork * name.length : 0);
      if (!(matches ?? globOf(name))(channel)) yield undefined;
      else {
        const toEach = this.#pusher("pmessage", name, channel, message);
        for (const session of hearersOf(subscribers, channel, message)) yield () => toEach(session);
      }
    }
  }

  /**
   * Sends one client what many may be sent: a small message as a copy with its other replies, a large one without. Who has published it
   * gets it after the reply to that, as by Redis since 7.2.
   */
  #pusher(kind: string, ...parts: readonly Buffer[]): (session: Session) => void {
    if (parts.at(-1)!.length < sharedSizeBytesMin) {
      return (session) => session.push((out) => writePush(out, kind, ...parts));
    }
    const messages = new Map<Protocol, SharedMessage>();
    return (session) => {
      const { protocol } = session;
      let message = messages.get(protocol);
      if (message === undefined) {
        const out = new ReplyWriter(this.#context.buffers, protocol, sharedSizeBytesMin);
        writePush(out, kind, ...parts);
        message = new SharedMessage(Buffer.concat(out.parts));
        out.reset();
        messages.set(protocol, message);
      }
      session.pushShared(message);
    };
  }

  /** To all nodes; then `call` is answered. Or why not. */
  publish(channel: Buffer, message: Buffer, isShard: boolean, call?: Call): string | undefined {
    const { ring, runtime } = this.#context;
    if (
      channel.length + message.length + 4 > channelMessageBytesMax &&
      (ring?.featureLevel ?? 0) < multipartLevel
    ) {
      return `ERR a message and its channel name must total at most ${channelMessageBytesMax - 4} bytes`;
    }
    if (channel.length > channelBytesMax) return longChannel;
    const head = Buffer.allocUnsafe(4);
    head.writeUInt32BE(channel.length + (isShard ? shardBit : 0), 0);
    for (const part of partsOf(Buffer.concat([head, channel, message]), runtime)) this.#open()?.send(part);
    this.deliver(channel, message, isShard, call);
    return undefined;
  }

  #open(): Channel | undefined {
    const { ring } = this.#context;
    if (ring === undefined || this.#channel !== undefined) return this.#channel;
    ring.handle<Question, Counts>(countMethod, (question) =>
      answer(this, question, this.#context.scheduler, namesBytesMax),
    );
    const parts = new Reassembler(this.#context.runtime);
    this.#channel = openChannel(ring, (bytes) => {
      const message = parts.receive(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
      if (message === undefined) return;
      const length = message.readUInt32BE(0);
      const isShard = length >= shardBit;
      const end = 4 + (isShard ? length - shardBit : length);
      if (end <= message.length) this.deliver(message.subarray(4, end), message.subarray(end), isShard);
    });
    return this.#channel;
  }

  #forget(session: Session): void {
    const own = this.subscriptionsOf(session);
    this.#of.delete(session);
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
    const piece = (): void => {
      leave(namesAtOnce);
      if (names.length > 0) this.#context.scheduler.run(session, piece, (thrown) => session.fail(thrown));
    };
    piece();
  }
}

/** Redis counts channels and patterns together, and those of slots apart. */
function count(session: Session, { channels, patterns, shards }: Subscriptions, kind: Kind): number {
  const plain = channels.size + patterns.size;
  session.subscriptions = plain + shards.size;
  return kind === "shards" ? shards.size : plain;
}

function openChannel({ coordination, config }: RingView, receive: (bytes: Uint8Array) => void): Channel {
  return coordination.openChannel!(`${config.platform}-redis`, receive);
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

function writePush(out: ReplyWriter, kind: string, ...parts: (Buffer | number | null)[]): void {
  out.push(parts.length + 1);
  out.text(kind);
  for (const part of parts) {
    if (part === null) out.null();
    else if (typeof part === "number") out.integer(part);
    else out.bulk(part);
  }
}

function subscribe(word: string, kind: Kind): (call: Call) => void {
  return (call) => {
    const { session } = call;
    const hub = hubOf(call.context);
    const isPattern = kind === "patterns";
    const names = call.args.slice(1);
    if (names.some(({ length }) => length > (isPattern ? patternSizeBytesMax : channelBytesMax))) {
      call.error(isPattern ? longPattern : longChannel);
      return;
    }
    // CLIENT REPLY OFF is about replies: confirmations are messages.
    call.muted = false;
    hub.whenHeard(() =>
      writeEach(call, names, (name) => writePush(call.out, word, name, hub.subscribe(session, name, kind))),
    );
  };
}

/** Without a name: from all. */
function unsubscribe(word: string, kind: Kind): (call: Call) => void {
  return (call) => {
    const { session } = call;
    call.muted = false;
    const { out } = call;
    const hub = hubOf(call.context);
    const own = hub.subscriptionsOf(session);
    const given = call.args.slice(1).map((name) => name.toString("latin1"));
    const names = given.length > 0 ? given : [...own[kind]];
    if (names.length === 0) writePush(out, word, null, count(session, own, kind));
    writeEach(call, names, (name) => {
      writePush(call.out, word, Buffer.from(name, "latin1"), hub.unsubscribe(session, name, kind));
    });
  };
}

function publish(isShard: boolean): (call: Call) => void {
  return (call) => {
    const [, channel, message] = call.args as [Buffer, Buffer, Buffer];
    const hub = hubOf(call.context);
    // A script needs the reply before it commits.
    if (call.attempt !== undefined && channel.length <= channelBytesMax) {
      call.afterCommit(() => hub.publish(channel, message, isShard));
      return call.integer(hub.receivers(channel, message, isShard));
    }
    const error = hub.publish(channel, message, isShard, call);
    if (error !== undefined) call.error(error);
  };
}

export const pubsubCommands = defineCommands("pubsub", {
  subscribe: {
    summary: "Starts receiving from the named channels",
    since: "2.0.0",
    arity: -2,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    channels: "all",
    runsAlone: true,
    runsSubscribed: true,
    handle: subscribe("subscribe", "channels"),
  },
  psubscribe: {
    summary: "Starts receiving from every channel that fits a glob",
    since: "2.0.0",
    arity: -2,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    channels: "patterns",
    runsAlone: true,
    runsSubscribed: true,
    handle: subscribe("psubscribe", "patterns"),
  },
  ssubscribe: {
    summary: "Like SUBSCRIBE, for sharded channels",
    since: "7.0.0",
    arity: -2,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    keys: [keysFrom(1, "not_key")],
    channels: "all",
    runsAlone: true,
    runsSubscribed: true,
    handle: subscribe("ssubscribe", "shards"),
  },
  unsubscribe: {
    summary: "Ends subscriptions made with SUBSCRIBE",
    since: "2.0.0",
    arity: -1,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    runsSubscribed: true,
    handle: unsubscribe("unsubscribe", "channels"),
  },
  punsubscribe: {
    summary: "Ends subscriptions made with PSUBSCRIBE",
    since: "2.0.0",
    arity: -1,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    runsSubscribed: true,
    handle: unsubscribe("punsubscribe", "patterns"),
  },
  sunsubscribe: {
    summary: "Ends subscriptions made with SSUBSCRIBE",
    since: "7.0.0",
    arity: -1,
    flags: "pubsub noscript loading stale",
    categories: "pubsub slow",
    keys: [keysFrom(1, "not_key")],
    runsAlone: true,
    runsSubscribed: true,
    handle: unsubscribe("sunsubscribe", "shards"),
  },
  publish: {
    summary: "Sends a message to a channel's subscribers on all nodes",
    since: "2.0.0",
    arity: 3,
    flags: "pubsub loading stale fast",
    categories: "pubsub fast",
    channels: "first",
    runsAlone: true,
    handle: publish(false),
  },
  spublish: {
    summary: "Like PUBLISH, for a sharded channel",
    since: "7.0.0",
    arity: 3,
    flags: "pubsub loading stale fast",
    categories: "pubsub fast",
    keys: [keyAt(1, "not_key")],
    channels: "first",
    runsAlone: true,
    handle: publish(true),
  },
});
