/**
 * Prevents pipelined requests on the same key from being reordered. It tracks the keys of a connection's
 * requests that were sent to another node or wait for their partition. A later request for such a key could
 * overtake the earlier one, which matters unless both only read. Requests that the owner has already
 * executed, and that only wait for replicas, are not tracked.
 */
import type { Call } from "../execution/call.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";

export class PendingKeys {
  /** The number of requests per key hash. A collision only causes an unnecessary wait. */
  readonly #counts = new Map<number, number>();
  /** The same counts for only the requests that may write. */
  readonly #writes = new Map<number, number>();
  /** Reads of several keys. They are counted only if a write follows, because that costs as much as reading them. */
  readonly #uncounted: Call[] = [];

  /** Groups track their own keys, by slot, which avoids work here for each request. */
  readonly #groups: ReplyGroup[] = [];

  /** Whether requests outside of groups have pending keys. The router doesn't keep those in order. */
  get hasSingles(): boolean {
    return this.#counts.size > 0 || this.#uncounted.length > 0;
  }

  /** Must be called in the tick in which the call began. */
  add(call: Call): void {
    const { group, spec, args } = call;
    if (group !== undefined) this.#groups.push(group);
    else if (spec?.order === "keys" && spec.onlyKey === 0 && isRead(spec)) this.#uncounted.push(call);
    else {
      const keys = keysOf(spec, args);
      if (keys.length > 1 || (keys.length === 1 && !isExecuted(call, keys[0]!))) this.#count(call, keys);
    }
  }

  #count(call: Call, keys: readonly Buffer[]): void {
    const hashes = keys.map(hashOf);
    call.pendingKeys = hashes;
    count(this.#counts, hashes, 1);
    if (!isRead(call.spec)) count(this.#writes, hashes, 1);
  }

  delete(call: Call): void {
    if (call.group !== undefined) remove(this.#groups, call.group);
    else remove(this.#uncounted, call);
    const hashes = call.pendingKeys;
    if (hashes === undefined) return;
    call.pendingKeys = undefined;
    count(this.#counts, hashes, -1);
    if (!isRead(call.spec)) count(this.#writes, hashes, -1);
  }

  /** Whether the request has to wait for a pending one. */
  has(spec: CommandSpec, args: readonly Buffer[]): boolean {
    if (!isRead(spec))
      for (const read of this.#uncounted.splice(0)) this.#count(read, keysOf(read.spec, read.args));
    const counts = isRead(spec) ? this.#writes : this.#counts;
    const groups = isRead(spec) ? this.#groups.filter(({ hasWrites }) => hasWrites) : this.#groups;
    if (counts.size === 0 && groups.length === 0) return false;
    return keysOf(spec, args).some(
      (key) =>
        (counts.size > 0 && counts.has(hashOf(key))) || groups.some((group) => group.mayHavePendingKey(key)),
    );
  }
}

/** Requests mostly end in order, so the search is short. */
function remove<T>(list: T[], item: T): void {
  const at = list.indexOf(item);
  if (at === 0) list.shift();
  else if (at > 0) list.splice(at, 1);
}

function isExecuted({ isMultiStep, context: { service, ring } }: Call, key: Buffer): boolean {
  return (
    !isMultiStep &&
    ring?.serves(ring.partitionFor(key)) === true &&
    service.transactions?.isLocked(key) !== true
  );
}

function isRead(spec: CommandSpec | undefined): boolean {
  return spec?.flags.has("readonly") === true;
}

function count(counts: Map<number, number>, hashes: readonly number[], more: 1 | -1): void {
  for (const hash of hashes) {
    const now = (counts.get(hash) ?? 0) + more;
    if (now === 0) counts.delete(hash);
    else counts.set(hash, now);
  }
}

function keysOf(spec: CommandSpec | undefined, args: readonly Buffer[]): Buffer[] {
  if (spec === undefined || spec.order !== "keys") return [];
  if (spec.onlyKey > 0) return [args[spec.onlyKey]!];
  return (keyPositions(spec, args) ?? []).map((i) => args[i]!);
}

/** FNV-1a. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key[i]!, 0x01000193);
  return hash;
}
