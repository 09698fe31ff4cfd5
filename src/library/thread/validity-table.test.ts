import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import type { NearReader } from "../../node/near/near-reader.ts";
import { Source } from "../../node/near/owner-session.ts";
import { EntryState } from "../near/near-tracker.ts";
import { ValidityTable } from "./application/validity-table.ts";
import { ApplicationClock, ValidityPublisher } from "./node/validity-publisher.ts";
import type { Stamp } from "./shared/validity-layout.ts";

/** `aheadMs`: how far the application's clock is ahead of the node's. */
function setUp(aheadMs = 0) {
  const runtime = new ManualRuntime();
  const clock = new ApplicationClock();
  // A slow message must not count once a faster one has arrived, in either order.
  for (const delayMs of [300, 1, 40]) clock.observe(runtime.nowMs + aheadMs - delayMs, runtime.nowMs);
  const reader = {
    isInvalidated: ({ source }: { source: Source }) => source.isOver,
  } as unknown as NearReader;
  const publisher = new ValidityPublisher(reader, 4, runtime, clock);
  const table = new ValidityTable(publisher.memory);
  const leased = (): Source => Object.assign(new Source(1, 0), { leaseEndsAtMs: runtime.nowMs + 500 });
  const stamp = (source: Source, partition = 1, bucket = 7): Stamp =>
    publisher.stampOf({ source, partition, bucket, requestedAt: 1 })!;
  const stateOf = (given: Stamp, afterMs = 0) => table.stateOf(...given, runtime.nowMs + aheadMs + afterMs);
  return { runtime, publisher, table, leased, stamp, stateOf };
}

test.each([0, -5_000_000, 2 ** 31 - 1_200, 2 ** 32 - 1_200, 2 ** 40])(
  "a lease ends no later on the application's clock, which is %d ms ahead, and a renewal revives its entries",
  (aheadMs) => {
    const { publisher, leased, stamp, stateOf } = setUp(aheadMs);
    const source = leased();
    const entry = stamp(source);
    expect([stateOf(entry, 498), stateOf(entry, 500)]).toEqual([EntryState.valid, EntryState.lapsed]);
    source.leaseEndsAtMs += 400;
    publisher.sourceChanged(source);
    expect([stateOf(entry, 898), stateOf(entry, 900)]).toEqual([EntryState.valid, EntryState.lapsed]);
  },
);

test("an invalidation ends only the entries that it covers", () => {
  const { publisher, table, leased, stamp, stateOf } = setUp();
  const source = leased();
  const entries = [stamp(source, 1, 7), stamp(source, 2, 8), stamp(source, 3, 9)];
  publisher.bucketDropped(7);
  publisher.partitionDropped(2);
  expect(entries.map((entry) => stateOf(entry))).toEqual([
    EntryState.overwritten,
    EntryState.dropped,
    EntryState.valid,
  ]);
  table.dropAll();
  expect(stateOf(entries[2]!)).toBe(EntryState.dropped);
});

test("the lease of a partition's next session revives no entry of the previous one", () => {
  const { runtime, leased, stamp, stateOf } = setUp();
  const old = stamp(leased());
  runtime.stall(1_000);
  const fresh = stamp(leased());
  expect([stateOf(old), stateOf(fresh)]).toEqual([EntryState.dropped, EntryState.valid]);
});

test("the end of a session drops its entries, and a late value gets no stamp", () => {
  const { publisher, leased, stamp, stateOf } = setUp();
  const source = leased();
  const entry = stamp(source);
  source.end();
  publisher.sourceChanged(source);
  expect([stateOf(entry), stamp(source)]).toEqual([EntryState.dropped, undefined]);
});

test("a lease that ended a month ago doesn't wrap into the future", () => {
  const { runtime, leased, stamp, stateOf } = setUp();
  const source = leased();
  stamp(source);
  runtime.stall(30 * 86_400_000);
  expect(stateOf(stamp(source))).toBe(EntryState.lapsed);
});
