/** One call of the application's `save`. */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { raceTimeout } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import { type Found, isNegative, type Version } from "../../engine/operations/types/entries.ts";
import { spanOf } from "../../storage/span.ts";
import { versionText } from "../encoding/versions.ts";
import type { Scope } from "../requests/scope.ts";
import type { BackedRules, UnsavedChange } from "./options.ts";

const saveMsMax = 30_000;
/** The limit on an error's text in a message to an owner. */
export const messageCharsMax = 500;

export type StoredValue = Pick<Found, "value" | "flags" | "plainBytes">;

/** Rejects if the value can't be decoded. */
export async function changeOf<V>(
  { codec }: Scope<V>,
  key: string,
  stored: StoredValue,
  written: Version,
): Promise<UnsavedChange<V>> {
  const version = versionText(written);
  if (isNegative(stored)) return { key, version };
  return { key, value: codec.decode(spanOf(await codec.unpack(stored)), key), version };
}

/** Rejects with SAVE_FAILED. The order of the keys keeps concurrent saves from deadlocking in the database. */
export async function saveChanges<V>(
  scope: Scope<V>,
  { save }: BackedRules<V>,
  changes: readonly UnsavedChange<V>[],
): Promise<void> {
  try {
    const saving = Promise.resolve(save(changes.toSorted((a, b) => (a.key < b.key ? -1 : 1))));
    await raceTimeout(scope.host.runtime, saving, saveMsMax, () => {
      throw new Error(`it took over ${saveMsMax / 1_000} s`);
    });
  } catch (cause) {
    throw saveError(scope, changes.length === 1 ? changes[0]!.key : undefined, cause);
  }
}

export function saveError(
  { namespace }: Scope<unknown>,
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
