/** Tests what happens to a partition's data when this node stops owning it. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { testStores } from "../../../tests/support/node/stores.ts";
import { member } from "../../../tests/support/ring/owner.ts";
import { setOf } from "../../engine/keyspace/operation.ts";
import { type Assignment, emptyMap, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { silentLog } from "../../telemetry/log.ts";
import { Revocations } from "../leases/revocations.ts";
import { Sponsor } from "../leases/sponsor.ts";
import { Readers } from "../near/readers.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { Partitions } from "../partition/partitions.ts";
import { Replica } from "../replication/replica.ts";
import { no, yes } from "../replication/transfer-wire.ts";
import { CacheHost, type CacheHostOptions } from "./cache-host.ts";

const key = Buffer.from("k");

let runtime: ManualRuntime;
let partitions: Partitions;
let host: CacheHost;
let options: CacheHostOptions;
/** The owner's reply when asked whether it still needs a replica. */
let needed = yes;
let map: PartitionMap;

/** Changes the map's only assignment. */
function becomes(change: Partial<Assignment>): Assignment {
  const epoch = map.epoch + 1;
  const assignment: Assignment = { ...map.assignments[0]!, term: epoch, ownershipEpoch: epoch, ...change };
  map = { ...map, epoch, assignments: [assignment] };
  return assignment;
}

function entries(): number | undefined {
  return partitions.find(0)?.data.store.size;
}

beforeEach(() => {
  runtime = new ManualRuntime();
  map = emptyMap(1);
  partitions = new Partitions(runtime, 1);
  const ring = {
    nodeId: "a",
    incarnation: "a1",
    state: "open",
    config: { leaseMs: 3_000 },
    get map() {
      return map;
    },
    peers: { handle: () => {}, requestPromise: async () => needed },
    relay: { handle: () => {} },
    holds: () => false,
    departed: () => new Set(),
    backupsChanged: () => {},
    on: () => {},
  } as unknown as Ring;
  const revocations = new Revocations(ring, runtime, new Sponsor(ring, runtime));
  options = {
    ring,
    runtime,
    log: silentLog,
    partitions,
    stores: testStores(),
    revocations,
    readers: new Readers({ ring, runtime, revocations, cached() {} }),
  };
  host = new CacheHost(options);
  host.own(0, becomes({ owner: "a", came: "empty" }));
  host.activate(0);
  const answer = { waits: () => 0, done: () => {}, failed: () => {} };
  expect(partitions.get(0).submit(setOf(key, Buffer.from("v")), answer, 0, 0)).toBe(true);
  expect(entries()).toBe(1);
});

afterEach(() => {
  host.close();
  partitions.close();
});

describe("a partition that was handed over", () => {
  test("stays as a replica while the map lists it, and is served again after a promotion", () => {
    becomes({ owner: "b", replicas: ["a"], came: "handover" });
    host.release(0, "handed");
    expect([entries(), host.replicaStats().entries]).toEqual([undefined, 1]);
    host.own(0, becomes({ owner: "a", replicas: [], came: "promotion" }));
    expect(entries()).toBe(1);
  });

  test("keeps its data if it returns by a promotion before this node sees the intermediate map", () => {
    const assignment = becomes({ owner: "a", replicas: [], came: "promotion" });
    host.release(0, "handed");
    host.own(0, assignment);
    expect(entries()).toBe(1);
  });

  test("is deleted if the map doesn't list this node as a replica", () => {
    becomes({ owner: "b", replicas: ["c"], came: "handover" });
    host.release(0, "handed");
    expect(host.replicaStats()).toEqual({ complete: 0, filling: 0, entries: 0, sizeBytes: 0 });
  });
});

test.each([
  [
    "its owner drops",
    (assignment: Assignment) => ({ replicas: ["c"], ownershipEpoch: assignment.ownershipEpoch }),
  ],
  ["a new owner doesn't list", () => ({ owner: "c", replicas: ["b"] })],
])("a replica that %s is deleted and its memory is freed", (_, change) => {
  map = { ...map, members: [member("a")] };
  const assignment = becomes({ owner: "b", replicas: ["a", "c"], came: "handover" });
  host.release(0, "handed");
  host.mapChanged();
  expect(host.replicaStats().entries).toBe(1);
  becomes(change(assignment));
  host.mapChanged();
  expect(host.replicaStats()).toEqual({ complete: 0, filling: 0, entries: 0, sizeBytes: 0 });
});

test("a replica removed from the map is kept until its owner confirms, because the map may predate the sync", async () => {
  map = { ...map, members: [member("a"), member("b")] };
  const { ownershipEpoch } = becomes({ owner: "b", replicas: ["a"], came: "handover" });
  const data = { store: testStores().create(), dedupRecords: new DedupRecords() };
  const replica = Object.assign(
    new Replica({ ...data, history: undefined }, ownershipEpoch, member("b").incarnation, 1),
    {
      isComplete: true,
    },
  );
  const other = new CacheHost({
    ...options,
    partitions: new Partitions(runtime, 1),
    saved: new Map([[0, replica]]),
  });
  other.mapChanged();
  becomes({ replicas: [], ownershipEpoch });
  other.mapChanged();
  await runtime.advance(5_000);
  expect(other.replicaStats().complete).toBe(1);
  needed = no;
  await runtime.advance(5_000);
  expect(other.replicaStats().complete).toBe(0);
  other.close();
});

test("a partition that was taken over loses its local data, whatever the map says", () => {
  const assignment = becomes({ owner: "a", replicas: [], came: "promotion" });
  host.release(0, "taken");
  host.own(0, assignment);
  expect(entries()).toBe(0);
});
