import { expect, test, vi } from "vitest";
import {
  byPosition,
  deltaByPosition,
  type OperationArguments,
} from "../../../tests/support/node/by-position.ts";
import { testStores } from "../../../tests/support/node/stores.ts";
import { Keyspace } from "../keyspace/keyspace.ts";
import { atomicBatchOf, Code } from "../keyspace/operation.ts";
import { execute } from "./execute.ts";
import { SetFlag } from "./types/strings.ts";

const valueBytes = 1024 * 1024;
const large = Buffer.from("large");
const value = (bytes: Buffer | string): OperationArguments => ({
  values: [Buffer.from(bytes)],
  numbers: [0],
});

test("an operation reassembles only the part of a large value that it returns", () => {
  const store = testStores().create({ low: 1, high: 2 });
  store.set(large, Buffer.alloc(valueBytes, "1"), 0);
  const parts = vi.spyOn(store.access.segments, "partOf");
  const keyspace = new Keyspace(store);
  const ofLarge: readonly (readonly [Code, OperationArguments])[] = [
    [Code.length, {}],
    [Code.exists, {}],
    [Code.expiry, {}],
    [Code.version, {}],
    [Code.inspect, {}],
    [Code.guard, { numbers: [0] }],
    [Code.getRange, { numbers: [valueBytes - 10, -1] }],
    [Code.set, { ...value("v"), flags: SetFlag.ifAbsent }],
    [Code.setAll, value("v")],
    [Code.compareAndSet, { values: [Buffer.from("new"), Buffer.from("old")], numbers: [0] }],
    [Code.add, deltaByPosition(1n)],
    [Code.add, deltaByPosition(10n ** 17n)],
    [Code.addFloat, value("1.5")],
  ];
  for (const [code, given] of ofLarge) execute(keyspace, atomicBatchOf([byPosition(code, [large], given)]));
  execute(keyspace, byPosition(Code.scan, [], { numbers: [0, 100], values: [Buffer.from("*")] }));
  const gathered = parts.mock.calls.reduce((sum, [, first, end]) => sum + end - first, 0);
  expect(gathered).toBeLessThanOrEqual(10);
  expect(store.valueLength(large, 0)).toBe(valueBytes);
});
