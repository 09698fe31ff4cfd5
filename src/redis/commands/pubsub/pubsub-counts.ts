/**
 * PUBSUB, which reports subscriptions. On the plain port it covers the whole cluster by querying the other
 * nodes. On the cluster port it covers only this node.
 */

import { patternSizeBytesMax } from "../../../input/glob.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { RedisContext } from "../../execution/session.ts";
import { writeEach } from "../../execution/write-each.ts";
import { hubOf } from "../../pubsub/hub.ts";
import { answer, type Channels, type Counts, type Question } from "../../pubsub/subscribers.ts";
import { channelBytesMax, longChannel } from "../../pubsub/topics.ts";
import { longPattern } from "../../resp/numbers.ts";

/** Limits on the channel names in one query to a node. */
const namesPerQueryMax = 1_024;
const queryBytesMax = 256 * 1024;

/** Resolves with undefined if the node doesn't answer in time. */
type AskNode = (question: Question) => Promise<Counts | undefined>;

/** Queries this node and, for a plain client, all others. */
class Inquiry {
  readonly #call: Call;
  /** The other nodes, except those that failed to answer an earlier query. */
  #nodes: readonly AskNode[] | undefined;

  constructor(call: Call) {
    this.#call = call;
  }

  /** Calls `then` with this node's answer and those of the others. */
  ask(question: Question, then: (answers: readonly Counts[]) => void): void {
    const { session } = this.#call;
    this.#ask(question)
      .then(then)
      .catch((thrown: unknown) => session.fail(thrown));
  }

  async #ask(question: Question): Promise<readonly Counts[]> {
    const { context, session } = this.#call;
    const nodes = this.#nodes ?? (session.isOnClusterPort ? [] : await otherNodes(context));
    const own = answer(hubOf(context).subscriptions, question, context.scheduler);
    const answers = await Promise.all(nodes.map((ask) => ask(question)));
    this.#nodes = nodes.filter((_, i) => answers[i] !== undefined);
    return [await own, ...answers.filter((counts) => counts !== undefined)];
  }
}

async function otherNodes(context: RedisContext): Promise<AskNode[]> {
  const { backplane } = hubOf(context);
  if (backplane === undefined) return [];
  await new Promise<void>((resolve) => backplane.whenConnected(resolve));
  return backplane.peers.map((peer) => (question) => backplane.ask(peer, question));
}

function channels(of: Channels): (call: Call) => void {
  return (call) => {
    const like = call.args[2]?.toString("latin1") ?? "";
    if (like.length > patternSizeBytesMax) {
      call.error(longPattern);
      return;
    }
    new Inquiry(call).ask({ about: "channels", of, like }, (answers) => {
      const names = unique(answers);
      call.out.array(names.length);
      writeEach(call, names, (name) => call.out.bulk(Buffer.from(name, "latin1")));
    });
  };
}

function unique(answers: readonly Counts[]): string[] {
  return [...new Set(answers.flat() as string[])];
}

function subscribers(of: Channels): (call: Call) => void {
  return (call) => {
    const { args } = call;
    if (args.some(({ length }) => length > channelBytesMax)) {
      call.error(longChannel);
      return;
    }
    const inquiry = new Inquiry(call);
    call.out.array(2 * (args.length - 2));
    const from = (first: number): void => {
      if (call.session.isClosed) return;
      if (first === args.length) {
        call.end();
        return;
      }
      let end = first;
      for (let sizeBytes = 0; end < args.length && end - first < namesPerQueryMax; end++) {
        sizeBytes += args[end]!.length;
        if (sizeBytes > queryBytesMax) break;
      }
      const some = args.slice(first, end);
      const names = some.map((name) => name.toString("latin1"));
      inquiry.ask({ about: "subscribers", of, names }, (answers) => {
        for (const [i, name] of some.entries()) {
          call.out.bulk(name);
          call.out.integer(answers.reduce((sum, counts) => sum + Number(counts[i]), 0));
        }
        call.whenRoom(() => call.work(() => from(end)));
      });
    };
    from(2);
  };
}

export const pubsubCountCommands = defineCommands("pubsub", {
  "pubsub|channels": {
    summary: "Lists the channels that have subscribers",
    syntax: "[<pattern>]",
    since: "2.8.0",
    arity: -2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: channels("channels"),
  },
  "pubsub|shardchannels": {
    summary: "Like PUBSUB CHANNELS, for sharded channels",
    syntax: "[<pattern>]",
    since: "7.0.0",
    arity: -2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: channels("shards"),
  },
  "pubsub|numsub": {
    summary: "Counts each named channel's subscribers",
    syntax: "[<channel> ...]",
    since: "2.8.0",
    arity: -2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: subscribers("channels"),
  },
  "pubsub|shardnumsub": {
    summary: "Like PUBSUB NUMSUB, for sharded channels",
    syntax: "[<shardchannel> ...]",
    since: "7.0.0",
    arity: -2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: subscribers("shards"),
  },
  "pubsub|numpat": {
    summary: "Counts the distinct patterns that have subscribers",
    since: "2.8.0",
    arity: 2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: (call) =>
      new Inquiry(call).ask({ about: "patterns" }, (answers) => call.integer(unique(answers).length)),
  },
});
