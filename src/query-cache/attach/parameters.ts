/** Serializes a call's parameters once, as `pg` does. The application's `prepareValue` need not accept its own results. */
import type { Parameter } from "../analysis/operands.ts";
import type { Call } from "./hooks.ts";

/** Marks an array. Shared by all attachments, because one may pass a call on to another. */
const serialized = Symbol.for("ringcache.serialized");

export function isSerialized(values: unknown): values is Parameter[] {
  return (values as Record<symbol, unknown> | undefined)?.[serialized] === true;
}

/** If `pg` would reject the parameters, returns the reason as a string. */
export function parametersOf({ driver, query }: Call): Parameter[] | string {
  const values = query.values ?? [];
  if (isSerialized(values)) return values;
  try {
    if (Array.isArray(values)) {
      const parameters: Parameter[] & { [serialized]?: true } = [];
      const prepareValue = values.length > 0 ? driver.prepareValue() : undefined;
      for (let i = 0; i < values.length; i++) parameters.push(copyOf(prepareValue!(values[i], i)));
      parameters[serialized] = true;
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
