/** Operations on HyperLogLogs. Results and failures match the corresponding Redis commands. */
import { type Key, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { type Failure, ok, wrongType } from "../../results/result.ts";
import type { Execute } from "../types/strings.ts";
import {
  cachedCardinality,
  cardinalityAt,
  emptySketch,
  encodeSketch,
  headerBytes,
  isDense,
  isSketch,
  mergeInto,
  sketchBytesMax,
  updatedDense,
} from "./format.ts";
import { applyUpdates, estimate, type Registers, registerCount } from "./registers.ts";

const notASketch: Failure = { failure: "WRONGTYPE Key is not a valid HyperLogLog string value." };
const corrupt: Failure = { failure: "INVALIDOBJ Corrupted HLL object detected" };

/** The union of several sketches. */
export class Union {
  readonly registers: Registers = new Uint8Array(registerCount);
  /** As in Redis, a dense source makes the result dense. */
  #isSparse = true;

  /** False if the sketch is corrupt. */
  add(sketch: Buffer): boolean {
    this.#isSparse &&= !isDense(sketch);
    return mergeInto(this.registers, sketch);
  }

  /** `before`: the sketch that it replaces. */
  encode(before: Buffer = emptySketch): Buffer {
    return encodeSketch(this.registers, before, this.#isSparse);
  }
}

/** Returns 1 if the sketch is new or has changed, else 0. */
export const sketchAdd: Execute<"sketchAdd"> = (keyspace, { keys, values }) => {
  const updates = values[At.sketchAdd.updates]!.buffer;
  const before = sketchUnder(keyspace, keys[0]!);
  if (before !== undefined && "failure" in before) return before;
  if (before !== undefined && updates.length === 0) return 0;
  let after: Buffer | undefined;
  if (before !== undefined && isDense(before)) after = updatedDense(before, updates);
  else {
    const union = new Union();
    if (!union.add(before ?? emptySketch)) return corrupt;
    if (applyUpdates(union.registers, updates) || before === undefined) after = union.encode(before);
  }
  if (after === undefined) return 0;
  store(keyspace, keys[0]!, before, after);
  return 1;
};

/** The cardinality. It is cached in the sketch, as in Redis, so that both hold the same bytes. */
export const sketchCount: Execute<"sketchCount"> = (keyspace, { keys }) => {
  const sketch = sketchUnder(keyspace, keys[0]!);
  if (sketch === undefined) return 0;
  if ("failure" in sketch) return sketch;
  const cached = cachedCardinality(sketch);
  if (cached !== undefined) return cached;
  const union = new Union();
  if (!union.add(sketch)) return corrupt;
  const cardinality = estimate(union.registers);
  const bytes = Buffer.allocUnsafe(headerBytes - cardinalityAt);
  bytes.writeBigInt64LE(cardinality);
  // Caching the cardinality sends no keyspace notification.
  keyspace.by = undefined;
  keyspace.patch(keys[0]!, cardinalityAt, bytes.length, spanOf(bytes));
  return cardinality;
};

/** The union of all keys, as a sketch. */
export const sketchUnion: Execute<"sketchUnion"> = (keyspace, { keys }) => {
  const union = unionOf(keyspace, keys);
  return union instanceof Union ? spanOf(union.encode()) : union;
};

/** Stores the union of all keys and the given sketches at the first key. Returns OK. */
export const sketchMerge: Execute<"sketchMerge"> = (keyspace, { keys, values }) => {
  const union = unionOf(keyspace, keys);
  if (!(union instanceof Union)) return union;
  for (const { buffer } of values) union.add(buffer);
  const before = keyspace.peek(keys[0]!)?.stored;
  store(keyspace, keys[0]!, before, union.encode(before));
  return ok;
};

function unionOf(keyspace: Keyspace, keys: readonly Key[]): Union | Failure {
  const union = new Union();
  for (const key of keys) {
    const sketch = sketchUnder(keyspace, key);
    if (sketch === undefined) continue;
    if ("failure" in sketch) return sketch;
    if (!union.add(sketch)) return corrupt;
  }
  return union;
}

/**
 * The sketch at the key, valid until the next change; undefined if there is none. An overlong value is read
 * only far enough to show that it is corrupt.
 */
function sketchUnder(keyspace: Keyspace, key: Key): Buffer | Failure | undefined {
  if (!keyspace.lookUp(key)) return undefined;
  if (keyspace.isOpaque) return wrongType;
  const { buffer } = keyspace.part(0, Math.min(keyspace.valueBytes, sketchBytesMax + 1));
  return isSketch(buffer) ? buffer : notASketch;
}

/** Replicates only the header and the range of registers that differs. */
function store(keyspace: Keyspace, key: Key, before: Buffer | undefined, after: Buffer): void {
  if (before === undefined) {
    keyspace.set(key, spanOf(after), 0);
    return;
  }
  const shorter = Math.min(before.length, after.length);
  let [place, rest] = [headerBytes, 0];
  while (place < shorter && before[place] === after[place]) place++;
  while (place + rest < shorter && before[before.length - 1 - rest] === after[after.length - 1 - rest])
    rest++;
  keyspace.patchEach(key, [
    { place: 0, removed: headerBytes, bytes: after.subarray(0, headerBytes) },
    { place, removed: before.length - rest - place, bytes: after.subarray(place, after.length - rest) },
  ]);
}
