/** Checks that a hit would equal the miss. `isDeepStrictEqual` names no culprit, and rejects all objects of another realm, as under Jest. */
import { types } from "node:util";
import { messageOf } from "../../base/errors.ts";
import type { Serializer } from "../../library/encoding/serializers.ts";

/** Describes what storing the value would change. Undefined if nothing. */
export function alterationOf(value: unknown, serializer: Serializer<unknown>): string | undefined {
  if (value === undefined) return undefined;
  try {
    return differenceOf(
      value,
      serializer.decode(Buffer.from(serializer.encode(value))),
      "the result",
      new Set(),
    );
  } catch (error) {
    // V8's message quotes a function's whole source.
    const [reason] = messageOf(Object(error).cause ?? error).split("\n");
    return `a result of the type ${kindOf(value)} can't be serialized (${reason})`;
  }
}

function differenceOf(value: unknown, copy: unknown, field: string, seen: Set<unknown>): string | undefined {
  if (Object.is(value, copy) || seen.has(value)) return undefined;
  const [before, after] = [kindOf(value), kindOf(copy)];
  if (before !== after) return `the serializer would change ${field} from ${before} to ${after}`;
  if (typeof value !== "object") return `the serializer would change ${field}`;
  seen.add(value);
  const [content, copied] = [contentOf(value!), contentOf(copy!)];
  const isList = Array.isArray(content);
  for (const name of Object.getOwnPropertyNames(content)) {
    if (content[name] === copied[name]) continue;
    const difference = differenceOf(
      content[name],
      copied[name],
      isList ? field : `the field "${name}"`,
      seen,
    );
    if (difference !== undefined) return difference;
  }
  return undefined;
}

function kindOf(value: unknown): string {
  if (value === null) return "null";
  return typeof value === "object"
    ? (Object.getPrototypeOf(value)?.constructor?.name ?? "Object")
    : typeof value;
}

function contentOf(value: object): Record<string, unknown> {
  let content = value;
  if (types.isDate(value)) content = [value.getTime()];
  else if (types.isMap(value) || types.isSet(value)) content = [...value];
  else if (ArrayBuffer.isView(value))
    content = [Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("latin1")];
  return content as Record<string, unknown>;
}
