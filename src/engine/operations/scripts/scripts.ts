/**
 * Native equivalents of the Lua scripts of popular packages, recognised by SHA-1. They are faster than the Lua interpreter.
 */
import { At } from "../../arguments/fields.ts";
import { limitPrefix } from "../../results/result.ts";
import type { Execute } from "../types/strings.ts";
import { collectionLimiters, stringLimiters } from "./limiter-catalogue.ts";
import { collectionLocks, selectingLocks, stringLocks } from "./lock-catalogue.ts";
import { type Catalogue, NativeCall, type NativeScript } from "./script.ts";
import { ScriptError } from "./script-error.ts";

function mapOf(...catalogues: Catalogue[]): ReadonlyMap<string, NativeScript> {
  return new Map(catalogues.flatMap((catalogue) => Object.entries(catalogue)));
}

const nativeScripts = mapOf(stringLimiters, stringLocks, collectionLimiters, collectionLocks);

/** Scripts that SELECT the database given in their first argument. */
export const selecting: ReadonlyMap<string, NativeScript> = mapOf(selectingLocks);

/**
 * When one of these scripts replies 1, the Redis server publishes its first argument to the channel named by its second key.
 * The value is the position of the argument that says PUBLISH or SPUBLISH. A retried unlock publishes again, which is harmless.
 */
export const publishing: ReadonlyMap<string, number> = new Map([
  ["6866459238a13a701d42f4971f12d9f3a50e2442", 3],
  ["605e338249a7a1d40df83b04f7658354f883b41b", 1],
]);

/** `sha`: 40 lowercase hexadecimal digits. */
export function isKnownScript(sha: string): boolean {
  return nativeScripts.has(sha);
}

function lineOf({ lines, secondKeyLines }: NativeScript, { access, keyIndex }: ScriptError): number {
  if (access === undefined) return 1;
  return (keyIndex === 1 ? secondKeyLines?.[access] : undefined) ?? lines?.[access] ?? 1;
}

/** Runs a native script. */
export const script: Execute<"script"> = (keyspace, { keys, values }) => {
  const sha = values[At.script.sha]!.latin1;
  const args = values.slice(At.script.args).map(({ latin1 }) => latin1);
  const native = nativeScripts.get(sha);
  if (native === undefined) return { failure: "NOSCRIPT No matching script. Please use EVAL." };
  try {
    return native.run(new NativeCall(native, keyspace, keys, args));
  } catch (error) {
    if (!(error instanceof ScriptError)) throw error;
    const location = `user_script:${lineOf(native, error)}`;
    // In Redis this is a Lua runtime error, which also starts with its location.
    const message = error.access === "parse" ? `ERR ${location}: ${error.message}` : error.message;
    return { failure: `${message} script: ${sha}, on @${location}.` };
  }
};

/** Any other script. The limit failure makes the client's node run it instead. */
export const evaluate: Execute<"evaluate"> = (keyspace, operation) =>
  keyspace.host?.scripts?.run(keyspace, operation) ?? {
    failure: `${limitPrefix}the key's owner does not run Lua`,
  };
