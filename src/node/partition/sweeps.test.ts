/** Tests that expired entries are removed promptly, and that idle partitions rarely wake the node. */
import { beforeEach, expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { testStores } from "../../../tests/support/node/stores.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { type Request, setOf } from "../../engine/keyspace/operation.ts";
import { loadOf } from "../../engine/operations/types/loads.ts";
import { DedupRecords } from "./deduplication.ts";
import { OwnedPartition } from "./owned-partition.ts";
import { Partitions } from "./partitions.ts";

const bytes = (text: string): Buffer => Buffer.from(text);
let runtime: CountingRuntime;
let partitions: Partitions;
let owned: OwnedPartition;
let calls = 0;

/** Counts the timers that fire. */
class CountingRuntime extends ManualRuntime {
  runs = 0;

  override after(delayMs: number, fn: () => void): ReturnType<ManualRuntime["after"]> {
    return super.after(delayMs, () => {
      this.runs++;
      fn();
    });
  }
}

beforeEach(async () => {
  runtime = new CountingRuntime();
  partitions = new Partitions(runtime, 4);
  owned = open(2);
  await runtime.advance(60_000);
  runtime.runs = 0;
});

function open(partition: number): OwnedPartition {
  const data = { store: testStores().create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
  const opened = new OwnedPartition(testHost("a"), partition, 1, data);
  opened.serving = true;
  partitions.open(opened);
  return opened;
}

function submit(request: Request, done = (): void => {}): void {
  const failed = (_: number, error: Error): void => {
    throw error;
  };
  const answer = { waits: () => runtime.nowMs + 60_000, done, failed };
  owned.submit(request, answer, 0, runtime.wallMs());
}

const set = (key: string, ttlMs: number): void =>
  submit(setOf(bytes(key), bytes("value"), ttlMs === 0 ? 0 : runtime.wallMs() + ttlMs));

test("partitions with nothing due are swept only once a second", async () => {
  set("lasts", 0);
  set("expires tomorrow", 86_400_000);
  await runtime.advance(60_000);
  expect(runtime.runs).toBeLessThanOrEqual(62);
});

test.each([10, 990, 5_000])(
  "an entry with a TTL of %i ms is removed within 100 ms of its expiry",
  async (ttlMs) => {
    set("short", ttlMs);
    await runtime.advance(ttlMs - 1);
    expect(owned.data.store.size).toBe(1);
    await runtime.advance(101);
    expect(owned.data.store.size).toBe(0);
    expect(partitions.totals().expired).toBe(1);
  },
);

test("a wait that starts while the sweeper sleeps lasts its full timeout", async () => {
  await runtime.advance(990);
  const reported: number[] = [];
  const load = (): void => {
    const how = { holder: "h", call: ++calls, lifeMs: 5_000, waitMs: 500, eager: 0, waitsForLoad: false };
    submit(loadOf(bytes("key"), how), () => reported.push(runtime.nowMs));
  };
  load();
  load();
  const askedAtMs = runtime.nowMs;
  await runtime.advance(700);
  expect(reported).toHaveLength(2);
  expect(reported[1]! - askedAtMs).toBeGreaterThanOrEqual(500);
});

test("occasional requests that leave nothing due start no further sweeps", async () => {
  for (let i = 0; i < 100; i++) {
    set("lasts", 0);
    await runtime.advance(100);
  }
  expect(runtime.runs).toBeLessThanOrEqual(11);
});

test("a request wakes only its own partition, and each partition of a tick is swept in time", async () => {
  const first = owned;
  owned = open(3);
  const expire = vi.spyOn(first, "expire");
  set("lasts", 0);
  expect(expire).not.toHaveBeenCalled();
  owned = first;
  set("brief", 10);
  await runtime.advance(110);
  expect(first.expired).toBe(1);
});
