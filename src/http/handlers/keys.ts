/** The routes under `/keys`, for the key browser and `ringcache keys`. Each resolves with its response body. */
import { RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax, noBytes } from "../../cache/keyspace/limits.ts";
import { Code, ofKey, operation } from "../../cache/keyspace/operation.ts";
import { patternSizeBytesMax } from "../../cache/operations/types/glob.ts";
import { clientKey, databaseCount } from "../../storage/databases.ts";
import type { Caller } from "../connection/caller.ts";
import { entryOptionsOf, parametersOf, wholeOfQuery } from "../connection/request.ts";
import { readKeys, readValue, run } from "../keys/browse.ts";
import type { EntryContext } from "./entries.ts";

export const memberCursorMax: number = 2 ** 32 - 1;

export async function listKeys({ door }: EntryContext, caller: Caller, query: string): Promise<object> {
  const [pattern = noBytes] = parametersOf(query, "match");
  if (pattern.length > patternSizeBytesMax)
    throw new RingcacheError("FIELD_INVALID", `The pattern is longer than ${patternSizeBytesMax} bytes.`);
  return await readKeys(door, {
    pattern,
    database: wholeOfQuery(query, "db", databaseCount - 1),
    cursor: wholeOfQuery(query, "cursor", Number.MAX_SAFE_INTEGER),
    isVisible: (key) => caller.hasKey(key),
  });
}

export async function showKey({ door }: EntryContext, caller: Caller, query: string): Promise<object> {
  const page = await readValue(
    door,
    permittedKey(caller, query),
    wholeOfQuery(query, "cursor", memberCursorMax),
  );
  return { found: page !== undefined, ...page };
}

export async function deleteKey({ door }: EntryContext, caller: Caller, query: string): Promise<object> {
  const key = permittedKey(caller, query);
  const [count] = await run(door, [ofKey(Code.delete, key)]);
  return { deleted: count === 1 };
}

export async function expireKey(
  { door, runtime }: EntryContext,
  caller: Caller,
  query: string,
): Promise<object> {
  const key = permittedKey(caller, query);
  if (!parametersOf(query, "ttl")[0]?.toString().trim())
    throw new RingcacheError("FIELD_INVALID", '"ttl" is required; 0 removes the expiry.');
  const { expiry = 0 } = entryOptionsOf(query, runtime.wallMs());
  const [before] = await run(door, [
    ofKey(Code.expiry, key),
    operation(Code.expire, [key], { numbers: [expiry] }),
  ]);
  return { found: before !== -2 };
}

/** The stored key that `id` names. Throws FIELD_INVALID and FORBIDDEN. */
function permittedKey(caller: Caller, query: string): Buffer {
  const id = parametersOf(query, "id")[0]?.toString() ?? "";
  const key = Buffer.from(id, "hex");
  if (id === "" || key.toString("hex") !== id || clientKey(key).length > keySizeBytesMax)
    throw new RingcacheError("FIELD_INVALID", '"id" must be the id of a key, as returned by /keys.');
  caller.mayUse(clientKey(key));
  return key;
}
