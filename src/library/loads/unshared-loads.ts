/** Loads for a caller that holds a database connection, and so must not wait for another load or a cache write. */
import { putOf } from "../../cache/operations/types/entries.ts";
import { Status } from "../../cache/operations/types/load-completion.ts";
import { type EntryOptions, putFrom } from "../options/entry-options.ts";
import { hardTimeoutMsOf } from "../options/load-options.ts";
import type { Scope } from "../requests/scope.ts";
import { FirstRead } from "./first-read.ts";
import { tryHit } from "./get-or-set.ts";
import { loadStateOf } from "./load-state.ts";

/** The right to store a value loaded from now on, unless one of its tags is invalidated first. Call one method once. */
export interface Grant {
  /** Logs a failure instead of rejecting. */
  store(text: string, options: EntryOptions): Promise<void>;
  decline(): void;
}

/** The cached text, or a grant on a miss. Undefined if another caller is loading or the cache doesn't answer. */
export type Lookup = string | Grant | undefined;

/** A local hit returns without a promise. Never rejects. */
export function lookUp(scope: Scope<unknown>, key: string): string | Promise<Lookup> {
  const first = new FirstRead(scope, {});
  const found = tryHit(scope, key, first);
  if (typeof found === "string") return found;
  const miss = (): Promise<Lookup> => requestGrant(scope, key, first).catch(() => undefined);
  return Promise.resolve(found).then<Lookup, Lookup>(
    (text) => (typeof text === "string" ? text : miss()),
    miss,
  );
}

async function requestGrant(scope: Scope<unknown>, name: string, first: FirstRead): Promise<Lookup> {
  const { runtime } = scope.host;
  const { loads, unstored } = loadStateOf(scope.host);
  const key = scope.key(name);
  const answer = first.take() ?? loads.request(key, hardTimeoutMsOf(undefined), 0);
  const { status, token } = await answer;
  if (status !== Status.granted) return undefined;
  const decline = (): void => loads.decline(key, answer);
  const store = async (text: string, options: EntryOptions): Promise<void> => {
    try {
      const { bytes, ...encoding } = await scope.codec.encodeForStorage(text);
      await loads.complete(key, putOf(key, bytes, { ...putFrom(options, runtime), ...encoding, token }));
    } catch (error) {
      unstored.add(scope.counts, error);
      decline();
    }
  };
  return { store, decline };
}
