/**
 * Keyspace notifications: subscribers to `__keyspace@DB__:KEY` or `__keyevent@DB__:EVENT` on any node receive
 * the events of keys anywhere in the cluster. Each node watches all owners and notifies its own clients.
 */

import { messageOf } from "../../../base/errors.ts";
import { ChangeKind } from "../../../cache/watches/change.ts";
import type { Watcher } from "../../../cache/watches/watcher.ts";
import { clientKey, databaseCount, databaseOf } from "../../../storage/databases.ts";
import type { RedisContext, Session } from "../../execution/session.ts";
import type { Publication } from "./topics.ts";

/** The supported letters of `notify-keyspace-events`, with the events that each selects. */
const classes: Readonly<Record<string, RegExp>> = {
  g: /^(del|expire|persist|rename_from|rename_to|move_from|move_to|copy_to|restore)$/,
  $: /^(set|setrange|append|incrby|incrbyfloat|setbit|pfadd)$/,
  l: /^([lr](push|pop)|lset|linsert|lrem|ltrim)$/,
  h: /^h/,
  s: /^s(add|rem|pop|unionstore|interstore|diffstore)$/,
  z: /^z/,
  x: /^expired$/,
  e: /^evicted$/,
};
/** The expansion of `A`: all of the classes above, plus those of unsupported types. */
const all = "g$lshzxetd";

/** The canonical form that CONFIG GET reports. */
export function normalized(letters: string): string {
  const given = new Set(letters.replace("A", all));
  const isAll = [...all].every((letter) => given.has(letter));
  const kinds = isAll ? "A" : [...all].filter((letter) => given.has(letter)).join("");
  return `${kinds}${given.has("K") ? "K" : ""}${given.has("E") ? "E" : ""}`;
}

/**
 * Reading changes pauses while more messages than this await delivery. The owners then buffer events up to
 * their limit.
 */
const waitingMax = 1_024;

/** This node's subscribers. */
interface Hub {
  /** Keyed by name, as latin1. */
  readonly channels: ReadonlyMap<string, unknown>;
  readonly patterns: ReadonlyMap<string, unknown>;
  /** The number of messages not yet delivered to all subscribers. */
  readonly waiting: number;
  deliver(publication: Publication): void;
}

export class Notifications {
  readonly #context: RedisContext;
  readonly #hub: Hub;
  /** Normalized; empty if notifications are off. */
  #letters = "";
  #wanted: readonly RegExp[] = [];
  /** Until a client subscribes, the node needn't watch. */
  #hasHadSubscribers = false;
  #watcher: Watcher | undefined;
  #begun: Promise<void> | undefined;

  constructor(context: RedisContext, hub: Hub) {
    this.#context = context;
    this.#hub = hub;
  }

  /** For a new subscription: calls `then` once every later event will be delivered. */
  whenListening(then: () => void): void {
    if (!this.#hasHadSubscribers)
      this.#context.service.runtimeConfig?.onChange(async () => await this.#update());
    this.#hasHadSubscribers = true;
    const begun = this.#update();
    if (begun === undefined) then();
    else void begun.then(then);
  }

  /** Starts or stops watching, as the current setting requires. Undefined if notifications are off. */
  #update(): Promise<void> | undefined {
    const { notify, ring } = this.#context;
    this.#letters = normalized(notify);
    this.#wanted = [...this.#letters.replace("A", all)].flatMap((letter) => classes[letter] ?? []);
    if (this.#wanted.length > 0 && /[KE]/.test(this.#letters) && ring !== undefined)
      this.#begun ??= this.#begin();
    else {
      this.#watcher?.close();
      this.#watcher = undefined;
      this.#begun = undefined;
    }
    return this.#begun;
  }

  #begin(): Promise<void> {
    return new Promise((begun) => {
      this.#listen(begun)
        .catch((error: unknown) => {
          this.#begun = undefined;
          this.#context.log.warn(
            { event: "notifications-ended", error: messageOf(error) },
            "keyspace notifications stopped until the next subscription",
          );
        })
        .finally(begun);
    });
  }

  async #listen(begun: () => void): Promise<void> {
    const watcher = this.#context.service.watchKeys({ prefix: "", events: true });
    this.#watcher = watcher;
    for (let change = await watcher.next(); change !== undefined; change = await watcher.next()) {
      // Gaps are not reported to clients: Redis doesn't report missed events either.
      if (change.kind === ChangeKind.gap) begun();
      else if (change.event !== undefined) this.#notify(change.name, change.event);
      while (this.#hub.waiting > waitingMax) {
        await new Promise<void>((resolve) => this.#context.runtime.soon(resolve));
      }
    }
  }

  #notify(key: string, event: string): void {
    if (!this.#wanted.some((events) => events.test(event))) return;
    const stored = Buffer.from(key, "latin1");
    const name = clientKey(stored);
    const { keyspace, keyevent } = channelPrefixes[databaseOf(stored)]!;
    const what = Buffer.from(event);
    if (this.#letters.includes("K")) this.#deliver(Buffer.concat([keyspace, name]), what);
    if (this.#letters.includes("E")) this.#deliver(Buffer.concat([keyevent, what]), name);
  }

  #deliver(channel: Buffer, message: Buffer): void {
    const { channels, patterns } = this.#hub;
    if (patterns.size === 0 && !channels.has(channel.toString("latin1"))) return;
    this.#hub.deliver({ channel, message, isShard: false });
  }
}

const channelPrefixes = Array.from({ length: databaseCount }, (_, database) => ({
  keyspace: Buffer.from(`__keyspace@${database}__:`),
  keyevent: Buffer.from(`__keyevent@${database}__:`),
}));
const channelPrefixBytesMax = channelPrefixes.at(-1)!.keyspace.length;

/**
 * The subscribers that may receive the message. A keyspace notification reaches only users with access to its
 * key.
 */
export function permittedSubscribers(
  subscribers: Iterable<Session>,
  channel: Buffer,
  message: Buffer,
): Iterable<Session> {
  const prefix = /^__key(space|event)@\d+__:/.exec(channel.toString("latin1", 0, channelPrefixBytesMax));
  if (prefix === null) return subscribers;
  const key = prefix[1] === "space" ? channel.subarray(prefix[0].length) : message;
  return [...subscribers].filter(({ user }) => user?.mayUse(key) === true);
}
