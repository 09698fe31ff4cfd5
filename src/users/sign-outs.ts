/**
 * The revocation list for sign-in tokens. Nodes share it through the ring's bucket in the coordination store,
 * with one record per group of users. A record keeps the {@link keptMax} revoked tokens that expire last.
 * Once it is full, any token that expires before all of those counts as revoked too. Records therefore stay
 * small, and a revoked token stays revoked.
 */
import { createHash } from "node:crypto";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import type { Bucket } from "../coordination/coordination.ts";
import type { Log } from "../telemetry/log.ts";

const prefix = "signed-out.";
const keptMax = 64;
/** The limit on consecutive compare-and-set conflicts. */
const attemptsMax = 10;
const pauseMs = 20;
/** The delay before retrying a failed write to the coordination store. */
const retryMs = 2_000;

export const signInIdBytes = 12;

export interface SignIn {
  readonly user: string;
  /** {@link signInIdBytes} bytes in base64url. */
  readonly id: string;
  readonly endSeconds: number;
}

/** The format produced by {@link textOf}. */
const form = /^\d{12}\.[A-Za-z0-9_-]{16}$/;

/** Revoked tokens sorted by expiry; only the last {@link keptMax} are kept. */
type Ended = readonly string[];

interface Group {
  ended: Ended;
  /** The record in the coordination store at `revision`, which is 0 if there is none. */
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
  /** Undefined if all nodes are in this process and share this object. */
  #bucket: Bucket | undefined;

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  has(signIn: SignIn): boolean {
    const group = this.#groups.get(keyOf(signIn));
    return group !== undefined && includes(group.ended, textOf(signIn));
  }

  /**
   * Revokes the token: immediately on this node, and cluster-wide when this resolves. Throws
   * COORDINATION_UNAVAILABLE if the revocation can't be shared yet.
   */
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

  /** Shares revocations with other nodes through the bucket. Resolves once theirs are loaded. */
  follow(bucket: Bucket): Promise<true> {
    this.#bucket = bucket;
    return new Promise((resolve, reject) => {
      bucket.watch({
        change: ({ key, value, revision }) => {
          if (key.startsWith(prefix)) this.#applyRecord(key, value, revision);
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

  #applyRecord(key: string, value: Uint8Array | undefined, revision: number): void {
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

  /** Ensures that the stored record covers all revocations known here. A later release may keep more in it. */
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
        if (result.written) this.#applyRecord(key, value, result.revision);
        else await this.#reread(bucket, key, attempt);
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
      // Cleared synchronously with the check that nothing is left to write.
      group.writing = undefined;
    }
  }

  /** Backs off and rereads the record after a conflict with another node. */
  async #reread(bucket: Bucket, key: string, attempt: number): Promise<void> {
    if (attempt === attemptsMax)
      throw new RingcacheError("COORDINATION_TIMEOUT", "Too many concurrent logouts.");
    await sleep(this.#runtime, this.#runtime.random() * attempt * pauseMs);
    const entry = await bucket.get(key);
    if (entry !== undefined) this.#applyRecord(key, entry.value, entry.revision);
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
