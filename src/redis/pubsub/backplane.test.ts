/** Pub/sub between nodes in this process, whose links can be manipulated. */
import { afterEach, expect, test, vi } from "vitest";
import { expectReceived, numbered, PubSubClients } from "../../../tests/support/redis/pubsub.ts";
import { systemRuntime as runtime, sleep } from "../../base/runtime.ts";
import { defaultNodeConfig, type Role } from "../../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { CacheNode } from "../../node/node.ts";
import { ServiceSlot } from "../../node/service-slot.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import type { Transport } from "../../peers/transport.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { type RedisServer, startRedis } from "../server/server.ts";

const mib = 1024 * 1024;
const clients = new PubSubClients();

interface NodeOptions {
  readonly role?: Role;
  /** Called when the Redis port is open, before the node joins. */
  readonly beforeJoin?: (port: number) => Promise<void>;
}

interface Node {
  readonly cache: CacheNode;
  readonly server: RedisServer;
  readonly port: number;
  readonly warnings: string[];
  /** Its pub/sub requests so far, including relayed ones. */
  requests(): { to: string; sizeBytes: number }[];
}

class Network {
  readonly nodes: Node[] = [];
  /** Decides what happens to the bytes, in both directions, on a connection that `from` has opened to `to`. */
  fault: (from: string, to: string) => "none" | "drop" | "reset" = () => "none";
  readonly #store = new MemoryStore(runtime);
  readonly #transport = new MemoryTransport(runtime);

  async start(id: string, options: NodeOptions = {}): Promise<Node> {
    const { role = "member", beforeJoin } = options;
    const warnings: string[] = [];
    const log: Log = { ...silentLog, warn: ({ event }) => warnings.push(event) };
    const service = new ServiceSlot(id, Via.redis);
    let cache: CacheNode | undefined;
    const server = await startRedis({
      host: "127.0.0.1",
      port: 0,
      service,
      ring: () => cache?.ring,
      log,
      runtime,
    });
    await beforeJoin?.(server.port);
    const config = { node: id, role, partitions: 16, peerHost: id, advertiseHost: id, leaseMs: 120_000 };
    cache = await CacheNode.start({
      scripts: service.scripts,
      config: { ...defaultNodeConfig, ...config },
      coordination: new MemoryCoordination(this.#store),
      transport: this.#transportOf(id),
      runtime,
      log,
    });
    service.attach(cache);
    const { mock } = vi.spyOn(cache.ring.peers, "call");
    const kinds: number[] = [PeerKind.meshGreeting, PeerKind.meshRequest, PeerKind.relay, PeerKind.relayed];
    const requests: Node["requests"] = () =>
      mock.calls
        .filter(([, kind]) => kinds.includes(kind))
        .map(([peer, , payload]) => ({ to: peer.id, sizeBytes: payload.length }));
    const node = { cache, server, port: server.port, warnings, requests };
    this.nodes.push(node);
    await cache.whenReady();
    return node;
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map(({ server }) => server.close()));
    await Promise.all(this.nodes.map(({ cache }) => cache.close()));
  }

  #transportOf(from: string): Transport {
    return {
      listen: (host, port, accept) => this.#transport.listen(host, port, accept),
      connect: (to, port, handlers) => {
        const passes = (): boolean => {
          const fault = this.fault(from, to);
          if (fault === "reset") stream.destroy();
          return fault === "none";
        };
        const stream = this.#transport.connect(to, port, {
          open: () => handlers.open?.(),
          close: (reason) => handlers.close(reason),
          data: (bytes) => void (passes() && handlers.data(bytes)),
        });
        const write = stream.write.bind(stream);
        stream.write = (parts, written) => write(passes() ? parts : [], written);
        return stream;
      },
    };
  }
}

let network = new Network();
afterEach(async () => {
  clients.close();
  await network.close();
  network = new Network();
  vi.restoreAllMocks();
});

function cut(...pairs: readonly string[]): Network["fault"] {
  return (from, to) => (pairs.includes(`${from}-${to}`) || pairs.includes(`${to}-${from}`) ? "drop" : "none");
}

