/** Serializes a factory's exception for the callers that wait for its load in other processes. */
import { isError } from "../../base/errors.ts";

type Scalar = string | number | boolean | null;

interface Thrown {
  /** The thrown value, unless it was an object. */
  readonly scalar?: Scalar;
  readonly isError?: boolean;
  readonly fields?: Readonly<Record<string, Scalar>>;
  readonly cause?: Thrown;
}

/** Fields that are read by name, because they are often inherited or not enumerable (`http-errors`, `DOMException`). */
const usualFields = ["name", "message", "code", "status", "statusCode", "expose"];
const fieldsMax = 32;
const textLengthMax = 8_192;
const causesMax = 3;
const builtIns: Readonly<Record<string, ErrorConstructor>> = { RangeError, SyntaxError, TypeError };

/** Keeps scalar fields and the chain of causes. Other fields may hold anything, such as a socket or credentials. */
export function encodeThrown(thrown: unknown): string {
  return JSON.stringify(thrownOf(thrown, causesMax));
}

/** Restores an error as a built-in `Error` with the same fields, because its class may not exist in this process. */
export function decodeThrown(text: string): unknown {
  return restoreThrown(JSON.parse(text) as Thrown);
}

function thrownOf(thrown: unknown, causes: number): Thrown {
  if (typeof thrown !== "object" || thrown === null) return { scalar: scalarOf(thrown) ?? null };
  const names = [...new Set([...usualFields, ...Object.keys(thrown)])].filter((name) => name !== "cause");
  const fields = names
    .map((name) => [name, scalarOf(fieldOf(thrown, name))] as const)
    .filter(([, value]) => value !== undefined);
  const cause = causes > 0 ? fieldOf(thrown, "cause") : undefined;
  return {
    isError: isError(thrown),
    fields: Object.fromEntries(fields.slice(0, fieldsMax)) as Record<string, Scalar>,
    ...(cause !== undefined && { cause: thrownOf(cause, causes - 1) }),
  };
}

function fieldOf(object: object, name: string): unknown {
  try {
    return Reflect.get(object, name);
  } catch {
    // A getter that throws must not hide the original failure.
    return undefined;
  }
}

function scalarOf(value: unknown): Scalar | undefined {
  if (typeof value === "string") return value.slice(0, textLengthMax);
  return value === null || typeof value === "number" || typeof value === "boolean" ? value : undefined;
}

function restoreThrown({ scalar, isError, fields, cause }: Thrown): unknown {
  if (fields === undefined) return scalar;
  const options = cause && { cause: restoreThrown(cause) };
  if (isError !== true) return { ...fields, ...options };
  const { name, message, ...others } = fields;
  const BuiltIn = Object.hasOwn(builtIns, `${name}`) ? builtIns[`${name}`]! : Error;
  const error = new BuiltIn(`${message ?? ""}`, options);
  return Object.assign(error, error.name === name ? others : { name, ...others });
}
