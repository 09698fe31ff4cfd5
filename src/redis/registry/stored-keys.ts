/** Maps the keys of a request to the stored keys of its database. Planners and handlers see only stored keys. */
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { databaseCount, hasPrefix, storedKey } from "../../storage/databases.ts";
import { integerOf } from "../../storage/integer.ts";
import { notAnInteger, wordOf } from "../resp/numbers.ts";
import type { CommandSpec } from "./command-table.ts";
import { keyPositions } from "./key-positions.ts";

export const longKey = "ERR the key is longer than 64 KiB";

/** Returns the database that an argument names, or an error message. */
export function parseDatabase(argument: Buffer): number | string {
  const number = integerOf(argument);
  if (number === undefined) return notAnInteger;
  return number >= 0 && number < databaseCount ? Number(number) : "ERR DB index is out of range";
}

/** The values of COPY's DB options. The last one applies. */
export function copyDatabases(args: readonly Buffer[]): Buffer[] {
  return args.filter((_, i) => i > 3 && wordOf(args[i - 1]) === "DB");
}

/** Returns an error message if one of the client's keys can't be stored. */
export function keysRefusal(spec: CommandSpec, args: readonly Buffer[]): string | undefined {
  if (spec.onlyKey > 0) return keyRefusal(args[spec.onlyKey]!);
  if (!args.some(keyRefusal)) return undefined;
  // An invalid key count is reported by the handler.
  for (const i of keyPositions(spec, args) ?? []) {
    const refused = keyRefusal(args[i]!);
    if (refused !== undefined) return refused;
  }
  return undefined;
}

function keyRefusal(key: Buffer): string | undefined {
  if (key.length > keySizeBytesMax) return longKey;
  return hasPrefix(key) ? "ERR this key prefix is reserved for internal use" : undefined;
}

/** Call it once per request, after the permission check and {@link keysRefusal}. A reply that names a key uses `clientKey`. */
export function storedArgs(spec: CommandSpec, args: readonly Buffer[], database: number): readonly Buffer[] {
  const target = spec.name === "copy" ? copyDatabases(args).map(parseDatabase).at(-1) : undefined;
  if (!spec.hasKeys || (database === 0 && target === undefined && !args.some(isEmpty))) return args;
  const stored = args.slice();
  for (const i of keyPositions(spec, args) ?? []) stored[i] = storedKey(database, args[i]!);
  if (typeof target === "number") stored[2] = storedKey(target, args[2]!);
  return stored;
}

function isEmpty({ length }: Buffer): boolean {
  return length === 0;
}
