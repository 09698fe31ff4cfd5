/** `forget` and `clear` of a backed cache. An unsaved entry is discarded by marking it as saved, which a later write survives. */
import { requireBoolean, requireOptions } from "../../config/options.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { Code, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { markSavedOf, type UnsavedWrite } from "../../engine/operations/backed.ts";
import { tagBytesMax } from "../../storage/extension.ts";
import { Invalidation } from "../../storage/invalidations.ts";
import { type CallOptions, callOptionNames, isOne } from "../options/calls.ts";
import { send } from "../requests/send.ts";
import type { BackedScope } from "./backed-scope.ts";
import { allPartitionsOf, Claims, findUnsaved } from "./claims.ts";
import type { Saver } from "./saver.ts";

export interface ForgetOptions extends CallOptions {
  /** Also drops unsaved entries, whose writes are then lost. A save that has already begun may still succeed. Default: false. */
  readonly discard?: boolean;
}

/** Throws OPTION_INVALID. */
export function discardsWith(options: ForgetOptions, method: string): boolean {
  requireOptions(options, ["discard", ...callOptionNames], method, "{ discard: true }");
  const { discard = false } = options;
  requireBoolean(discard, "discard");
  return discard;
}

export async function forget<V>(
  scope: BackedScope<V>,
  name: string,
  discards: boolean,
  call: CallOptions | undefined,
): Promise<boolean> {
  const key = scope.key(name);
  const write = discards ? await findUnsaved(scope, key, call) : undefined;
  if (write !== undefined) await discard(scope, key, write, call);
  return await scope.execute(ofKey(Code.forgetSaved, key), isOne, call);
}

export async function clear<V>(
  scope: BackedScope<V>,
  saver: Saver<V> | undefined,
  discards: boolean,
  call: CallOptions,
): Promise<void> {
  const { host } = scope;
  await scope.joined(call);
  if (discards) {
    const claims = new Claims(scope, allPartitionsOf(scope), { isForced: true });
    for await (const entries of claims.rounds())
      await Promise.all(entries.map(({ key, write }) => discard(scope, key, write, call)));
    if (claims.error !== undefined) throw claims.error;
    // The caller may empty its table next.
    if (saver !== undefined) await scope.within(saver.idle(), call);
  }
  // A shortened prefix may also drop the saved entries of a similar name, which are only loaded again.
  const name = scope.keyPrefix.subarray(0, tagBytesMax);
  const part = operation(Code.invalidate, [], { flags: Invalidation.clear, name });
  await host.removing(call, (removal) => send(host, removal.requestOf(part), isOne, call));
}

/** The entry expires at once, in case the caller dies before it can drop it. */
function discard<V>(
  scope: BackedScope<V>,
  key: Buffer,
  { version }: UnsavedWrite,
  call: CallOptions | undefined,
): Promise<boolean> {
  return scope.execute(markSavedOf(key, version, fromNow(1)), isOne, call);
}
