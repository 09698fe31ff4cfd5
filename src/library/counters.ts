/** `increment`: atomic counters, which are updated on the key's owner. */
import { RingcacheError } from "../base/errors.ts";
import { described, requireOptions, withDefaults } from "../config/options.ts";
import type { AtomicBatch, OperationOf, ResultOf } from "../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, type Operation, operation } from "../engine/keyspace/operation.ts";
import { type Put, putOf, storedOf } from "../engine/operations/types/entries.ts";
import { ExpireFlag } from "../engine/operations/types/keys.ts";
import { deltaOf } from "../engine/operations/types/strings.ts";
import { isFailure, isWrongType, type Result, wrongTypeError } from "../engine/results/result.ts";
import { opaqueFlags } from "../storage/extension.ts";
import { structuredSerializer } from "./encoding/serializers.ts";
import { find } from "./entries.ts";
import type { CallOptions } from "./options/calls.ts";
import { exactly, preservedOptionsOf, type SetOptions, setOptionNamesOf } from "./options/entry-options.ts";
import type { Scope } from "./requests/scope.ts";
import type { Limits } from "./requests/send.ts";
import { tooManyConflicts, updateAttemptsMax } from "./updates/updates.ts";

const zero = Buffer.from("0");
const negativeZero = Buffer.from("-0");

/** See `Cache.increment`. */
export async function increment(
  scope: Scope<unknown>,
  key: string,
  by: number,
  options: SetOptions | undefined,
): Promise<number> {
  if (!Number.isSafeInteger(by)) {
    throw new RingcacheError("FIELD_INVALID", `increment requires a whole number, not ${described(by)}`);
  }
  if (options !== undefined)
    requireOptions(options, setOptionNamesOf("increment"), "increment", "{ ttl: 60 }");
  // Defaults that suit cached values would lengthen or shorten the counter's window.
  const overrides = options?.ttl === undefined ? { jitter: 0 } : exactly(0);
  const put = scope.put(withDefaults<SetOptions>(overrides, options), "increment");
  const bytes = scope.key(key);
  // Only a structured number has to be rewritten, which takes further requests.
  const access = scope.codec.serializer === structuredSerializer ? "increment" : "write";
  const ordered = { target: scope.prefix + key, limits: options, after: scope.untilJoined(options) };
  return await scope.order.run({ access, ...ordered }, (rest) => {
    const request = atomicBatchOf(incrementOperationsOf(bytes, by, put, scope.host.hasLevel11));
    return sendIncrement(scope, key, request, rest);
  });
}

async function sendIncrement(
  scope: Scope<unknown>,
  key: string,
  request: AtomicBatch<readonly [Result, ResultOf<"add">, ...Result[]]>,
  options: Limits | undefined,
): Promise<number> {
  for (let round = 1; round <= updateAttemptsMax; round++) {
    try {
      return await scope.execute(request, ([, sum]) => sumOf(key, sum), options);
    } catch (error) {
      if (!(await isRewritable(scope, key, error as RingcacheError, options))) throw error;
    }
    await rewriteAsCounter(scope, key, options);
  }
  throw tooManyConflicts();
}

async function isRewritable(
  scope: Scope<unknown>,
  name: string,
  { code, outcome }: RingcacheError,
  call?: CallOptions,
): Promise<boolean> {
  if (code !== "FIELD_INVALID" || outcome !== "none") return code === "WRONG_TYPE";
  return (await find(scope, scope.key(name), call))?.value.equals(negativeZero) === true;
}

/** Builds the operations that create a counter with `put` if it is missing, and add to it. The second returns the sum. */
function incrementOperationsOf(
  key: Buffer,
  by: number,
  put: Put,
  sharesCounter: boolean,
): readonly [Operation, OperationOf<"add">, ...Operation[]] {
  const { expiry = 0 } = put;
  const create = putOf(key, zero, {
    ...put,
    if: "absent",
    isDated: true,
    isWithinSchema: true,
    sharesCounter,
  });
  const add = operation(Code.add, [key], deltaOf(BigInt(by)));
  return expiry === 0
    ? [create, add]
    : [create, add, operation(Code.expire, [key], { expiry, flags: ExpireFlag.ifNone })];
}

export function sumOf(key: string, sum: ResultOf<"add"> | null): number {
  if (isFailure(sum)) throw isWrongType(sum) ? wrongTypeError() : notAnIntegerError(key);
  if (typeof sum === "number" && !Number.isInteger(sum)) throw notAnIntegerError(key);
  if (typeof sum === "bigint" && BigInt(Number(sum)) !== sum) throw inexactSumError(key, sum);
  return Number(sum);
}

/**
 * The owner can increment only decimal text, so this rewrites -0 or a structured or compressed integer in that
 * form. Throws WRONG_TYPE for a collection.
 */
async function rewriteAsCounter(scope: Scope<unknown>, name: string, call?: CallOptions): Promise<void> {
  const key = scope.key(name);
  const found = await find(scope, key, call);
  if (found === undefined || found.isStale) return;
  if ((found.flags & opaqueFlags) === 0 && !found.value.equals(negativeZero)) return;
  const bytes = await scope.codec.unpack(found);
  let value: unknown;
  try {
    value = structuredSerializer.decode(bytes);
  } catch {
    throw notAnIntegerError(name);
  }
  if (!Number.isSafeInteger(value)) throw notAnIntegerError(name);
  const put = { ...preservedOptionsOf(found, {}), isDated: true, if: found.version };
  await scope.execute(putOf(key, Buffer.from(`${value}`), put), storedOf, call);
}

function notAnIntegerError(key: string): RingcacheError {
  return new RingcacheError("FIELD_INVALID", `the value of ${described(key)} isn't a whole number`);
}

/** The error for a 64-bit sum that a number can't hold. Its outcome is `unknown` so that callers don't retry. */
function inexactSumError(key: string, sum: bigint): RingcacheError {
  const message = `${described(key)} was incremented to ${sum}, which a number can't represent exactly`;
  return new RingcacheError("FIELD_INVALID", message, { outcome: "unknown" });
}
