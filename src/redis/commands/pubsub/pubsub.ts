/** The commands that subscribe and publish. */

import { patternSizeBytesMax } from "../../../input/glob.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { onceJoined } from "../../execution/once-joined.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { longPattern } from "../../resp/numbers.ts";
import { hubOf, type Receivers, subscriptionCount } from "./hub.ts";
import { writePush } from "./push.ts";
import { channelBytesMax, type Kind, longChannel } from "./topics.ts";

/** A fraction of a millisecond's work. */
const namesPerChunk = 256;

/**
 * Changes the subscriptions in chunks, and confirms each chunk once the other nodes know of it. Messages that arrive meanwhile
 * are queued behind the confirmations.
 */
function changeEach(
  call: Call,
  word: string,
  names: readonly (Buffer | string)[],
  change: (name: string) => number,
): void {
  const from = (first: number): void => {
    // A subscription made after the connection has closed would never be cleaned up.
    if (call.session.isClosed && call.attempt === undefined) return;
    const chunk = names.slice(first, first + namesPerChunk);
    const counts = chunk.map((name) => change(typeof name === "string" ? name : name.toString("latin1")));
    hubOf(call.context).whenAnnounced(() => {
      for (const [i, name] of chunk.entries())
        writePush(call.out, word, typeof name === "string" ? Buffer.from(name, "latin1") : name, counts[i]!);
      const next = first + chunk.length;
      if (next === names.length) call.end();
      else call.whenRoom(() => call.work(() => from(next)));
    });
  };
  from(0);
}

function subscribe(word: string, kind: Kind): Handler {
  return onceJoined((call) => {
    const { session } = call;
    const hub = hubOf(call.context);
    const isPattern = kind === "patterns";
    const names = call.args.slice(1);
    if (names.some(({ length }) => length > (isPattern ? patternSizeBytesMax : channelBytesMax))) {
      call.error(isPattern ? longPattern : longChannel);
      return;
    }
    // CLIENT REPLY OFF doesn't suppress confirmations, which are push messages rather than replies.
    call.muted = false;
    const change = (): void => changeEach(call, word, names, (name) => hub.subscribe(session, name, kind));
    hub.notifications.whenListening(change);
  });
}

/** Without arguments, unsubscribes from all topics of this kind. */
function unsubscribe(word: string, kind: Kind): Handler {
  return (call) => {
    const { session } = call;
    call.muted = false;
    const hub = hubOf(call.context);
    const own = hub.subscriptionsOf(session);
    const given = call.args.slice(1);
    const names = given.length > 0 ? given : [...own[kind]];
    if (names.length > 0) changeEach(call, word, names, (name) => hub.unsubscribe(session, name, kind));
    else {
      writePush(call.out, word, null, subscriptionCount(session, own, kind));
      call.end();
    }
  };
}

function publish(isShard: boolean): Handler {
  return onceJoined((call) => {
    const [, channel, message] = call.args as [Buffer, Buffer, Buffer];
    const publication = { channel, message, isShard };
    const { attempt, session } = call;
    const hub = hubOf(call.context);
    // Redis Cluster counts only the connected node's receivers.
    const reply = ({ local, remote }: Receivers): void =>
      call.integer(session.isOnClusterPort ? local : local + remote);
    const refusal = hub.refusalOf(publication);
    if (refusal !== undefined) call.error(refusal);
    else if (attempt === undefined) hub.publish(publication, reply);
    else {
      // A script needs the count before it commits, but a message can't be rolled back.
      attempt.defer((part) => hub.publish(publication, () => part.end()));
      hub.whenConnected(() => reply(hub.receiversOf(publication)));
    }
  });
}

export const pubsubCommands = defineCommands("pubsub", {
  subscribe: {
    summary: "Subscribes to the named channels",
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
    summary: "Subscribes to all channels that match a glob pattern",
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
    runsAfterEarlier: true,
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
    runsAfterEarlier: true,
    handle: publish(true),
  },
});
