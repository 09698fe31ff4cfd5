/** Tests that batched requests have the same guarantees as single ones. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { plain } from "../../../tests/support/node/ask.ts";
import { ServedPartition } from "../../../tests/support/node/served-partition.ts";
import { a, b } from "../../../tests/support/ring/owner.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import { emptyMap } from "../../ring/partition-map/partition-map.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { Batch } from "./batch.ts";
import { ClientAnswer } from "./client-answer.ts";

const key = Buffer.from("k");
const value = Buffer.from("v");

let isLeased: boolean;
let partition: ServedPartition;
let batch: Batch;
let reported: [number: number, what: unknown][];

const listener = {
  done: (number: number, result: Parameters<typeof plain>[0]) => void reported.push([number, plain(result)]),
  failed: (number: number, { code }: { code: string }) => void reported.push([number, code]),
};

beforeEach(() => {
  isLeased = true;
  reported = [];
  const ring = {
    nodeId: a.id,
    config: { partitions: 1, requestDeadlineMs: 5_000 },
    map: { ...emptyMap(1), members: [a, b] },
    get leaseLeftMs() {
      return isLeased ? 1 : 0;
    },
    serves: (_partition: number, leased: boolean) => leased,
    partitionFor: () => 0,
    nodeForPartition: () => a.id,
    on: () => {},
    relay: { handle: () => {}, reaches: () => false },
  };
  partition = new ServedPartition(ring);
  batch = new Batch(partition.router, Via.redis);
});
afterEach(() => partition.close());

function set(): void {
  batch.add(Code.set, Buffer.concat([key, value]), 0, key.length);
  batch.setValue(key.length, key.length + value.length);
}

test("a batched write, and a read of its key, are answered only once the replica has the write", () => {
  const replica = partition.addReplica();
  set();
  batch.add(Code.get, key, 0, key.length);
  batch.add(Code.get, value, 0, value.length);
  batch.prepare();
  expect([0, 1, 2].map((i) => batch.submit(i, listener, i) === undefined)).toEqual([false, false, true]);
  expect([batch.mayRead(1), batch.mayRead(2)]).toEqual([false, true]);
  expect(batch.end()).toBe(true);
  expect(reported).toEqual([[2, null]]);
  replica.confirmed(1);
  expect(reported.slice(1)).toEqual([
    [0, "OK"],
    [1, "v"],
  ]);
});

test("keys of one slot aren't written one by one if a replica could be promoted in between", () => {
  const names = ["{k}1", "{k}2", "other"].map((name) => Buffer.from(name));
  const mayWriteEach = (): boolean[] => {
    for (const name of names) batch.add(Code.set, name, 0, name.length);
    batch.prepare();
    const found = [batch.mayWriteEach(0, 1), batch.mayWriteEach(0, 2), batch.mayWriteEach(0, 3)];
    batch.end();
    return found;
  };
  expect(mayWriteEach()).toEqual([true, true, true]);
  partition.addReplica();
  expect(mayWriteEach()).toEqual([true, false, true]);
});

test("a pending answer can be redirected to another listener", () => {
  const replica = partition.addReplica();
  set();
  batch.prepare();
  batch.submit(0, { done() {}, failed() {} }, 7)!.listener = listener;
  batch.end();
  replica.confirmed(1);
  expect(reported).toEqual([[7, "OK"]]);
});

test("nothing is written while the memory is full", () => {
  partition.owned.isFull = () => true;
  set();
  batch.prepare();
  expect([batch.isHere(0), batch.mayAdd(0)]).toEqual([true, false]);
  batch.submit(0, listener, 0);
  batch.end();
  expect([reported, partition.owned.data.store.size]).toEqual([[[0, "MEMORY_FULL"]], 0]);
});

test("results are withheld if the disk hasn't accepted the writes", () => {
  partition.router.save = () => false;
  set();
  batch.prepare();
  batch.submit(0, listener, 0);
  expect(batch.end()).toBe(false);
  const answer = new ClientAnswer(partition.router, Via.http, 1_000).begin(ofKey(Code.get, key), 0, listener);
  answer.done(9, null);
  expect(reported.at(-1)).toEqual([9, "DISK_FULL"]);
});

test("a batch executes nothing without a lease, and withholds its results if the lease expires meanwhile", () => {
  set();
  batch.prepare();
  expect(batch.isHere(0)).toBe(true);
  batch.submit(0, listener, 0);
  isLeased = false;
  expect(batch.end()).toBe(false);
  set();
  batch.prepare();
  expect(batch.isHere(0)).toBe(false);
  batch.end();
});
