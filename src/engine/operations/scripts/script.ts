/** The definition of a native script, and the keys and arguments of one call. */
import type { Key } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import type { Result } from "../../results/result.ts";
import { type Access, missingArgument, notANumber, notAnInteger, ScriptError } from "./script-error.ts";
import { ScriptKey } from "./script-key.ts";

export type Handler = (call: NativeCall) => Result;

export type Parameter =
  | "amount"
  | "backoff"
  | "ban"
  | "blockTtl"
  | "limit"
  | "mode"
  | "now"
  | "resultTtl"
  | "since"
  | "token"
  | "ttl"
  | "unit"
  | "value";

export type ErrorLines = Readonly<Partial<Record<Access, number>>>;

export interface NativeScript {
  readonly run: Handler;
  /** The position of each argument, from 0. */
  readonly args?: Readonly<Partial<Record<Parameter, number>>>;
  /** The line number that Redis reports for each kind of failure. Default: 1. */
  readonly lines?: ErrorLines;
  /** Overrides `lines` for failures on the second key. */
  readonly secondKeyLines?: ErrorLines;
}

/** Native scripts by the SHA-1 of the Lua script that they replace. */
export type Catalogue = Readonly<Record<string, NativeScript>>;

/** NaN if the text is missing, blank or not numeric. */
export function parseNumber(text: string | undefined): number {
  return text?.trim() ? Number(text) : Number.NaN;
}

/** Arguments are validated on access, because Redis accepts a malformed argument that a script does not use. */
export class NativeCall {
  readonly keys: readonly ScriptKey[];
  readonly #args: readonly string[];
  readonly #positions: NativeScript["args"];

  constructor(script: NativeScript, keyspace: Keyspace, keys: readonly Key[], args: readonly string[]) {
    this.keys = keys.map((key, index) => new ScriptKey(keyspace, key, index));
    this.#args = args;
    this.#positions = script.args;
  }

  key(index = 0): ScriptKey {
    const key = this.keys[index];
    if (key === undefined) throw new ScriptError(missingArgument);
    return key;
  }

  /** Whether this version of the script has the parameter. */
  takes(name: Parameter): boolean {
    return this.#positions?.[name] !== undefined;
  }

  /** `offset` selects one value of a repeated parameter. */
  optional(name: Parameter, offset = 0): string | undefined {
    const position = this.#positions?.[name];
    return position === undefined ? undefined : this.#args[position + offset];
  }

  text(name: Parameter, offset = 0): string {
    const text = this.optional(name, offset);
    if (text === undefined) throw new ScriptError(missingArgument);
    return text;
  }

  /** Never throws: 0 if the argument is missing or blank, NaN if it is not numeric. */
  lenientNumber(name: Parameter): number {
    return Number(this.optional(name) ?? 0);
  }

  number(name: Parameter): number {
    const number = parseNumber(this.optional(name));
    if (Number.isNaN(number)) throw new ScriptError(notANumber);
    return number;
  }

  integer(name: Parameter): number {
    const number = this.number(name);
    if (!Number.isSafeInteger(number)) throw new ScriptError(notAnInteger);
    return number;
  }
}
