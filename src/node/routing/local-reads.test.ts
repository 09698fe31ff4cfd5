/** Tests that synchronous local reads reveal nothing that routed reads wouldn't. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { ServedPartition } from "../../../tests/support/node/served-partition.ts";
import { a } from "../../../tests/support/ring/owner.ts";
import { setOf } from "../../engine/keyspace/operation.ts";
import type { Span } from "../../storage/span.ts";
import { LocalReads, notLocal } from "./local-reads.ts";

const text = (value: Span): string => value.text;

let serves: boolean;
let partition: ServedPartition;
let reads: LocalReads;

beforeEach(() => {
  serves = true;
  const ring = {
    nodeId: a.id,
    config: { partitions: 1, requestDeadlineMs: 5_000 },
    serves: () => serves,
    on: () => {},
    relay: { handle: () => {} },
  };
  partition = new ServedPartition(ring);
  reads = new LocalReads(partition.router);
});
afterEach(() => partition.close());

function set(key: string, value: string): void {
  const answer = { waits: () => Number.POSITIVE_INFINITY, done: () => {}, failed: () => {} };
  partition.owned.submit(setOf(Buffer.from(key), Buffer.from(value)), answer, 0, 0);
}

test("a local read is synchronous for existing, missing, long and non-ASCII keys", () => {
  for (const key of ["k", "schlüssel", "long".repeat(200)]) {
    expect(reads.read(key, text)).toBeUndefined();
    set(key, `value of ${key}`);
    expect(reads.read(key, text)).toBe(`value of ${key}`);
  }
});

test("a local read falls back if this node doesn't serve the key or the disk hasn't accepted the write", () => {
  set("k", "v");
  partition.router.save = () => false;
  expect(reads.read("k", text)).toBe(notLocal);
  partition.router.save = () => true;
  serves = false;
  expect(reads.read("k", text)).toBe(notLocal);
  serves = true;
  expect(reads.read("k", text)).toBe("v");
});

test("a local read doesn't return a value that a replica still lacks", () => {
  const replica = partition.addReplica();
  set("k", "v");
  expect([reads.read("k", text), reads.read("other", text)]).toEqual([notLocal, undefined]);
  replica.confirmed(partition.owned.data.lsn);
  expect(reads.read("k", text)).toBe("v");
});

test("a decoder may throw, and its nested reads fall back to the router", () => {
  set("k", "v");
  const nested = (value: Span): unknown[] => [reads.read("other", text), value.text];
  expect(reads.read("k", nested)).toEqual([notLocal, "v"]);
  const internalError = new TypeError("no such thing");
  const throwing = (): never => {
    throw internalError;
  };
  expect(() => reads.read("k", throwing)).toThrow(internalError);
  expect(reads.read("k", text)).toBe("v");
});
