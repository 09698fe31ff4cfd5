/**
 * When each tag was revalidated. Next.js compares these times with an entry's age on every read, which covers what the
 * cache's own tags cannot: loads in progress, prerendered files, and tags known only to the reader, such as its path.
 *
 * With one key per tag, an evicted tag would look like one that was never revalidated. Tags are therefore hashed into a
 * fixed set of shards, which are created together: a missing shard is known to be lost.
 */
import { createHash } from "node:crypto";
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import { orFirstError } from "../../library/encoding/results.ts";
import { adapterOptions } from "../../library/namespaces.ts";
import { exactly } from "../../library/options/entry-options.ts";

export type Freshness = "fresh" | "stale" | "expired";

/** Entries loaded by `atMs` are stale, and by `expiredMs` expired. Once past, `deadlineMs` becomes `expiredMs`. */
type Revalidation = readonly [atMs: number, expiredMs: number, deadlineMs: number];

interface Shard {
  /** Revalidations up to this time may have been forgotten, so entries that old count as expired. Absent: none were. */
  readonly horizonMs?: number;
  /** Each tag's latest revalidation, by the id that {@link locate} gives it. */
  readonly tags: Readonly<Record<string, Revalidation>>;
}

/** The namespace, the shard count and {@link locate} are part of the stored format. */
const namespace = "next-tags-1";
const shardKeys = Array.from({ length: 128 }, (_, index) => String(index));
const tagsPerShardMax = 128;
/** No expiry and no tags, whatever the defaults of the application's cache. */
const permanent = { ...exactly(0), tags: [] };
/** A time before any entry's. 0 won't do, because reproducible builds give files that timestamp. */
const never = -1;

export class TagManifest {
  readonly #shards: Cache<Shard>;
  #hasExisted = false;
  #creating: Promise<void> | undefined;

  constructor(cache: Cache) {
    this.#shards = cache.namespace<Shard>(namespace, {
      serializer: "json",
      failFast: true,
      ...adapterOptions({ ignoresDefaults: true }),
    });
  }

  /** The state of an entry with these tags whose load started at `startedMs`. */
  async freshness(tags: readonly string[], startedMs: number): Promise<Freshness> {
    const locations = tags.map(locate);
    const shards = await this.#read(locations.map(({ key }) => key));
    const nowMs = systemRuntime.wallMs();
    const entryMs = Math.floor(startedMs);
    let freshness: Freshness = "fresh";
    for (const { key, id } of locations) {
      const shard = shards.get(key) ?? lostShard();
      const [atMs, expiredMs] = applyDeadline(nowMs, shard.tags[id]);
      if (entryMs <= Math.max(expiredMs, shard.horizonMs ?? never)) return "expired";
      if (entryMs <= atMs) freshness = "stale";
    }
    return freshness;
  }

  /** Makes the tag's entries stale as of `atMs`, and expires them `expireSeconds` later. */
  async revalidate(tag: string, atMs: number, expireSeconds: number | undefined): Promise<void> {
    const { key, id } = locate(tag);
    await this.#read([key]);
    const add = (shard = lostShard()): Shard => {
      const [previousMs, expiredMs, previousDeadlineMs] = applyDeadline(atMs, shard.tags[id]);
      const deadlineMs =
        expireSeconds === undefined
          ? previousDeadlineMs
          : Math.min(atMs + expireSeconds * 1_000, Number.MAX_SAFE_INTEGER);
      // An immediate expiry must not wait for the clock of a reader that is behind.
      const revalidation = applyDeadline(atMs, [Math.max(atMs, previousMs), expiredMs, deadlineMs]);
      return trimShard({ ...shard, tags: { ...shard.tags, [id]: revalidation } });
    };
    await this.#shards.update(key, add, permanent);
  }

  /** Expires every entry that has a tag. */
  async expireAll(): Promise<void> {
    const expire = (shard?: Shard): Shard => ({ ...lostShard(), tags: shard?.tags ?? {} });
    await Promise.all(shardKeys.map((key) => this.#shards.update(key, expire, permanent)));
  }

  async #read(keys: readonly string[]): Promise<ReadonlyMap<string, Shard>> {
    const shards = await this.#getMany(keys);
    if (keys.every((key) => shards.has(key))) return shards;
    this.#creating ??= this.#createMissing().finally(() => {
      this.#creating = undefined;
    });
    await this.#creating;
    return await this.#getMany(keys);
  }

  async #getMany(keys: readonly string[]): Promise<ReadonlyMap<string, Shard>> {
    const shards = await orFirstError(this.#shards.getMany(new Set(keys)));
    this.#hasExisted ||= shards.size > 0;
    return shards;
  }

  async #createMissing(): Promise<void> {
    // Without the lock, another instance would mistake a half-created manifest for a damaged one.
    const lease = await this.#shards.lock("creating", { ttl: "5s", wait: "6s" });
    if (lease === undefined) throw new RingcacheError("NOT_READY", "the tag manifest is still being created");
    try {
      const present = await this.#getMany(shardKeys);
      // Never released: locks are exempt from eviction, so this marker outlives the shards.
      const isFirst = (await this.#shards.lock("created", { ttl: "3650d" })) !== undefined;
      const shard = isFirst && !this.#hasExisted ? { tags: {} } : lostShard();
      const missing = shardKeys.filter((key) => !present.has(key));
      await Promise.all(missing.map((key) => this.#shards.set(key, shard, { ...permanent, if: "absent" })));
    } finally {
      await lease.release();
    }
  }
}

function locate(tag: string): { key: string; id: string } {
  const digest = createHash("sha256").update(tag).digest();
  return { key: shardKeys[digest[0]! % shardKeys.length]!, id: digest.toString("base64", 1, 10) };
}

function lostShard(): Shard {
  return { horizonMs: systemRuntime.wallMs(), tags: {} };
}

/** Moves a revalidation's deadline into its `expiredMs` if the deadline has passed. */
function applyDeadline(nowMs: number, revalidation: Revalidation = [never, never, never]): Revalidation {
  const [atMs, expiredMs, deadlineMs] = revalidation;
  return deadlineMs > nowMs ? revalidation : [atMs, Math.max(expiredMs, deadlineMs), never];
}

/** Drops the oldest revalidation of an overfull shard. */
function trimShard(shard: Shard): Shard {
  const tags = Object.entries(shard.tags);
  if (tags.length <= tagsPerShardMax) return shard;
  const [, [oldestMs]] = tags.sort(([, [a]], [, [b]]) => b - a).pop()!;
  return { horizonMs: Math.max(shard.horizonMs ?? never, oldestMs), tags: Object.fromEntries(tags) };
}
