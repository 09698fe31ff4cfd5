/** Copies one key, which appears in the target whole and with its TTL, or not at all. */
import { createHash, type Hash } from "node:crypto";
import type { Sides } from "./comparer.ts";
import type { Command } from "./connection.ts";
import {
  type CollectionKey,
  collectionCommands,
  type Deadline,
  KeyReader,
  type Member,
  type SourceKey,
  type StringKey,
  Unsupported,
} from "./key-reader.ts";
import { checkKey, pageCheck } from "./limits.ts";
import { temporaryKey } from "./temporary-key.ts";

export interface CopyOptions extends Sides {
  readonly replace: boolean;
  readonly isDryRun: boolean;
}

/** The key changed, or its temporary key was evicted. Another attempt may succeed. */
export class Changed extends Error {}

type Outcome = "copied" | "exists" | "expired";

/** Renewed with each page, so only the temporary keys of a killed run expire. */
const temporaryTtlMs = 300_000;

export class Copier {
  readonly #options: CopyOptions;
  readonly #source: KeyReader;

  constructor(options: CopyOptions) {
    this.#options = options;
    this.#source = new KeyReader(options.source, options.runtime);
  }

  copy(found: SourceKey): Promise<Outcome> {
    if (this.#options.target.isRingcache) checkKey(found);
    return found.type === "string" ? this.#copyString(found) : this.#copyCollection(found);
  }

  async #copyString({ key, content }: StringKey): Promise<Outcome> {
    const { target, replace, isDryRun } = this.#options;
    if (isDryRun) return (await this.#mustKeep(key)) ? "exists" : "copied";
    const read = content ?? (await this.#source.string(key));
    if (read === undefined || read.deadline === -Infinity) return "expired";
    const expiry = read.deadline === Infinity ? [] : ["PX", this.#ttlMs(read.deadline)];
    const reply = await target.send("SET", key, [read.value, ...expiry, ...(replace ? [] : ["NX"])]);
    return reply === null ? "exists" : "copied";
  }

  async #copyCollection(found: CollectionKey): Promise<Outcome> {
    const { target, runtime, replace, isDryRun } = this.#options;
    const { key } = found;
    if (await this.#mustKeep(key)) return "exists";
    const temporary = temporaryKey(key, runtime);
    try {
      const { deadline, deferred } = await this.#assemble(found, temporary);
      if (isDryRun) return "copied";
      const replies = await target
        .ownerOf(key)
        .transaction([
          ...deferred,
          deadline === Infinity ? ["PERSIST", [temporary]] : ["PEXPIRE", [temporary, this.#ttlMs(deadline)]],
          [replace ? "RENAME" : "RENAMENX", [temporary, key]],
          ["UNLINK", [temporary]],
        ]);
      return replies.at(-2) === 0 ? "exists" : "copied";
    } catch (error) {
      // If this fails too, the temporary key expires.
      if (!isDryRun) await target.send("UNLINK", temporary).catch(() => undefined);
      throw error;
    }
  }

  /**
   * Writes the members to the temporary key, and returns the deadline of the source key. If one command can add them
   * all, it is deferred to the transaction that renames the key: should it fail, there is nothing to rename.
   */
  async #assemble(
    found: CollectionKey,
    temporary: Buffer,
  ): Promise<{ deadline: Deadline; deferred: Command[] }> {
    const { target, signal, isDryRun } = this.#options;
    const check = target.isRingcache ? pageCheck(found) : undefined;
    const digest = found.type === "list" ? createHash("sha256") : undefined;
    const deferred: Command[] = [];
    let reads = 0;
    let members = 0;
    for await (const page of this.#source.pages(found)) {
      signal.throwIfAborted();
      reads++;
      if (page.length === 0) continue;
      check?.(page);
      const timed = page.find(({ deadline }) => deadline !== Infinity);
      if (timed !== undefined && (await target.fieldTtls(temporary, [timed.name])) === undefined) {
        throw new Unsupported("the target has no field TTLs");
      }
      if (digest !== undefined) hashPage(digest, page);
      if (deferred.length > 0) throw new Changed();
      if (members === 0 && page.length === found.length && timed === undefined)
        deferred.push(additionOf(found, temporary, page));
      else if (!isDryRun) await this.#append(found, temporary, page, members === 0);
      members += page.length;
    }
    // A single read is a snapshot.
    if (reads > 1 && (members < found.length || (await this.#hasChanged(found, digest)))) throw new Changed();
    const deadline = await this.#source.deadline(found.key);
    if (members === 0 || deadline === -Infinity) throw new Changed();
    return { deadline, deferred };
  }

  async #append(
    found: CollectionKey,
    temporary: Buffer,
    page: readonly Member[],
    isFirst: boolean,
  ): Promise<void> {
    const fieldTtls = page
      .filter(({ deadline }) => deadline !== Infinity)
      .map(
        ({ name, deadline }): Command => ["HPEXPIRE", [temporary, this.#ttlMs(deadline), "FIELDS", 1, name]],
      );
    const [existed] = await this.#options.target
      .ownerOf(temporary)
      .transaction([
        ["EXISTS", [temporary]],
        additionOf(found, temporary, page),
        ["PEXPIRE", [temporary, temporaryTtlMs]],
        ...fieldTtls,
      ]);
    if (existed === 0 && !isFirst) throw new Changed();
  }

  /** A list is read twice, because a push and a pop shift its indexes without changing its length. */
  async #hasChanged(found: CollectionKey, digest: Hash | undefined): Promise<boolean> {
    if ((await this.#source.length(found)) !== found.length) return true;
    if (digest === undefined) return false;
    const again = createHash("sha256");
    for await (const page of this.#source.pages(found)) hashPage(again, page);
    return !again.digest().equals(digest.digest());
  }

  async #mustKeep(key: Buffer): Promise<boolean> {
    return !this.#options.replace && (await this.#options.target.send("EXISTS", key)) === 1;
  }

  #ttlMs(deadline: Deadline): number {
    return Math.max(Math.round(deadline - this.#options.runtime.monotonicMs()), 1);
  }
}

function hashPage(hash: Hash, page: readonly Member[]): void {
  for (const { name } of page) hash.update(`${name.length}:`).update(name);
}

function additionOf({ type }: CollectionKey, key: Buffer, page: readonly Member[]): Command {
  const items = page.flatMap(({ name, value }) => {
    if (value === undefined) return [name];
    return type === "zset" ? [value, name] : [name, value];
  });
  return [collectionCommands[type].add, [key, ...items]];
}
