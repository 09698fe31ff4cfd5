/** Calls of the library, as an application in the node's process makes them. */
import { fromNow } from "../../../src/engine/keyspace/expiry.ts";
import { noBytes } from "../../../src/engine/keyspace/limits.ts";
import { atomicBatchOf, Code, operation, type Request } from "../../../src/engine/keyspace/operation.ts";
import { putOf } from "../../../src/engine/operations/types/entries.ts";
import type { Cache } from "../../../src/library/cache.ts";
import type { Serializer } from "../../../src/library/encoding/serializers.ts";
import type { NodeHandle } from "../../../src/library/node/node-handle.ts";
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";
import { Invalidation } from "../../../src/storage/invalidations.ts";
import type { Step } from "../checks/linearizability.ts";
import type { Values } from "./keys.ts";

/** One byte per character, matching the simulated Redis requests. */
export const latin1: Serializer<string> = {
  encode: (text) => Buffer.from(text, "latin1"),
  decode: (bytes) => bytes.toString("latin1"),
};

const tag = Buffer.from("tag");

/**
 * Executes a single step, or an atomic invalidation of a partition's keys. Resolves with the steps and their
 * results.
 */
export async function executeSteps(
  cache: Cache<string>,
  handle: NodeHandle,
  steps: readonly Step[],
  values: Values,
): Promise<readonly Step[]> {
  const [first] = steps as readonly [Step];
  if (first.kind === "untag" || first.kind === "drop") {
    const isClear = first.kind === "drop";
    const flags = isClear ? Invalidation.clear : Invalidation.deleteTag;
    const invalidate = operation(Code.invalidate, [], { flags, name: isClear ? noBytes : tag });
    const partition = partitionOf(slotOf(Buffer.from(first.on)), handle.facts.partitionCount);
    await execute(handle, atomicBatchOf([invalidate], partition));
    return steps;
  }
  if (first.kind !== "set" || first.isTagged !== true) return [await executeStep(cache, first, values)];
  const expiry = first.ttlMs ? fromNow(first.ttlMs) : 0;
  const value = latin1.encode(values.textOf(first.value));
  await execute(handle, putOf(Buffer.from(first.on), value, { expiry, tags: [tag] }));
  return steps;
}

function execute(handle: NodeHandle, request: Request): Promise<void> {
  return new Promise((resolve, reject) => {
    handle.execute(request, (error) => (error === undefined ? resolve() : reject(error)));
  });
}

async function executeStep(cache: Cache<string>, step: Step, values: Values): Promise<Step> {
  const { on } = step;
  switch (step.kind) {
    case "get": {
      const text = await cache.get(on);
      return { ...step, result: text === undefined ? undefined : values.nameOf(text) };
    }
    case "has":
      return { ...step, result: await cache.has(on) };
    case "delete":
      return { ...step, result: await cache.delete(on) };
    case "set":
      await cache.set(on, values.textOf(step.value), { ttl: (step.ttlMs ?? 0) / 1_000 });
      return step;
    case "cas": {
      const expected = step.expected === undefined ? undefined : values.textOf(step.expected);
      const ttl = (step.ttlMs ?? 0) / 1_000;
      return { ...step, result: await cache.compareAndSet(on, expected, values.textOf(step.value), { ttl }) };
    }
    default:
      throw new Error(`the library has no ${step.kind}`);
  }
}
