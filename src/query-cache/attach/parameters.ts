/** Serializes a call's parameters once, as `pg` does. The application's `prepareValue` need not accept its own results. */
import type { Parameter } from "../analysis/operands.ts";
import type { Call } from "./hooks.ts";

/** Shared by all attachments, because one may pass a call on to another. */
const serialized = new WeakSet<object>();

export function isSerialized(values: unknown): values is Parameter[] {
  return serialized.has(values as object);
}

/** If `pg` would reject the parameters, returns the reason as a string. */
export function parametersOf({ driver, query }: Call): Parameter[] | string {
  const values = query.values ?? [];
  if (isSerialized(values)) return values;
  try {
    const parameters = Array.isArray(values)
      ? Array.from(values, driver.prepareValue()).map(copyOf)
      : undefined;
    if (parameters !== undefined) {
      serialized.add(parameters);
      return parameters;
    }
  } catch {}
  return "its parameters are invalid";
}

function copyOf(value: unknown): Parameter {
  if (typeof value === "string" || value === null || value === undefined) return value ?? null;
  if (value instanceof Buffer) return Buffer.from(value);
  throw new TypeError("a parameter must become a string, a Buffer or null");
}