test("a client node's message reaches the subscribers of a member and of another client", async () => {
  const member = await network.start("a");
  const [one, two] = [
    await network.start("b", { role: "client" }),
    await network.start("c", { role: "client" }),
  ];
  const subscribers = await Promise.all([member, two].map(({ port }) => clients.subscribe(port, "news")));
  expect(await clients.connect(one.port).publish("news", "m:0")).toBe(2);
  await expectReceived(subscribers, ["m:0"]);
});

test("a message is sent only to nodes with subscribers, and idle nodes send nothing", async () => {
  const [from, wanted, other] = [
    await network.start("a"),
    await network.start("b"),
    await network.start("c"),
  ];
  const allRequests = (): unknown[] => network.nodes.flatMap((node) => node.requests());
  expect(allRequests()).toEqual([]);
  const subscriber = await clients.subscribe(wanted.port, "news");
  await clients.connect(other.port).psubscribe("sports.*");
  const publisher = clients.connect(from.port);
  expect(await publisher.publish("news", "x".repeat(10_000))).toBe(1);
  expect(await publisher.publish("nobody", "x".repeat(20_000))).toBe(0);
  await publisher.publish("news", "m:0");
  await expectReceived([subscriber], ["m:0"]);
  const large = from.requests().filter(({ sizeBytes }) => sizeBytes > 10_000);
  expect(large.filter(({ sizeBytes }) => sizeBytes > 20_000)).toEqual([]);
  expect(large[0]?.to).toBe("b");
  expect(other.requests().filter(({ sizeBytes }) => sizeBytes > 10_000)).toEqual([]);
  const before = allRequests();
  for (let i = 0; i < 100; i++) await publisher.publish("nobody", "");
  await sleep(runtime, 2 * defaultNodeConfig.heartbeatMs);
  expect(allRequests()).toEqual(before);
});

test("messages and subscriptions go around silently cut links, in each publisher's order", async () => {
  for (const id of ["a", "b", "c"]) await network.start(id);
  for (const id of ["x", "y"]) await network.start(id, { role: "client" });
  const ports = network.nodes.map(({ port }) => port);
  const subscribers = await Promise.all(ports.map((port) => clients.subscribe(port, "news")));
  const streams = ports.map((port, i) => clients.stream(port, "news", `from-${i}`));
  await Promise.all(streams.map((stream) => stream.advance(20)));
  network.fault = cut("a-b", "x-a", "y-b");
  const late = await clients.subscribe(ports[3]!, "late");
  await expect.poll(() => clients.connect(ports[0]!).publish("late", "")).toBe(1);
  await expect.poll(() => late.messages.length).toBeGreaterThan(0);
  await Promise.all(streams.map((stream) => stream.advance(100)));
  await expectReceived(subscribers, ...(await Promise.all(streams.map(({ stop }) => stop()))));
});

test("links that keep breaking neither lose nor repeat a message", async () => {
  const [a] = [await network.start("a"), await network.start("b")];
  const [x, y] = [await network.start("x", { role: "client" }), await network.start("y", { role: "client" })];
  const subscribers = await Promise.all([a, y].map(({ port }) => clients.subscribe(port, "news")));
  const streams = [a, x].map(({ port }, i) => clients.stream(port, "news", `from-${i}`));
  await Promise.all(streams.map((stream) => stream.advance(4)));
  let writes = 0;
  network.fault = () => (++writes % 41 === 0 ? "reset" : "none");
  await expect.poll(() => writes).toBeGreaterThan(30 * 41);
  network.fault = () => "none";
  await expectReceived(subscribers, ...(await Promise.all(streams.map(({ stop }) => stop()))));
});

