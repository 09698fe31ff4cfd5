/** Tests of the direct exchange of maps while a node can't reach the store. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { RingcacheError } from "../../base/errors.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import type { CallHandler, PeerAddress, RequestHandler } from "../../peers/messages.ts";
import { silentLog } from "../../telemetry/log.ts";
import { MapStore } from "../partition-map/map-store.ts";
import { emptyMap, type Member } from "../partition-map/partition-map.ts";
import { MapExchange } from "./map-exchange.ts";

const intervalMs = 100;

interface Node {
  readonly mapStore: MapStore;
  readonly bucket: FaultyBucket;
  readonly exchange: MapExchange;
  isCutOff: boolean;
}

let runtime: ManualRuntime;
let store: MemoryStore;
let asked: string[];
const handlers = new Map<string, RequestHandler>();
const nodes: Node[] = [];

const member = (id: string): Member => ({
  id,
  incarnation: `${id}1`,
  host: "h",
  port: 1,
  http: "",
  zone: "",
  leaving: false,
  dead: "",
});

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
  asked = [];
});

afterEach(() => {
  for (const { mapStore } of nodes.splice(0)) mapStore.close();
  handlers.clear();
});

async function node(id: string): Promise<Node> {
  const bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
  const mapStore = new MapStore({ bucket, partitions: 2, runtime, log: silentLog, writer: id });
  const peers = {
    handle: (_kind: number, handler: RequestHandler) => void handlers.set(id, handler),
    call: (to: PeerAddress, _kind: number, payload: Uint8Array, _ms: number, end: CallHandler) => {
      asked.push(`${id} ${to.id}`);
      const handler = handlers.get(to.id);
      runtime.soon(() => {
        if (handler === undefined) end.failed(new RingcacheError("PEER_REFUSED", "gone"));
        else
          handler({
            from: member(id),
            payload: Buffer.from(payload),
            hasRoom: () => true,
            reply: (a) => end.reply(Buffer.from(a)),
          });
      });
    },
  };
  const made: Partial<Node> & { isCutOff: boolean } = { mapStore, bucket, isCutOff: false };
  const exchange = new MapExchange({
    log: silentLog,
    peers,
    mapStore,
    selfId: id,
    intervalMs,
    isCutOff: () => made.isCutOff,
  });
  const whole = Object.assign(made, { exchange }) as Node;
  nodes.push(whole);
  await mapStore.start();
  return whole;
}

/** Publishes the next map, with the members a and b. */
async function publish({ mapStore }: Node): Promise<void> {
  const epoch = mapStore.map.epoch + 1;
  await mapStore.publish((map) =>
    map.epoch >= epoch ? undefined : { ...emptyMap(2), epoch, members: [member("a"), member("b")] },
  );
  await runtime.settle();
}

async function interval(): Promise<void> {
  for (const { exchange } of nodes) exchange.poll();
  await runtime.advance(intervalMs);
}

async function pair(): Promise<[Node, Node]> {
  const [a, b] = [await node("a"), await node("b")];
  await publish(a);
  expect(b.mapStore.map.epoch).toBe(1);
  // What is published from here on doesn't come to b.
  b.bucket.deaf = true;
  await publish(a);
  expect(b.mapStore.map.epoch).toBe(1);
  return [a, b];
}

test("a node that can't reach the store gets a newer map from a peer, and can later publish on top of it", async () => {
  const [a, b] = await pair();
  const epochs: number[] = [];
  b.mapStore.subscribe(({ epoch }) => void epochs.push(epoch));
  await interval();
  expect(b.mapStore.map.epoch).toBe(1);
  b.isCutOff = true;
  await interval();
  expect(b.mapStore.map.epoch).toBe(2);
  await interval();
  expect(epochs).toEqual([2]);
  b.bucket.deaf = false;
  b.isCutOff = false;
  await publish(b);
  expect([a.mapStore.map.epoch, b.mapStore.map.epoch]).toEqual([3, 3]);
});

test("peers are polled only while the store is unreachable, with one request in flight each", async () => {
  const [, b] = await pair();
  for (let i = 0; i < 3; i++) await interval();
  expect(asked).toEqual([]);
  const answer = handlers.get("a")!;
  handlers.set("a", () => {});
  b.isCutOff = true;
  for (let i = 0; i < 3; i++) await interval();
  expect(asked).toEqual(["b a"]);
  handlers.set("a", answer);
});

test("a failed request doesn't stop further polling", async () => {
  const [, b] = await pair();
  handlers.delete("a");
  b.isCutOff = true;
  for (let i = 0; i < 3; i++) await interval();
  expect(asked).toEqual(["b a", "b a", "b a"]);
});

test("a map from another store generation isn't exchanged", async () => {
  const [a, b] = await pair();
  store.wipe();
  await runtime.settle();
  await a.mapStore.writeBack();
  await runtime.settle();
  expect(a.mapStore.isRestoring).toBe(false);
  b.isCutOff = true;
  await interval();
  expect(asked).toEqual(["b a"]);
  expect(b.mapStore.map.epoch).toBe(1);
});

test("a malformed request gets an empty reply", async () => {
  await pair();
  const replies: number[] = [];
  const reply = (answer: Uint8Array): void => void replies.push(answer.length);
  handlers.get("a")!({ from: member("b"), payload: Buffer.of(1, 2), hasRoom: () => true, reply });
  handlers.get("a")!({ from: member("b"), payload: Buffer.alloc(40, 1), hasRoom: () => true, reply });
  expect(replies).toEqual([0, 0]);
});
