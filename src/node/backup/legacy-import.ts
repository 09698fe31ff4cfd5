/** The `restore` command of release 0.2.0 sends a collection's parts in any order and marks no end, so they are merged. */
import { Code, type Operation, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { ExpireFlag } from "../../engine/operations/types/keys.ts";

/** Checks whether the key is new, executes `add` with the part's members, and sets the expiry if there is none. */
export function legacyMergeOf(add: Operation, expiry: number): Operation[] {
  const key = add.keys[0]!.buffer;
  const expire = operation(Code.expire, [key], { expiry, flags: ExpireFlag.ifNone });
  return [ofKey(Code.exists, key), add, expire];
}
