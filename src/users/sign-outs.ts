/**
 * The sign-ins that were ended before their time. Nodes tell each other through the bucket of their ring, which has a record for each group of users. A record keeps the
 * latest {@link keptMax}, by when they would have ended; any that would have ended before the first of those counts as ended, too. So records stay small whatever happens, and
 * what has ended stays ended.
 */
import { createHash } from "node:crypto";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import type { Bucket } from "../coordination/coordination.ts";
import type { Log } from "../telemetry/log.ts";

const prefix = "signed-out.";
const keptMax = 64;
/** Writes in a row that another node was ahead of. */
const attemptsMax = 10;
const pauseMs = 20;
/** Until the store is tried again. */
const retryMs = 2_000;

export const signInIdBytes = 12;

export interface SignIn {
  readonly user: string;
  /** Of {@link signInIdBytes}, in base64url. */
  readonly id: string;
  readonly endSeconds: number;
}

/** As {@link textOf} makes it. */
const form = /^\d{12}\.[A-Za-z0-9_-]{16}$/;

/** In order; the last {@link keptMax}. */
type Ended = readonly string[];

interface Group {
  ended: Ended;
  /** What the store has at that revision; 0: nothing. */
  stored: Ended;
  revision: number;
  writing: Promise<void> | undefined;
}

function includes(ended: Ended, one: string): boolean {
  return ended.includes(one) || (ended.length >= keptMax && one < ended[0]!);
}

export class SignOuts {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #groups = new Map<string, Group>();
  readonly #listeners = new Set<() => void>();
  /** Undefined: all nodes are in this process, and share this object. */
  #bucket: Bucket | undefined;

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  has(signIn: SignIn): boolean {
    const group = this.#groups.get(keyOf(signIn));
    return group !== undefined && includes(group.ended, textOf(signIn));
  }

  /** Ends it: here at once, and everywhere when this resolves. Throws COORDINATION_UNAVAILABLE if other nodes can't be told yet. */
  async add(signIn: SignIn): Promise<void> {
    const key = keyOf(signIn);
    this.#learn(key, [textOf(signIn)]);
    try {
      await this.#share(key);
    } catch (cause) {
      const message =
        "The token is revoked on this node; other nodes will reject it once the coordination store has the revocation.";
      throw new RingcacheError("COORDINATION_UNAVAILABLE", message, { cause });
    }
  }

  /** Calls `listener` after each change. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  /** Shares them with the other nodes of that bucket. Resolves when theirs are known. */
  follow(bucket: Bucket): Promise<true> {
    this.#bucket = bucket;
    return new Promise((resolve, reject) => {
      bucket.watch({
        change: ({ key, value, revision }) => {
          if (key.startsWith(prefix)) this.#saw(key, value, revision);
        },
        current: () => resolve(true),
        lost: () => {
          for (const [key, group] of this.#groups) {
            Object.assign(group, { stored: [], revision: 0 });
            this.#shareSoon(key);
          }
        },
        ended: reject,
      });
    });
  }

  #groupOf(key: string): Group {
    const group = this.#groups.get(key) ?? { ended: [], stored: [], revision: 0, writing: undefined };
    this.#groups.set(key, group);
    return group;
  }

  #learn(key: string, more: Ended): void {
    const group = this.#groupOf(key);
    if (more.every((one) => includes(group.ended, one))) return;
    group.ended = [...new Set([...group.ended, ...more])].sort().slice(-keptMax);
    for (const listener of this.#listeners) listener();
  }

  #saw(key: string, value: Uint8Array | undefined, revision: number): void {
    const group = this.#groupOf(key);
    if (revision <= group.revision) return;
    const words = Buffer.from(value ?? []).toString("latin1");
    group.stored = words.split(" ").filter((one) => form.test(one));
    group.revision = revision;
    this.#learn(key, group.stored);
    this.#shareSoon(key);
  }

  #shareSoon(key: string): void {
    this.#share(key).catch(() => {});
  }

  /** Sees to it that the store has all that is known here. A later release may keep more there. */
  async #share(key: string): Promise<void> {
    const group = this.#groupOf(key);
    if (this.#bucket === undefined || isStored(group)) return;
    group.writing ??= this.#write(this.#bucket, key, group);
    await group.writing;
  }

  async #write(bucket: Bucket, key: string, group: Group): Promise<void> {
    try {
      for (let attempt = 0; !isStored(group); attempt++) {
        const value = Buffer.from(group.ended.join(" "), "latin1");
        const { revision } = group;
        const result =
          revision === 0 ? await bucket.create(key, value) : await bucket.update(key, value, revision);
        if (result.written) this.#saw(key, value, result.revision);
        else await this.#lookAgain(bucket, key, attempt);
      }
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "CLOSED") throw error;
      this.#log.warn(
        { event: "sign-out-untold", error: messageOf(error) },
        "a token revocation could not be sent to the other nodes yet",
      );
      this.#runtime.after(retryMs, () => this.#shareSoon(key));
      throw error;
    } finally {
      // In the turn in which it is decided that nothing is left to write.
      group.writing = undefined;
    }
  }

  /** Another node has written. */
  async #lookAgain(bucket: Bucket, key: string, attempt: number): Promise<void> {
    if (attempt === attemptsMax)
      throw new RingcacheError("COORDINATION_TIMEOUT", "Too many concurrent logouts.");
    await sleep(this.#runtime, this.#runtime.random() * attempt * pauseMs);
    const entry = await bucket.get(key);
    if (entry !== undefined) this.#saw(key, entry.value, entry.revision);
  }
}

function isStored({ ended, stored }: Group): boolean {
  return ended.every((one) => includes(stored, one));
}

/** One of 256 groups. */
function keyOf({ user }: SignIn): string {
  return prefix + createHash("sha256").update(user).digest("hex").slice(0, 2);
}

function textOf({ endSeconds, id }: SignIn): string {
  return `${String(endSeconds).padStart(12, "0")}.${id}`;
}
