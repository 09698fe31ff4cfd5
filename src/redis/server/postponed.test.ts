/** A pipelined PUBLISH waits for the requests before it, without holding up those after it. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";

let cluster: MemoryCluster;

beforeAll(async () => {
  cluster = await MemoryCluster.start({}, 4);
});
afterAll(() => cluster.close());

const numbers = (count: number) => Array.from({ length: count }, (_, i) => String(i + 1));
const keyOn = (node: string, prefix: string) =>
  numbers(200)
    .map((n) => `${prefix}:${n}`)
    .find((key) => cluster.nodes[0]!.ring.nodeFor(key) === node)!;

async function subscribe(channel: string) {
  const messages: string[] = [];
  const client = cluster.client(1);
  for (const event of ["message", "smessage"]) client.on(event, (_, message) => messages.push(message));
  await client.subscribe(channel);
  await client.ssubscribe(channel);
  return messages;
}

/** Keeps the first node's frames from their owners until they are released. */
function holdFrames() {
  const { peers } = cluster.nodes[0]!.ring;
  const original = peers.call.bind(peers);
  const held: (() => void)[] = [];
  const spy = vi.spyOn(peers, "call").mockImplementation((peer, kind, payload, ...rest) => {
    const copy = Buffer.from(payload);
    if (kind === PeerKind.operations) held.push(() => original(peer, kind, copy, ...rest));
    else original(peer, kind, copy, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
  return {
    untilHeld: () => expect.poll(() => held.length, { timeout: 4_000 }).toBeGreaterThan(0),
    release() {
      spy.mockRestore();
      for (const send of held) send();
    },
  };
}

test.each([
  ["publish", "many keys", (n: string) => ["set", `many:${n}`, n]],
  ["publish", "one key", (n: string) => ["set", keyOn("node-2", "one"), n]],
  ["spublish", "hashes", (n: string) => ["hmset", `hash:${n}`, "a", n, "b", n]],
])("writes that alternate with %s don't wait for each other's replies: %s", async (command, name, write) => {
  const messages = await subscribe(name);
  const [client, observer] = [cluster.client(), cluster.client()];
  const frames = holdFrames();
  const pairs = numbers(300).flatMap((n) => [write(n), [command, name, n]]);
  const replies = client.pipeline([["set", keyOn("node-3", name), "1"], ...pairs]).exec();
  await frames.untilHeld();
  await observer.publish(name, "first");
  frames.release();
  const spy = vi.spyOn(cluster.nodes[0]!.ring.peers, "call");
  onTestFinished(() => spy.mockRestore());
  const expected = ["OK", ...numbers(300).flatMap(() => ["OK", 1])];
  expect((await replies)!.map(([error, reply]) => error ?? reply)).toEqual(expected);
  expect(spy.mock.calls.filter(([, kind]) => kind === PeerKind.operations).length).toBeLessThan(30);
  await expect.poll(() => messages, { timeout: 10_000 }).toEqual(["first", ...numbers(300)]);
});

test("scripts and transactions don't overtake a waiting PUBLISH", async () => {
  const messages = await subscribe("order");
  const pipeline = cluster.client().pipeline();
  const script = "return redis.call('PUBLISH', 'order', ARGV[1])";
  const waiting = (n: number) => pipeline.set(keyOn("node-3", "order"), n).publish("order", String(n));
  waiting(1).eval(script, 0, 2);
  waiting(3).eval(script, 1, keyOn("node-1", "order"), 4);
  waiting(5).call("MULTI").publish("order", "6").call("EXEC");
  await waiting(7).exec();
  await expect.poll(() => messages, { timeout: 10_000 }).toEqual(numbers(7));
});

test("a waiting PUBLISH of a killed client is still sent, after the write before it", async () => {
  const messages = await subscribe("killed");
  const [client, observer] = [cluster.client(), cluster.client()];
  const id = await client.client("ID");
  const last = keyOn("node-1", "killed");
  const frames = holdFrames();
  client.options.retryStrategy = null;
  const pipeline = client.pipeline().set(keyOn("node-3", "killed"), 1);
  const replies = pipeline.publish("killed", "2").publish("killed", "3").set(last, 1).exec();
  await frames.untilHeld();
  await observer.client("KILL", "ID", id);
  await replies;
  await observer.publish("killed", "1");
  frames.release();
  await expect.poll(() => messages, { timeout: 10_000 }).toEqual(numbers(3));
  expect(await observer.get(last)).toBe("1");
});
