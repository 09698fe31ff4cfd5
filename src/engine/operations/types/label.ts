/** Lets a command that takes several writes send the keyspace notifications of a single one. */
import { isReserved } from "../../keyspace/fragments.ts";
import type { OperationOf } from "../../keyspace/operation.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import type { Execute } from "./strings.ts";

/** Event names; an empty one sends nothing. */
export type Events = readonly [ifWritten: string, ifDeleted: string];

/** Follows a write in its atomic batch. Without `events`, the write keeps its own notifications. */
export function labelOf({ keys }: Operation, events?: Events): OperationOf<"label"> {
  const [ifWritten, ifDeleted] = events?.map((name) => Buffer.from(name)) ?? [];
  return operation(Code.label, keys, { ifWritten, ifDeleted });
}

/** Returns the number of changes that the batch has made. */
export const label: Execute<"label"> = (keyspace, by) => {
  if (by.values.length > 0) {
    keyspace.effects = keyspace.effects.map((effect) =>
      isReserved(effect.key) ? effect : { ...effect, by },
    );
  }
  return keyspace.changes;
};
