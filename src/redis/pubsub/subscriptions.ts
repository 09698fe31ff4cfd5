/**
 * The subscriptions of one server's connections. Ending one takes two steps: once it is *withdrawn*, publishers no longer
 * count it, but it receives messages until it is removed.
 */
import type { Session } from "../execution/session.ts";
import { type Kind, kinds, topicKey } from "./topics.ts";

const namesPerChunk = 256;
/** Approximate memory overhead of a subscription, excluding its name. */
const subscriptionBytes = 320;

/** The subscriptions of one connection. */
interface Own extends Readonly<Record<Kind, Set<string>>> {
  /** Ends all of these subscriptions. */
  readonly forget: () => void;
}

type CountChanged = (key: string, before: number, after: number) => void;

export class Subscriptions {
  readonly channels = new Map<string, Set<Session>>();
  readonly patterns = new Map<string, Set<Session>>();
  readonly shards = new Map<string, Set<Session>>();
  readonly #bySession = new WeakMap<Session, Own>();
  /** For a topic's subscribers, those of them that have withdrawn. */
  readonly #withdrawn = new WeakMap<ReadonlySet<Session>, Set<Session>>();
  readonly #countChanged: CountChanged;

  constructor(countChanged: CountChanged) {
    this.#countChanged = countChanged;
  }

  of(session: Session): Own {
    let known = this.#bySession.get(session);
    if (known === undefined) {
      const none = { channels: new Set<string>(), patterns: new Set<string>(), shards: new Set<string>() };
      known = { ...none, forget: () => this.#forget(session) };
      this.#bySession.set(session, known);
    }
    return known;
  }

  /** The count in a confirmation. Redis counts channels and patterns together, and sharded channels separately. */
  countOf(session: Session, kind: Kind): number {
    const { channels, patterns, shards } = this.of(session);
    const plain = channels.size + patterns.size;
    session.subscriptions = plain + shards.size;
    return kind === "shards" ? shards.size : plain;
  }

  /** Returns {@link countOf}. */
  add(session: Session, name: string, kind: Kind): number {
    const own = this.of(session);
    // Always the same function, because a cleanup stays registered until the connection ends.
    session.cleanups.add(own.forget);
    if (!own[kind].has(name)) {
      session.subscribedBytes += subscriptionBytes + name.length;
      own[kind].add(name);
      const subscribers = this[kind].get(name) ?? new Set();
      this[kind].set(name, subscribers.add(session));
      this.#announce(kind, name, subscribers, 1);
    }
    return this.countOf(session, kind);
  }

  withdraw(session: Session, name: string, kind: Kind): void {
    const subscribers = this[kind].get(name);
    if (subscribers?.has(session) !== true || this.hasWithdrawn(session, subscribers)) return;
    this.#withdrawn.set(subscribers, (this.#withdrawn.get(subscribers) ?? new Set<Session>()).add(session));
    this.#announce(kind, name, subscribers, -1);
  }

  hasWithdrawn(session: Session, subscribers: ReadonlySet<Session>): boolean {
    return this.#withdrawn.get(subscribers)?.has(session) === true;
  }

  /** Returns {@link countOf}. */
  remove(session: Session, name: string, kind: Kind): number {
    if (this.of(session)[kind].delete(name)) session.subscribedBytes -= subscriptionBytes + name.length;
    this.#leave(session, name, kind);
    return this.countOf(session, kind);
  }

  /** The connections that subscribe to a matching topic. */
  sessionsOf(matches: (kind: Kind, name: string) => boolean): Set<Session> {
    const sessions = new Set<Session>();
    for (const kind of kinds) {
      for (const [name, subscribers] of this[kind])
        if (matches(kind, name)) for (const session of subscribers) sessions.add(session);
    }
    return sessions;
  }

  #announce(kind: Kind, name: string, subscribers: ReadonlySet<Session>, added: number): void {
    const count = subscribers.size - (this.#withdrawn.get(subscribers)?.size ?? 0);
    this.#countChanged(topicKey(kind, name), count - added, count);
  }

  #leave(session: Session, name: string, kind: Kind): void {
    const subscribers = this[kind].get(name);
    if (subscribers?.delete(session) !== true) return;
    if (this.#withdrawn.get(subscribers)?.delete(session) !== true)
      this.#announce(kind, name, subscribers, -1);
    if (subscribers.size === 0) this[kind].delete(name);
  }

  #forget(session: Session): void {
    const own = this.of(session);
    this.#bySession.delete(session);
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
      if (names.length > 0) session.context.scheduler.run(session, chunk, (thrown) => session.fail(thrown));
    };
    chunk();
  }
}
