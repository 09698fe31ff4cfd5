/**
 * Executes operations on an owner's store and replicates their effects, asserting that owner and replica stay
 * identical.
 */
import { expect } from "vitest";
import { decodeEffects, encodeEffects } from "../../../src/engine/keyspace/effects.ts";
import { Keyspace } from "../../../src/engine/keyspace/keyspace.ts";
import { atomicBatchOf, Code, type Operation } from "../../../src/engine/keyspace/operation.ts";
import {
  decodeOperations,
  operationsSizeBytes,
  putOperations,
} from "../../../src/engine/operations/codec.ts";
import { execute } from "../../../src/engine/operations/execute.ts";
import { decodeResult, putResult, type Result, resultSizeBytes } from "../../../src/engine/results/result.ts";
import type { Partition } from "../../../src/node/partition/partition.ts";
import { applyEffects, isApplicable } from "../../../src/node/replication/apply.ts";
import { Span } from "../../../src/storage/span.ts";
import { type Plain, plain } from "./ask.ts";
import { byPosition, type OperationArguments } from "./by-position.ts";
import { testStores } from "./stores.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

export function encodedOperations(operations: readonly Operation[]): Buffer {
  const buffer = Buffer.alloc(operationsSizeBytes(operations));
  expect(putOperations(buffer, 0, operations)).toBe(buffer.length);
  return buffer;
}

export function encodedResult(result: Result): Buffer {
  const buffer = Buffer.alloc(resultSizeBytes(result));
  expect(putResult(buffer, 0, result)).toBe(buffer.length);
  return buffer;
}

/** Embeds the bytes in a larger buffer, as in a client's request, to catch reads outside the span. */
function embedded({ buffer }: Span): Span {
  const around = bytes("\n");
  return new Span().of(Buffer.concat([around, buffer, around]), 1, 1 + buffer.length);
}

/** An owner's store, and a replica's store that receives the effects of each atomic batch. */
export class PartitionPair {
  readonly owner = testStores().create({ low: 1, high: 2 });
  readonly replica = testStores().create({ low: 3, high: 4 });
  readonly keyspace = new Keyspace(this.owner);
  nowMs = 1_000;
  /** The size of the values that the last batch sent to the replica. */
  effectBytes = 0;
  /** The number of its effects. */
  effectCount = 0;
  #lsn = 0;

  run(...parts: Operation[]): Plain[] {
    const { keyspace } = this;
    keyspace.begin(this.nowMs, ++this.#lsn, true);
    const sent = decodeOperations(encodedOperations(parts));
    const results = execute(
      keyspace,
      atomicBatchOf(sent.map((part) => ({ ...part, values: part.values.map(embedded) }))),
    );
    const { answer, effects } = decodeEffects(encodeEffects(encodedResult(results), keyspace.effects));
    expect(effects).toHaveLength(keyspace.changes);
    const replica = { store: this.replica } as Partition;
    for (const effect of effects) expect(isApplicable(replica, effect, true)).toBe(true);
    applyEffects(replica, effects, this.#lsn);
    expect(this.replica.digest()).toBe(this.owner.digest());
    // Apply the effects again, as on a syncing replica whose snapshot already includes them.
    applyEffects(replica, effects, this.#lsn);
    expect(this.replica.digest()).toBe(this.owner.digest());
    this.effectCount = effects.length;
    this.effectBytes = effects.reduce((sum, { value }) => sum + value.length, 0);
    return plain(decodeResult(answer)) as Plain[];
  }

  one(code: Code, keys: string[], given: OperationArguments = {}): Plain {
    return this.run(byPosition(code, keys.map(bytes), given))[0]!;
  }

  set(key: string, value: string, flags = 0, expiresAtMs = 0): Plain {
    return this.one(Code.set, [key], { values: [bytes(value)], numbers: [expiresAtMs], flags });
  }

  get(key: string): Plain {
    return this.one(Code.get, [key]);
  }
}
