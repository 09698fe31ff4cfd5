/** A codec that also refuses the class instances which a custom serializer would alter, as the built-in ones do themselves. */
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { Codec, type Encoded } from "./codec.ts";
import { isBuiltIn } from "./serializers.ts";

export class ExactCodec<V> extends Codec<V> {
  /** Throws FIELD_INVALID, besides the errors of any codec. */
  override encode(value: V): Encoded {
    const encoded = super.encode(value);
    if (isBuiltIn(this.serializer)) return encoded;
    const given = classesIn(value);
    if (given.size === 0) return encoded;
    const kept = classesIn(this.decodeRetained(encoded.bytes, ""));
    const lost = [...given].find((name) => !kept.has(name));
    if (lost === undefined) return encoded;
    const message = `the serializer doesn't preserve an instance of ${lost}, so it would come back as another value: convert it to plain data`;
    throw new RingcacheError("FIELD_INVALID", message);
  }
}

/** The classes of the value's parts, other than plain objects and arrays. They are named, because prototypes differ between realms. */
function classesIn(value: unknown): Set<string> {
  const seen = new Set<object>();
  const classes = new Set<string>();
  const visit = (part: unknown): void => {
    if (typeof part !== "object" || part === null || seen.has(part)) return;
    seen.add(part);
    const name = classOf(part);
    if (name !== "Object" && name !== "Array") classes.add(name);
    if (name === "Array" || (name !== "Object" && (types.isMap(part) || types.isSet(part))))
      for (const element of part as Iterable<unknown>) visit(element);
    else if (name !== "Uint8Array") for (const field in part) visit((part as Record<string, unknown>)[field]);
  };
  visit(value);
  return classes;
}

/** All views of bytes count as one class. */
function classOf(part: object): string {
  if (part.constructor === Object) return "Object";
  if (Array.isArray(part)) return "Array";
  return ArrayBuffer.isView(part)
    ? "Uint8Array"
    : (Object.getPrototypeOf(part)?.constructor?.name ?? "Object");
}
