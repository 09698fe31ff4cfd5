/** Reads keys in chunks of bounded size, with read-only commands. */
import type { Runtime } from "../../base/runtime.ts";
import { expiresAtMsMax } from "../../engine/keyspace/limits.ts";
import { ignoreRefusal, isRefusal } from "./connection.ts";
import type { Deployment } from "./deployment.ts";

export const collectionCommands = {
  hash: { length: "HLEN", read: "HSCAN", add: "HSET" },
  set: { length: "SCARD", read: "SSCAN", add: "SADD" },
  zset: { length: "ZCARD", read: "ZSCAN", add: "ZADD" },
  list: { length: "LLEN", read: "LRANGE", add: "RPUSH" },
} as const;

/** On this process's monotonic clock, so the servers' clocks need not agree. Infinity: never. -Infinity: already gone. */
export type Deadline = number;

export interface StringValue {
  readonly value: Buffer;
  readonly deadline: Deadline;
}

export interface StringKey {
  readonly type: "string";
  readonly key: Buffer;
  readonly sizeBytes: number;
  /** See {@link KeyReader.stringLength}. */
  readonly length: number | undefined;
  /** A short string has already been read. */
  readonly content?: StringValue;
}

export interface CollectionKey {
  readonly type: keyof typeof collectionCommands;
  readonly key: Buffer;
  /** An estimate. */
  readonly sizeBytes: number;
  readonly length: number;
}

export type SourceKey = StringKey | CollectionKey;

export interface Member {
  readonly name: Buffer;
  /** A field's value, or a score as the server printed it. */
  readonly value: Buffer | undefined;
  readonly deadline: Deadline;
}

/** The key cannot be copied. The message is the reason in the summary. */
export class Unsupported extends Error {}

const shortStringBytes = 4_096;
/** Assumed for a string of unknown length. */
const opaqueStringBytes = 256 * 1024;
const pageBytes = 512 * 1024;
const pageMembersMax = 1_000;
/** Assumed where MEMORY USAGE is denied. */
const memberBytes = 4_096;
/** ringcache clamps expiry times, so all TTLs of 250,000 years or more share one deadline and compare as equal. */
const distantTtlMs = 250_000 * 365 * 86_400_000;

/** From a reply of PTTL or HPTTL. */
function deadlineOf(ttlMs: number, nowMs: number): Deadline {
  if (ttlMs >= distantTtlMs) return expiresAtMsMax;
  if (ttlMs >= 0) return nowMs + ttlMs;
  return ttlMs === -1 ? Infinity : -Infinity;
}

export class KeyReader {
  readonly #deployment: Deployment;
  readonly #runtime: Runtime;

  constructor(deployment: Deployment, runtime: Runtime) {
    this.#deployment = deployment;
    this.#runtime = runtime;
  }

  /** Undefined if the key is gone. Most keys are short strings, for which GETRANGE replaces TYPE, STRLEN and GET. */
  async describe(key: Buffer): Promise<SourceKey | undefined> {
    const from = this.#deployment;
    try {
      const [value, deadline] = await Promise.all([
        from.send<Buffer>("GETRANGE", key, [0, shortStringBytes]),
        this.deadline(key),
      ]);
      if (value.length > 0 && value.length <= shortStringBytes) {
        return {
          type: "string",
          key,
          length: value.length,
          sizeBytes: value.length,
          content: { value, deadline },
        };
      }
    } catch (error) {
      if (!isRefusal(error, "WRONGTYPE")) throw error;
    }
    const name = String(await from.send("TYPE", key));
    if (name === "none") return undefined;
    if (name === "string") {
      const length = await this.stringLength(key);
      return { type: name, key, length, sizeBytes: length ?? opaqueStringBytes };
    }
    if (!Object.hasOwn(collectionCommands, name)) throw new Unsupported(`unsupported type ${name}`);
    const type = name as CollectionKey["type"];
    const [length, sizeBytes] = await Promise.all([
      this.length({ type, key }),
      from.ownerOf(key).send<number | null>("MEMORY", ["USAGE", key]).catch(ignoreRefusal),
    ]);
    return length === 0 ? undefined : { type, key, length, sizeBytes: sizeBytes ?? length * memberBytes };
  }

  async deadline(key: Buffer): Promise<Deadline> {
    const nowMs = this.#runtime.monotonicMs();
    return deadlineOf(await this.#deployment.send<number>("PTTL", key), nowMs);
  }

  length({ type, key }: Pick<CollectionKey, "type" | "key">): Promise<number> {
    return this.#deployment.send(collectionCommands[type].length, key);
  }

  /** Undefined for the library's compressed and structured values, which only GET can read. */
  stringLength(key: Buffer): Promise<number | undefined> {
    return this.#deployment.send<number>("STRLEN", key).catch(ignoreRefusal);
  }

  async string(key: Buffer): Promise<StringValue | undefined> {
    const [value, deadline] = await Promise.all([
      this.#deployment.send<Buffer | null>("GET", key),
      this.deadline(key),
    ]);
    return value === null ? undefined : { value, deadline };
  }

  /** One page for each read command. Pages may be empty and, except in a list, may repeat members. */
  async *pages({ type, key, length, sizeBytes }: CollectionKey): AsyncGenerator<Member[]> {
    const from = this.#deployment;
    const { read } = collectionCommands[type];
    const count = Math.min(Math.ceil((pageBytes * length) / sizeBytes), pageMembersMax);
    if (type === "list") {
      for (let index = 0; index <= length; index += count) {
        const items = await from.send<Buffer[]>(read, key, [index, index + count - 1]);
        yield items.map(plainMember);
        if (items.length < count) return;
      }
      // The list has grown, so even its first page was not a snapshot.
      yield [];
      return;
    }
    let cursor = "0";
    do {
      const [next, items] = await from.send<[Buffer, Buffer[]]>(read, key, [cursor, "COUNT", count]);
      cursor = String(next);
      if (type === "set") {
        yield items.map(plainMember);
        continue;
      }
      const names = items.filter((_, i) => i % 2 === 0);
      const deadlines = type === "hash" ? await this.fieldDeadlines(key, names) : [];
      yield names
        .map((name, i) => ({ name, value: items[2 * i + 1], deadline: deadlines[i] ?? Infinity }))
        .filter(({ deadline }) => deadline !== -Infinity);
    } while (cursor !== "0");
  }

  async fieldDeadlines(key: Buffer, fields: readonly Buffer[]): Promise<Deadline[]> {
    if (fields.length === 0) return [];
    const nowMs = this.#runtime.monotonicMs();
    const from = this.#deployment;
    const ttls =
      (await from.fieldTtls(key, fields)) ??
      (await from.fieldTtls(key, fields, "HTTL"))?.map((ttl) => (ttl < 0 ? ttl : ttl * 1_000));
    if (ttls === undefined && from.reportsFieldTtls)
      throw new Unsupported("field TTLs can't be read without HPTTL or HTTL");
    return fields.map((_, i) => (ttls === undefined ? Infinity : deadlineOf(ttls[i] ?? -2, nowMs)));
  }
}

function plainMember(name: Buffer): Member {
  return { name, value: undefined, deadline: Infinity };
}
