/** When NATS loses its data, the cluster writes its partition map back and keeps running. */
import { jetstream, type StreamAPI } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemRuntime } from "../../src/base/runtime.ts";
import { connectNats } from "../../src/coordination/nats/nats.ts";
import { joinRing, type Ring } from "../../src/ring/index.ts";
import type { PartitionMap } from "../../src/ring/partition-map/partition-map.ts";
import { type Log, silentLog } from "../../src/telemetry/log.ts";
import { until } from "../support/recorder.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";

const partitions = 16;
const options = { partitions, peerHost: "127.0.0.1", advertiseHost: "127.0.0.1", platform: "loss" };

let server: NatsServer;
let rings: Ring[];
let events: string[];

/** A log that records a node's warning and error events. */
function recording(node: string): Log {
  const note = (fields: object): void => {
    if ("event" in fields) events.push(`${node} ${fields.event}`);
  };
  return { debug: () => {}, info: () => {}, warn: note, error: note };
}

async function start(node: string): Promise<Ring> {
  const ring = await joinRing({ ...options, node, coordination: server.url, log: recording(node) });
  rings.push(ring);
  return ring;
}

beforeEach(async () => {
  events = [];
  rings = [];
  server = await startNatsServer();
});

afterEach(async () => {
  await Promise.all(rings.map((ring) => ring.stop()));
  await server.stop();
});

const owners = (map: PartitionMap): string[] => map.assignments.map((assignment) => assignment.owner);
const sinces = (map: PartitionMap): number[] =>
  map.assignments.map((assignment) => assignment.ownershipEpoch);
const incarnations = (map: PartitionMap): string[] => map.members.map((member) => member.incarnation);
const owned = (): number => rings.reduce((sum, ring) => sum + ring.ownedPartitions().length, 0);

async function cluster(): Promise<PartitionMap> {
  for (const node of ["node-1", "node-2", "node-3"]) await start(node);
  await until(
    () => rings.every((ring) => ring.map.epoch === rings[0]!.map.epoch) && isStable(rings[0]!.map),
    "the cluster has settled",
  );
  await until(() => owned() === partitions, "all partitions are served");
  return rings[0]!.map;
}

function isStable({ assignments, members }: PartitionMap): boolean {
  return assignments.every(
    (assignment) =>
      assignment.incoming === "" &&
      members.some(({ id }) => id === assignment.owner) &&
      assignment.replicas.length === assignment.wanted.length,
  );
}

async function isRestored(before: PartitionMap): Promise<void> {
  await until(
    () => rings.every((ring) => ring.map.epoch > before.epoch),
    "the partition map is restored",
    30_000,
  );
  for (const { map } of rings) {
    expect(incarnations(map)).toEqual(incarnations(before));
    expect(owners(map)).toEqual(owners(before));
    expect(sinces(map)).toEqual(sinces(before));
  }
  await until(() => rings.every((ring) => ring.isMember), "every node holds a lease");
  expect(owned()).toBe(partitions);
  expect(
    events.filter((event) => /died|fenced|undone|restore-waits|partitions-lost|copy-missing/.test(event)),
  ).toEqual([]);
}

async function stillWorks(): Promise<void> {
  const fourth = await start("node-4");
  await fourth.waitForPartitions();
  await until(() => fourth.ownedPartitions().length > 0, "the new node serves");
  await rings.shift()!.close();
  await until(() => rings.every((ring) => isStable(ring.map) && ring.map.members.length === 3), "moved");
  await until(() => owned() === partitions, "all partitions are served again");
}

test("after NATS restarts empty, members and owners are unchanged, and nodes can still join and leave", async () => {
  const before = await cluster();
  await server.kill();
  server.wipe();
  await server.restart();
  await isRestored(before);
  await stillWorks();
});

test("the cluster recovers when NATS returns empty after all leases have expired", async () => {
  const before = await cluster();
  await server.kill();
  server.wipe();
  await until(() => rings.every((ring) => !ring.isMember), "every lease has expired");
  await server.restart();
  await isRestored(before);
  await stillWorks();
});

test.each(["ring", "members"])(
  "the cluster recovers when only the %s bucket is deleted",
  async (name) => {
    const before = await cluster();
    await deleteStream(`KV_loss-${name}`);
    if (name === "ring") await isRestored(before);
    else
      await until(async () => (await messagesIn("KV_loss-members")) === 3, "all nodes have registered again");
    await stillWorks();
    expect(events.filter((event) => /died|fenced|undone/.test(event))).toEqual([]);
  },
  120_000,
);

test("a node that starts on the emptied store before the map is restored abandons its new cluster and joins the old one", async () => {
  const before = await cluster();
  await server.kill();
  server.wipe();
  await server.restart();
  const stranger = start("node-9");
  await stranger;
  await until(
    () => rings.length === 4 && rings.every((ring) => ring.map.members.length === 4 && isStable(ring.map)),
    "all four are members of one ring",
    30_000,
  );
  await until(() => owned() === partitions, "each partition is served by exactly one node", 30_000);
  expect(rings.flatMap((ring) => ring.ownedPartitions()).sort((a, b) => a - b)).toEqual(
    Array.from({ length: partitions }, (_, partition) => partition),
  );
  // Every node can reach every other, and the original members keep their incarnations.
  for (const ring of rings) {
    for (const answer of await ring.broadcast("nothing"))
      expect(answer).toMatchObject({ ok: false, error: { code: "METHOD_UNKNOWN" } });
  }
  expect(incarnations(rings[0]!.map).slice(0, 3)).toEqual(incarnations(before));
});

test("the cluster restores all its keys in NATS after they are overwritten with garbage", async () => {
  const before = await cluster();
  const coordination = await connectNats({ url: server.url, runtime: systemRuntime, log: silentLog });
  const kept = {
    "loss-ring": ["table", "settings", "coordinator"],
    "loss-members": before.members.map(({ id }) => id),
  };
  for (const [name, keys] of Object.entries(kept)) {
    const bucket = await coordination.openBucket(name);
    for (const key of keys) {
      // A heartbeat between the read and the write makes the write fail.
      const overwrite = async () =>
        bucket.update(key, Buffer.from("colour=red"), (await bucket.get(key))!.revision);
      await expect.poll(overwrite).toMatchObject({ written: true });
    }
  }
  await coordination.close();
  await isRestored(before);
  await stillWorks();
});

async function deleteStream(stream: string): Promise<void> {
  await withStreams((streams) => streams.delete(stream));
}

function messagesIn(stream: string): Promise<number> {
  return withStreams(async (streams) => {
    const info = await streams.info(stream).catch(() => undefined);
    return info?.state.messages ?? 0;
  });
}

async function withStreams<T>(use: (streams: StreamAPI) => Promise<T>): Promise<T> {
  const connection = await connect({ servers: server.url });
  try {
    return await use((await jetstream(connection).jetstreamManager()).streams);
  } finally {
    await connection.close();
  }
}
