/**
 * Keyspace notifications: subscribers to `__keyspace@DB__:KEY` or `__keyevent@DB__:EVENT` on any node receive
 * the events of keys anywhere in the cluster. Each node watches all owners and notifies its own clients.
 */

import { messageOf } from "../../base/errors.ts";
import { type Change, ChangeKind } from "../../node/watches/change.ts";
import type { Watcher } from "../../node/watches/watcher.ts";
import { clientKey, databaseCount, databaseOf } from "../../storage/databases.ts";
import type { RedisContext, Session } from "../execution/session.ts";
import { stallMs } from "./outbox.ts";
import type { Subscriptions } from "./subscriptions.ts";
import type { Kind, Publication } from "./topics.ts";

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
 * The time per tick for delivering events. It exceeds the scheduler's share, because writers don't wait for subscribers and
 * would otherwise outrun them.
 */
const tickMs = 10;

/** This node's subscribers. */
interface Hub {
  readonly subscriptions: Subscriptions;
  deliver(publication: Publication): void;
  finishDeliveries(deadlineMs: number): boolean;
  disconnect(isAffected: (kind: Kind, name: string) => boolean): void;
}

/** Whether a subscription may receive keyspace notifications. A pattern is judged by what precedes its first wildcard. */
export function mayCarryEvents(kind: Kind, name: string): boolean {
  const wildcardAt = kind === "patterns" ? name.search(/[*?[\\]/) : -1;
  const fits = (prefix: string): boolean =>
    name.startsWith(prefix) || (wildcardAt >= 0 && prefix.startsWith(name.slice(0, wildcardAt)));
  return kind !== "shards" && (fits("__keyspace@") || fits("__keyevent@"));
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

  /** For a new subscription: calls `then` once every later event will be delivered, and earlier ones have been. */
  whenListening(then: () => void): void {
    if (!this.#hasHadSubscribers)
      this.#context.service.runtimeConfig?.onChange(async () => await this.#update());
    this.#hasHadSubscribers = true;
    const begun = this.#update();
    if (begun === undefined) then();
    else void begun.then(() => this.whenCurrent(then));
  }

  /** Calls `then` once the events of all acknowledged writes have been delivered, or if that takes too long. */
  whenCurrent(then: () => void): void {
    if (this.#watcher === undefined) then();
    else void this.#watcher.catchUp(stallMs).then(then);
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
          this.#hub.disconnect(mayCarryEvents);
        })
        .finally(begun);
    });
  }

  async #listen(begun: () => void): Promise<void> {
    const { runtime, service } = this.#context;
    const watcher = service.watchKeys({ prefix: "", events: true, isLossless: true });
    this.#watcher = watcher;
    let hasBegun = false;
    const handle = ({ kind, name, event }: Change): void => {
      if (kind !== ChangeKind.gap) this.#notify(name, event!);
      else if (hasBegun) this.#hub.disconnect(mayCarryEvents);
      else {
        hasBegun = true;
        begun();
      }
    };
    for (let change = await watcher.next(); change !== undefined; change = await watcher.next()) {
      let deadlineMs = runtime.monotonicMs() + tickMs;
      for (; change !== undefined; change = watcher.take()) {
        handle(change);
        while (!this.#hub.finishDeliveries(deadlineMs)) {
          await new Promise<void>((resolve) => runtime.soon(resolve));
          deadlineMs = runtime.monotonicMs() + tickMs;
        }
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
    const { channels, patterns } = this.#hub.subscriptions;
    if (patterns.size === 0 && !channels.has(channel.toString("latin1"))) return;
    this.#hub.deliver({ channel, message, isShard: false });
  }
}

const channelPrefixes = Array.from({ length: databaseCount }, (_, database) => ({
  keyspace: Buffer.from(`__keyspace@${database}__:`),
  keyevent: Buffer.from(`__keyevent@${database}__:`),
}));
const channelPrefixBytesMax = channelPrefixes.at(-1)!.keyspace.length;

/** The subscribers that may receive the message. A keyspace notification reaches only users with access to its key. */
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
