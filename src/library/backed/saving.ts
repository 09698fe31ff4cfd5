/** One call of the application's `save`. */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { raceTimeout } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import { markSavedOf, type UnsavedWrite } from "../../engine/operations/backed.ts";
import { isNegative, type Version } from "../../engine/operations/types/entries.ts";
import { tokenAtTime } from "../../ring/partition-map/tokens.ts";
import { spanOf } from "../../storage/span.ts";
import { versionText } from "../encoding/versions.ts";
import { send } from "../requests/send.ts";
import type { BackedScope } from "./backed-scope.ts";
import type { UnsavedChange } from "./options.ts";

export const saveMsMax = 30_000;
/** The limit on an error's text in a message to an owner. */
export const messageCharsMax = 500;

/** Rejects if the value can't be decoded. An entry from below feature level 10 has no write time, and keeps its own version. */
export async function changeOf<V>(
  scope: BackedScope<V>,
  key: string,
  write: UnsavedWrite,
): Promise<UnsavedChange<V>> {
  const { writtenUs = 0, deletedUs, firstUs, origin } = write.times ?? {};
  const version =
    writtenUs === 0 ? versionText({ ...write.version, isStale: false }) : tokenAtTime(writtenUs);
  if (isNegative(write)) return { key, version };
  if (!scope.rules.savesBytes) await scope.sourceCheck?.prepare(false);
  const bytes = await scope.codec.unpack(write);
  const value = scope.rules.savesBytes ? undefined : scope.codec.decode(spanOf(bytes), key);
  if (scope.rules.table === undefined) return { key, value: value as V, version };
  const deletedVersion = deletedUs ? tokenAtTime(deletedUs) : undefined;
  const firstVersion = firstUs ? tokenAtTime(firstUs) : undefined;
  return { key, value: value as V, version, deletedVersion, firstVersion, origin, bytes };
}

/**
 * Resolves with the keys that must be loaded again, and rejects with SAVE_FAILED. The order of the keys keeps concurrent
 * saves from deadlocking in the database.
 */
export async function saveChanges<V>(
  scope: BackedScope<V>,
  changes: readonly UnsavedChange<V>[],
): Promise<ReadonlySet<string>> {
  const {
    rules: { save, table },
    sourceCheck,
  } = scope;
  try {
    if (table !== undefined) await sourceCheck!.prepare(false);
    const saving = Promise.resolve(save(changes.toSorted((a, b) => (a.key < b.key ? -1 : 1))));
    const result = await raceTimeout(scope.host.runtime, saving, saveMsMax, () => {
      throw new Error(`it took over ${saveMsMax / 1_000} s`);
    });
    if (table === undefined) return new Set();
    // The save may have reached another server.
    await sourceCheck!.prepare(false);
    return result instanceof Set ? result : new Set();
  } catch (cause) {
    throw saveError(scope, changes.length === 1 ? changes[0]!.key : undefined, cause);
  }
}

/** Never rejects: if it fails, the entry is only saved once more. With `isOutdated`, the entry is then dropped. */
export async function markSaved<V>(
  { host, rules }: BackedScope<V>,
  key: Buffer,
  version: Version,
  isOutdated: boolean,
): Promise<void> {
  try {
    await send(host, markSavedOf(key, version, rules.expiry), ignored);
    if (isOutdated) await send(host, ofKey(Code.forgetSaved, key), ignored);
  } catch {}
}

/** Saves one committed write. Rejects with SAVE_FAILED. */
export async function saveWrite<V>(scope: BackedScope<V>, name: string, write: UnsavedWrite): Promise<void> {
  const change = await changeOf(scope, name, write).catch((cause) => {
    throw saveError(scope, name, cause);
  });
  const outdated = await saveChanges(scope, [change]);
  await markSaved(scope, scope.key(name), write.version, outdated.has(name));
}

export function saveError(
  { namespace }: { readonly namespace: string },
  key: string | undefined,
  cause: unknown,
): RingcacheError {
  const what = key === undefined ? "entries" : described(key);
  const message = `could not save ${what} of "${namespace}": ${reasonOf(cause)}`;
  return new RingcacheError("SAVE_FAILED", message, { cause, outcome: "unknown" });
}

/** A refused connection is often an `AggregateError` with a code but no message. */
export function reasonOf(cause: unknown): string {
  return (messageOf(cause) || String((cause as { code?: unknown }).code)).slice(0, messageCharsMax);
}

function ignored(): void {}
