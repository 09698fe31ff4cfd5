/** Tests the changes that an owner reports to watchers, including when polls are lost or late. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { testStores } from "../../../tests/support/node/stores.ts";
import { b } from "../../../tests/support/ring/owner.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { Code, ofKey, setOf } from "../../engine/keyspace/operation.ts";
import type { Relay } from "../../ring/health/relay.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { ReplicaStream } from "../partition/followers/replica-stream.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import { Partitions } from "../partition/partitions.ts";
import type { ReplicaLink } from "../replication/replica-link.ts";
import { ChangeKind, type FeedAnswer, type FeedRequest, type Filter } from "./change.ts";
import { Feeds } from "./feeds.ts";

let runtime: ManualRuntime;
let partitions: Partitions;
let feeds: Feeds;
let owned: OwnedPartition;

beforeEach(() => {
  runtime = new ManualRuntime();
  partitions = new Partitions(runtime, 1);
  const relay = { handle: () => {} } as unknown as Relay;
  feeds = new Feeds({ ring: { relay, partitionFor: () => 0 }, runtime, partitions });
  owned = own(1);
});

afterEach(() => {
  feeds.close();
  partitions.close();
});

function own(since: number): OwnedPartition {
  const data = { store: testStores().create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
  const one = new OwnedPartition(testHost("a"), 0, since, data);
  one.serving = true;
  partitions.open(one);
  return one;
}

function write(key: string, value = "v"): void {
  const answer = { waits: () => runtime.nowMs + 1_000, done: () => {}, failed: () => {} };
  const request =
    value === "" ? ofKey(Code.delete, Buffer.from(key)) : setOf(Buffer.from(key), Buffer.from(value));
  owned.submit(request, answer, 0, runtime.wallMs());
}

function ask(
  step: FeedRequest["step"],
  after = 0,
  filter: Filter = { prefix: "" },
): { told?: string[]; answer?: FeedAnswer } {
  const asked: { told?: string[]; answer?: FeedAnswer } = {};
  feeds.handle({ id: "w", step, filter, after }, (answer) => {
    asked.answer = answer;
    const names = Object.keys(ChangeKind);
    asked.told = answer.changes.map(({ kind, name }) => `${names[kind]} ${name}`.trim());
  });
  return asked;
}

test("a feed starts with a gap, and reports a change once all replicas have it", async () => {
  expect(ask("begin")).toMatchObject({ told: ["gap"], answer: { state: "open", from: 0 } });
  const first = ask("go on");
  write("k");
  await runtime.advance(0);
  expect(first.told).toEqual(["set k"]);
  const link = { unconfirmedBytes: 0, add: () => {} } as unknown as ReplicaLink;
  const replica = new ReplicaStream(owned, 1, b, link);
  replica.startAt(owned.data.lsn);
  replica.becomeCandidate();
  owned.follow(replica);
  const second = ask("go on", 1);
  write("k", "");
  await runtime.advance(0);
  expect(second.told).toBeUndefined();
  replica.confirmed(owned.data.lsn);
  expect(second.told).toEqual(["delete k"]);
});

test("a feed resends unacknowledged changes, but not acknowledged ones", async () => {
  ask("begin");
  ask("go on");
  write("a");
  await runtime.advance(0);
  // The answer was lost with its link.
  write("b");
  await runtime.advance(0);
  const again = ask("go on");
  expect([again.told, again.answer!.from]).toEqual([["set a", "set b"], 1]);
  const next = ask("go on", 2);
  expect(next.told).toBeUndefined();
  write("c");
  await runtime.advance(0);
  expect([next.told, next.answer!.from]).toEqual([["set c"], 3]);
});

test("a feed reports a gap when its buffer overflows and when the owner changes", async () => {
  ask("begin");
  for (let i = 0; i < 300; i++) write(`${"k".repeat(1_000)} ${i}`);
  await runtime.advance(0);
  const { told: reported } = ask("go on");
  expect(reported![0]).toBe("gap");
  expect(reported!.length).toBeLessThan(300);
  const waits = ask("go on", 1_000);
  partitions.remove(0, new Error("moved") as never);
  owned = own(7);
  feeds.activated(owned);
  expect(waits.told).toEqual(["gap"]);
  expect(waits.answer!.changes[0]).toMatchObject({ partition: 0, since: 7 });
  const after = ask("go on", 1_001);
  write("k");
  await runtime.advance(0);
  expect(after.told).toEqual(["set k"]);
});

test("an abandoned or ended feed is closed and buffers no more changes", async () => {
  ask("begin", 0, { key: "k" });
  write("other");
  await runtime.advance(0);
  const idle = ask("go on", 0, { key: "k" });
  for (let i = 0; i < 8; i++) await runtime.advance(1_000);
  expect(idle).toMatchObject({ told: [], answer: { state: "open" } });
  for (let i = 0; i < 40; i++) await runtime.advance(1_000);
  expect(ask("go on")).toMatchObject({ answer: { state: "over" } });
  ask("begin");
  expect(ask("end")).toMatchObject({ answer: { state: "over" } });
  write("k");
  expect(feeds.heldBytes).toBe(0);
});

test("lossless feeds hold a change once, and release it when their nodes have left", async () => {
  const watchers = ["a", "b", "c"];
  const filter = { prefix: "", isLossless: true };
  for (const id of watchers) feeds.handle({ id, step: "begin", filter, after: 0, watcher: id }, () => {});
  for (let i = 0; i < 100; i++) write("k".repeat(10_000));
  await runtime.advance(0);
  expect(Math.round(feeds.heldBytes / 100_000)).toBe(10);
  for (let i = 0; i < 3; i++) await runtime.advance(1_000);
  expect(feeds.heldBytes).toBe(0);
});
