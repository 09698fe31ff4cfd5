/** The commands that subscribe and publish. */

import { patternSizeBytesMax } from "../../../input/glob.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { onceJoined } from "../../execution/once-joined.ts";
import { hubOf, type Receivers } from "../../pubsub/hub.ts";
import { mayCarryEvents } from "../../pubsub/notifications.ts";
import { writePush } from "../../pubsub/push.ts";
import { channelBytesMax, type Kind, kinds, longChannel } from "../../pubsub/topics.ts";
import { publishOnCommit } from "../../pubsub/transaction-messages.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { longPattern } from "../../resp/numbers.ts";

/** A fraction of a millisecond's work. */
const namesPerChunk = 256;
/** How much of its connection's time slice a PUBLISH may spend on delivery. */
const deliveryMs = 0.5;

/** Changes the subscriptions in chunks. `change` calls back with the count for each confirmation. */
function changeEach(
  call: Call,
  word: string,
  names: readonly (Buffer | string)[],
  change: (chunk: readonly string[], confirm: (counts: readonly number[]) => void) => void,
): void {
  const from = (first: number): void => {
    const chunk = names.slice(first, first + namesPerChunk).map((name) => name.toString("latin1"));
    change(chunk, (counts) => {
      for (const [i, name] of chunk.entries())
        writePush(call.out, word, Buffer.from(name, "latin1"), counts[i]!);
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
    changeEach(call, word, names, (chunk, confirm) => {
      const add = (): void => {
        // A subscription made after the connection has closed would never be cleaned up.
        const counts = chunk.map((name) =>
          session.isClosed ? 0 : hub.subscriptions.add(session, name, kind),
        );
        // Messages that arrive meanwhile are queued behind the confirmations.
        hub.whenAnnounced(() => confirm(counts));
      };
      if (chunk.some((name) => mayCarryEvents(kind, name))) hub.notifications.whenListening(add);
      else add();
    });
  });
}

/** Without arguments, unsubscribes from all topics of this kind. */
function unsubscribe(word: string, kind: Kind): Handler {
  return (call) => {
    const { session } = call;
    call.muted = false;
    const hub = hubOf(call.context);
    const { subscriptions } = hub;
    const given = call.args.slice(1);
    const names = given.length > 0 ? given : [...subscriptions.of(session)[kind]];
    if (names.length === 0) {
      writePush(call.out, word, null, subscriptions.countOf(session, kind));
      call.end();
      return;
    }
    call.followsPushes = true;
    changeEach(call, word, names, (chunk, confirm) => {
      const topics = chunk.map((name) => [kind, name] as const);
      hub.withdraw(session, topics, () =>
        confirm(chunk.map((name) => subscriptions.remove(session, name, kind))),
      );
    });
  };
}

/** For a command that runs alone and ends all subscriptions: the messages on their way to the client precede its reply. */
export function afterMessages(handler: Handler): Handler {
  return (call) => {
    const { context, session } = call;
    if (session.subscriptions === 0) return handler(call);
    const hub = hubOf(context);
    const own = hub.subscriptions.of(session);
    const topics = kinds.flatMap((kind) => [...own[kind]].map((name) => [kind, name] as const));
    call.followsPushes = true;
    hub.withdraw(session, topics, () => {
      own.forget();
      handler(call);
    });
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
    else if (attempt === undefined) {
      hub.publish(publication, reply);
      // If each message of a pipeline waited for the scheduler, each reply would take a socket write.
      if (!call.ended) hub.finishDeliveries(call.context.runtime.monotonicMs() + deliveryMs);
    } else hub.whenConnected(() => reply(publishOnCommit(hub, attempt, publication)));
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
    repliesPerArgument: true,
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
    repliesPerArgument: true,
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
    repliesPerArgument: true,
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
    repliesPerArgument: true,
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
    repliesPerArgument: true,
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
    repliesPerArgument: true,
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
