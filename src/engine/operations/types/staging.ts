/**
 * Replaces a key with a collection that is too large for one write. Under the key's slot lock, `stage` builds the collection
 * page by page, and `swap` moves its head to the key. Whatever fails in between, the key has its old value or the new one.
 *
 * The staged head is stored as a fragment under a reserved key, which hides it from clients, watchers, backups and the
 * evictor. It expires soon after its lock has ended, and its fragments go with it.
 */
import { slotOf } from "../../../ring/partition-map/slots.ts";
import { Flag, Type } from "../../../storage/extension.ts";
import { type Key, keyOf, Span } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { expiryAt } from "../../keyspace/expiry.ts";
import { headUnder, reservedKey } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import { PackedCursor, scoreBytes, storeRefusal } from "../../keyspace/packed.ts";
import { type Failure, isFailure, ok } from "../../results/result.ts";
import { hashSet } from "./hashes.ts";
import { Large } from "./large.ts";
import { ListFlag, listPush } from "./lists.ts";
import { setAdd } from "./sets.ts";
import { sortedAdd } from "./sorted-sets.ts";
import type { Execute } from "./strings.ts";

/** Time stands still under a lock, so this counts only once the lock has ended. */
const stagedMs = 1_000;
const incomplete: Failure = { failure: "TRYAGAIN the result was lost before it was complete" };

const adders: Readonly<Record<number, Execute<"hashSet" | "setAdd" | "sortedAdd" | "listPush">>> = {
  [Type.hash]: hashSet,
  [Type.set]: setAdd,
  [Type.sortedSet]: sortedAdd,
  [Type.list]: listPush,
};

/** The operation that adds packed members to a collection, or appends them to a list. */
export function additionOf(key: Buffer, type: number, page: Span): Operation {
  const values: Span[] = [];
  for (const all = new PackedCursor(type, page); all.next();) {
    values.push(new Span().of(all.bytes, all.nameFrom, all.nameTo));
    if (type === Type.hash) values.push(new Span().of(all.bytes, all.valueFrom, all.end));
    else if (type === Type.sortedSet) values.push(new Span().of(all.bytes, all.from, all.from + scoreBytes));
  }
  if (type === Type.list) return operation(Code.listPush, [key], { flags: ListFlag.last, elements: values });
  if (type === Type.set) return operation(Code.setAdd, [key], { names: values });
  return operation(type === Type.hash ? Code.hashSet : Code.sortedAdd, [key], { pairs: values });
}

/** `offset`: the number of members in earlier pages. */
export function stageOf(key: Buffer, type: number, offset: number, page: Span): Operation {
  return operation(Code.stage, [key], { flags: type, offset, page: page.buffer });
}

/** `count`: the number of members in all pages. `expiry`: see `engine/keyspace/expiry.ts`. */
export function swapOf(key: Buffer, count: number, expiry: number): Operation {
  return operation(Code.swap, [key], { count, expiry });
}

/** Adds a page. The first one replaces whatever an abandoned command has left. */
export const stage: Execute<"stage"> = (keyspace, { keys, flags: type, numbers, values }) => {
  const offset = numbers[At.stage.offset]!;
  const [staging, page] = [stagingKeyOf(keys[0]!), values[At.stage.page]!];
  if (offset === 0) {
    const refusal = storeRefusal(type, page);
    if (refusal === undefined)
      Large.store(keyspace, staging, type, page, Math.floor(keyspace.nowMs) + stagedMs);
    return refusal ?? ok;
  }
  if (!isStaged(keyspace, staging, offset)) return incomplete;
  const { hits, misses } = keyspace;
  const result = adders[type]!(keyspace, additionOf(staging.buffer, type, page));
  // Internal lookups must not count as hits or misses.
  keyspace.hits = hits;
  keyspace.misses = misses;
  return isFailure(result) ? result : ok;
};

/** Costs as much as deleting the old value, whatever the size of the new one. */
export const swap: Execute<"swap"> = (keyspace, { keys, numbers }) => {
  const staging = stagingKeyOf(keys[0]!);
  if (!isStaged(keyspace, staging, numbers[At.swap.count]!)) return incomplete;
  const head = keyspace.peek(staging)!.flagged();
  head.writeUInt32BE((head.readUInt32BE(0) & ~Flag.fragment) >>> 0);
  const expiresAtMs = expiryAt(numbers[At.swap.expiry]!, keyspace.nowMs);
  const isExpired = expiresAtMs !== 0 && expiresAtMs <= keyspace.nowMs;
  keyspace.remove(staging, !isExpired);
  keyspace.setFlagged(keys[0]!, head, expiresAtMs);
  return ok;
};

function isStaged(keyspace: Keyspace, staging: Key, count: number): boolean {
  return keyspace.has(staging) && headUnder(keyspace.store, staging)?.count === count;
}

/** One per slot, whose lock admits one command at a time. */
function stagingKeyOf({ bytes, from, to }: Key): Key {
  return keyOf(reservedKey(`slot${slotOf(bytes, from, to)}`));
}