test("the queue for an unreachable node is bounded, and its subscribers get later messages again", async () => {
  const [from, to] = [await network.start("a"), await network.start("x", { role: "client" })];
  const subscriber = await clients.subscribe(to.port, "news");
  const publisher = clients.connect(from.port);
  expect(await publisher.publish("news", "first:0")).toBe(1);
  await expectReceived([subscriber], ["first:0"]);
  const loser = await clients.subscribe(to.port, "dropped");
  network.fault = () => "reset";
  for (let i = 0; i < 40; i++) await publisher.publish("news", Buffer.alloc(mib));
  await publisher.publish("dropped", "");
  expect(from.warnings.filter((event) => event === "pubsub-dropped")).toHaveLength(1);
  // The backlog exceeds what one connection may leave unread.
  await subscriber.client.unsubscribe("news");
  await subscriber.client.subscribe("later");
  network.fault = () => "none";
  await expect.poll(() => publisher.publish("later", "")).toBe(1);
  await publisher.publish("later", "later:0");
  await expectReceived([subscriber], ["later:0"]);
  await expect.poll(() => loser.client.status).toBe("end");
});

test("a node with more subscriptions than it announces still gets all their messages", async () => {
  const [from, to] = [await network.start("a"), await network.start("b")];
  const channels = numbered("c".repeat(15_000), 2_400);
  const subscriber = await clients.subscribe(to.port, "first");
  for (const channel of channels) await subscriber.client.subscribe(channel);
  const publisher = clients.connect(from.port);
  expect(await publisher.publish(channels[0]!, "m:0")).toBe(1);
  expect(await publisher.publish(channels.at(-1)!, "m:1")).toBe(0);
  await expectReceived([subscriber], numbered("m", 2));
});

test("a subscription sent before its node has joined is confirmed only when it is effective", async () => {
  const first = await network.start("a");
  let subscribing: ReturnType<PubSubClients["subscribe"]> | undefined;
  const beforeJoin = async (port: number): Promise<void> => {
    subscribing = clients.subscribe(port, "news");
    const observer = clients.connect(port);
    await expect.poll(() => observer.client("LIST")).toContain("cmd=subscribe");
  };
  await network.start("b", { beforeJoin });
  const subscriber = await subscribing!;
  expect(await clients.connect(first.port).publish("news", "m:0")).toBe(1);
  await expectReceived([subscriber], ["m:0"]);
});

test("client nodes that have not seen each other's records are introduced by a member", async () => {
  await network.start("a");
  const [from, to] = [
    await network.start("x", { role: "client" }),
    await network.start("y", { role: "client" }),
  ];
  for (const { cache } of [from, to]) vi.spyOn(cache.ring, "clients", "get").mockReturnValue([]);
  const subscriber = await clients.subscribe(to.port, "news");
  expect(await clients.connect(from.port).publish("news", "m:0")).toBe(1);
  await expectReceived([subscriber], ["m:0"]);
});

test("a node that stops first sends the messages that it has accepted", async () => {
  const [to] = [await network.start("a"), await network.start("b")];
  const from = await network.start("x", { role: "client" });
  const subscriber = await clients.subscribe(to.port, "news");
  const publisher = clients.connect(from.port);
  await publisher.publish("news", "m:0");
  // The next message stays queued until the direct attempt has timed out.
  network.fault = cut("x-a");
  await publisher.publish("news", "m:1");
  publisher.disconnect();
  await from.server.close();
  await from.cache.close();
  await expectReceived([subscriber], numbered("m", 2));
});

test("a keyspace subscriber is disconnected if its node falls further behind than an owner buffers", async () => {
  const [owner, to] = [await network.start("a"), await network.start("x", { role: "client" })];
  await clients.connect(to.port).config("SET", "notify-keyspace-events", "E$");
  const writer = clients.connect(owner.port);
  const subscriber = await clients.subscribe(to.port, "__keyevent@0__:set");
  network.fault = () => "reset";
  for (let i = 0; i < 600; i++) await writer.set("k".repeat(60_000), "");
  network.fault = () => "none";
  await expect.poll(() => subscriber.client.status).toBe("end");
  expect(to.warnings).toContain("subscribers-disconnected");
  const again = await clients.subscribe(to.port, "__keyevent@0__:set");
  await writer.set("key:0", "");
  await expectReceived([again], ["key:0"]);
});
