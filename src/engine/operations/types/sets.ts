/** Operations on sets. Results and failures match the corresponding Redis commands. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { inRedisOrder } from "../../keyspace/integer-sets.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Names } from "../../keyspace/names.ts";
import { Code, operation } from "../../keyspace/operation.ts";
import { Edit, offsetsOf, PackedCursor, tooMany } from "../../keyspace/packed.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { change, collectionOf, removeMembers } from "./collections.ts";
import { changeEach, Large, touchedMax } from "./large.ts";
import { chosenOf, drawFrom } from "./random-members.ts";
import type { Execute } from "./strings.ts";

const edit = new Edit();

/** Returns the number of new members. */
export const setAdd: Execute<"setAdd"> = (keyspace, { keys, values }) =>
  addMembers(keyspace, keys[0]!, values);

function addMembers(keyspace: Keyspace, key: Key, values: readonly Span[]): number | Failure {
  const found = collectionOf(keyspace, key, Type.set);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) {
    return changeEach(Large.of(keyspace, key, Type.set, found), values, 1, 1, (fragment, some) =>
      addMembers(keyspace, fragment, some),
    );
  }
  const names = new Names(values, keyspace.store.seed);
  const { last } = names;
  const all = new PackedCursor(Type.set, found);
  let added = names.count;
  for (; added > 0; added--) {
    const i = names.next(all);
    if (i < 0) break;
    last[i] = -1;
  }
  if (added === 0) return 0;
  edit.of(found).replace(found.to, found.to);
  for (let i = 0; i < names.length; i++) if (last[i]! >= 0) edit.putText(names.at(i));
  return change(keyspace, key, Type.set, found, edit) ?? added;
}

/** Removes random members and returns them packed. */
export const setPop: Execute<"setPop"> = (keyspace, { keys, numbers }) => {
  const found = collectionOf(keyspace, keys[0]!, Type.set);
  if (found === undefined) return wrongType;
  const count = numbers[At.setPop.count]!;
  const drawn = numbers[At.setPop.seed]!;
  if (keyspace.isLarge) return popFrom(Large.of(keyspace, keys[0]!, Type.set, found), keys[0]!, count, drawn);
  const offsets = offsetsOf(Type.set, found);
  const all = offsets.length - 1;
  if (all === 0 || count === 0) return new Span();
  const popped = Buffer.from(found.buffer);
  if (count >= all) {
    keyspace.delete(keys[0]!);
    return inRedisOrder(spanOf(popped));
  }
  const first = found.from;
  const chosen = chosenOf(all, count, drawn).sort((a, b) => a - b);
  edit.of(found);
  const parts = chosen.map((i) => popped.subarray(offsets[i]! - first, offsets[i + 1]! - first));
  for (const i of chosen) edit.replace(offsets[i]!, offsets[i + 1]!);
  change(keyspace, keys[0]!, Type.set, found, edit);
  return spanOf(Buffer.concat(parts));
};

function popFrom(large: Large, key: Key, count: number, drawn: number): Span | Failure {
  const { keyspace } = large;
  const popped = drawFrom(large, count, drawn);
  if (!(popped instanceof Span) || count === 0) return popped;
  if (count >= large.head.count) {
    keyspace.delete(key);
    return popped;
  }
  if (count > touchedMax) return tooMany;
  const names: Span[] = [];
  const all = new PackedCursor(Type.set, popped);
  while (all.next()) names.push(new Span().of(all.bytes, all.nameFrom, all.nameTo));
  removeMembers(keyspace, operation(Code.removeMembers, [key], { flags: Type.set, names }));
  return popped;
}

/** Keys: source, destination. Returns 1 if the member was moved, else 0. */
export const setMove: Execute<"setMove"> = (keyspace, { keys, values }) => {
  const [from, to] = keys as readonly [Key, Key];
  const name = values[At.setMove.name]!;
  const source = collectionOf(keyspace, from, Type.set);
  if (source === undefined) return wrongType;
  if (source.length === 0) return 0;
  const near = keyspace.isLarge ? Large.of(keyspace, from, Type.set, source).with(name) : source;
  const isMember = new PackedCursor(Type.set, near).find(name);
  if (collectionOf(keyspace, to, Type.set) === undefined) return wrongType;
  if (!isMember || from.buffer.equals(to.buffer)) return isMember ? 1 : 0;
  const added = addMembers(keyspace, to, [name]);
  if (typeof added !== "number") return added;
  return removeMembers(keyspace, operation(Code.removeMembers, [from], { flags: Type.set, names: [name] }));
};
