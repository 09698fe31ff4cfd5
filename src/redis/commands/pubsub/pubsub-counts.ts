/**
 * PUBSUB: who subscribes to what. A plain client is told of the whole cluster, for which the other nodes are asked; a client of Redis
 * Cluster asks each node by itself.
 */

import { patternSizeBytesMax } from "../../../cache/operations/types/glob.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { writeEach } from "../../execution/write-each.ts";
import { longPattern } from "../../resp/numbers.ts";
import { channelBytesMax, hubOf, longChannel } from "./pubsub.ts";
import {
  answer,
  answerMsMax,
  type Channels,
  type Counts,
  countMethod,
  type Question,
} from "./subscribers.ts";

/** Channels that nodes are asked about at once. */
const namesAtOnce = 1_024;
const namesAtOnceBytes = 256 * 1024;

/** Asks this node and, for a plain client, all others. */
class Inquiry {
  readonly #call: Call;
  /** The others, without those that didn't answer. */
  #nodes: readonly string[] = [];

  constructor(call: Call) {
    this.#call = call;
    const { ring } = call.context;
    if (call.session.atClusterDoor || ring === undefined) return;
    this.#nodes = ring.table.members.map(({ id }) => id).filter((id) => id !== ring.nodeId);
  }

  /** Calls `then` with this node's answer and those of the others. */
  ask(question: Question, then: (answers: readonly Counts[]) => void): void {
    const { session } = this.#call;
    this.#ask(question)
      .then(then)
      .catch((thrown: unknown) => session.fail(thrown));
  }

  async #ask(question: Question): Promise<readonly Counts[]> {
    const { context } = this.#call;
    const own = answer(hubOf(context), question, context.scheduler);
    const answers = await Promise.all(this.#nodes.map((node) => this.#askOne(node, question)));
    this.#nodes = this.#nodes.filter((_, i) => answers[i] !== undefined);
    return [await own, ...answers.filter((counts) => counts !== undefined)];
  }

  async #askOne(node: string, question: Question): Promise<Counts | undefined> {
    try {
      return await this.#call.context.ring!.call<Counts>(node, countMethod, question, answerMsMax);
    } catch {
      // Nobody has subscribed there yet, or it doesn't answer: others don't wait for it.
      return undefined;
    }
  }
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
      for (let sizeBytes = 0; end < args.length && end - first < namesAtOnce; end++) {
        sizeBytes += args[end]!.length;
        if (sizeBytes > namesAtOnceBytes) break;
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
    summary: "Names the channels that have subscribers",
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
    summary: "Counts the distinct globs subscribed to",
    since: "2.8.0",
    arity: 2,
    flags: "pubsub loading stale",
    categories: "pubsub slow",
    runsAlone: true,
    handle: (call) =>
      new Inquiry(call).ask({ about: "patterns" }, (answers) => call.integer(unique(answers).length)),
  },
});
