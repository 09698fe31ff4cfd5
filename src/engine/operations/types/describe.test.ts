import { expect, test } from "vitest";
import { testStores } from "../../../../tests/support/node/stores.ts";
import { Flag } from "../../../storage/extension.ts";
import { Invalidation } from "../../../storage/invalidations.ts";
import type { Span } from "../../../storage/span.ts";
import { Compression } from "../../keyspace/entry.ts";
import { Keyspace } from "../../keyspace/keyspace.ts";
import { noBytes } from "../../keyspace/limits.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import { detached, type Result } from "../../results/result.ts";
import { scanOf, scanOfStates } from "../databases.ts";
import { execute } from "../execute.ts";
import { State } from "./describe.ts";
import { type Put, putOf } from "./entries.ts";

const stores = testStores();

/** Stores the entries, and returns a function that executes operations a second later. */
function withEntries(entries: Readonly<Record<string, Put>>): (request: Operation) => Result {
  const keyspace = new Keyspace(stores.create(), 1);
  let lsn = 0;
  const run = (request: Operation, nowMs: number): Result => {
    keyspace.begin(nowMs, ++lsn, false);
    return detached(execute(keyspace, request));
  };
  for (const [key, put] of Object.entries(entries))
    run(putOf(Buffer.from(key), Buffer.from("v"), put), 1_000);
  return (request) => run(request, 2_000);
}

const describeOf = (key: string, states?: number): Operation =>
  operation(Code.describe, [Buffer.from(key)], { valueBytes: 10, states });

test("scan and describe find entries in the selected states, but never fully expired or deleted ones", () => {
  const run = withEntries({
    fresh: { expiry: -5_000, staleMs: 9_000 },
    stale: { expiry: -500, staleMs: 9_000 },
    outdated: { staleMs: 9_000, tags: [Buffer.from("soft")] },
    negative: { expiry: -5_000, flags: Flag.nothing },
    ended: { expiry: -100, staleMs: 100 },
    deleted: { staleMs: 9_000, tags: [Buffer.from("hard")] },
  });
  run(operation(Code.invalidate, [], { flags: Invalidation.expireTag, name: Buffer.from("soft") }));
  run(operation(Code.invalidate, [], { flags: Invalidation.deleteTag, name: Buffer.from("hard") }));
  const keys = (scan: Operation): string[] =>
    (run(scan) as [number, Span[]])[1].map(({ text }) => text).sort();
  const inState = (states: number): string[] => keys(scanOfStates(0, 0, 100, noBytes, states));
  expect(keys(scanOf(0, 0, 100))).toEqual(["fresh"]);
  expect(inState(State.stale)).toEqual(["outdated", "stale"]);
  expect(inState(State.fresh | State.negative)).toEqual(["fresh", "negative"]);
  expect(["stale", "negative"].map((key) => run(describeOf(key)))).toEqual([null, null]);
  expect(run(describeOf("fresh"))).toEqual([0, 1, 4_000, [], expect.anything()]);
  expect(run(describeOf("stale", State.stale))).toEqual([0, 1, 8_500, [], expect.anything(), State.stale]);
});

test("describe says that a value which cannot be decompressed is damaged", () => {
  const run = withEntries({ k: { flags: Compression.deflate << 24, plainBytes: 100 } });
  expect(run(describeOf("k"))).toEqual({ failure: "The value is damaged: it cannot be decompressed." });
});
