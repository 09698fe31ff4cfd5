/** Pub/sub between real processes: members, client nodes and library members. */
import { createHash } from "node:crypto";
import { connect } from "@nats-io/transport-node";
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { LibraryProcess } from "../../support/processes/library-process.ts";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { expectReceived, numbered, PubSubClients } from "../../support/redis/pubsub.ts";
import { redisPort } from "../../support/redis/subject.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";
import { startRedisServer } from "../../support/servers/redis.ts";
import { backends } from "../../support/servers/test-store.ts";

const mib = 1024 * 1024;
const asClient = { args: ["--role", "client"] };
const publishScript = "return redis.call('PUBLISH', ARGV[1], ARGV[2])";
const clients = new PubSubClients();
let nats: NatsServer;
let clusters = 0;

beforeAll(async () => {
  nats = await startNatsServer();
});
afterEach(() => clients.close());
afterAll(() => nats?.stop());

/** The long lease keeps a paused or slow node from being declared dead. */
function newCluster(...args: readonly string[]): Cluster {
  const clusterName = `pubsub-${++clusters}`;
  return new Cluster(nats.url, [
    "--redis",
    "127.0.0.1:0",
    "--platform",
    clusterName,
    "--lease",
    "2m",
    ...args,
  ]);
}

async function startMembers(cluster: Cluster, count: number): Promise<NodeProcess[]> {
  const members = await Promise.all(
    numbered("member", count).map((id) => cluster.start(id.replace(":", "-"))),
  );
  await settled(members);
  return members;
}

test.each(backends)(
  "with $name, every node's subscribers are counted and receive every node's messages",
  async ({ start }) => {
    const store = await start();
    const cluster = new Cluster(store.url, ["--redis", "127.0.0.1:0"]);
    onTestFinished(() => cluster.end().then(() => store.stop()));
    const nodes = await startMembers(cluster, 2);
    nodes.push(...(await Promise.all(["client-0", "client-1"].map((id) => cluster.start(id, asClient)))));
    const subscribers = await Promise.all(nodes.map((node) => clients.subscribe(redisPort(node), "news")));
    for (const node of nodes) {
      const publisher = clients.connect(redisPort(node));
      expect(await publisher.publish("news", `${node.id} plain`)).toBe(4);
      expect(await publisher.eval(publishScript, 0, "news", `${node.id} script`)).toBe(4);
    }
    const all = nodes.flatMap(({ id }) => [`${id} plain`, `${id} script`]).sort();
    for (const { messages } of subscribers) await expect.poll(() => messages.toSorted()).toEqual(all);
  },
);

describe("two members and two client nodes", () => {
  let cluster: Cluster;
  let nodes: NodeProcess[];
  let ports: number[];

  beforeAll(async () => {
    cluster = newCluster();
    nodes = await startMembers(cluster, 2);
    nodes.push(...(await Promise.all(["client-0", "client-1"].map((id) => cluster.start(id, asClient)))));
    ports = nodes.map((node) => redisPort(node));
  });
  afterAll(() => cluster?.end());

  /** Subscribes on every port, publishes on every port in every way, and returns all that the clients saw. */
  async function converse(on: readonly number[]): Promise<unknown> {
    const heard: string[][] = [];
    const subscribers: Redis[] = [];
    for (const [i, port] of on.entries()) {
      const [client, events] = [clients.connect(port), [] as string[]];
      for (const kind of ["message", "pmessage", "smessage"])
        client.on(kind, (...parts: string[]) => events.push(`${kind} ${parts.join(" ")}`));
      await client.subscribe("all", `only-${i}`);
      await client.psubscribe(i % 2 === 0 ? "a*" : "only-[01]");
      if (i > 1) await client.ssubscribe("all");
      heard.push(events);
      subscribers.push(client);
    }
    const replies: unknown[] = [];
    let deliveries = 0;
    for (const [i, port] of on.entries()) {
      const client = clients.connect(port);
      for (const channel of ["all", "only-0", "only-3", "another", "nobody"]) {
        const multi = client
          .multi()
          .set("key", i)
          .publish(channel, "multi")
          .eval(publishScript, 0, channel, "both");
        const counts = [
          ...(await multi.exec())!.slice(1).map(([, count]) => count),
          await client.publish(channel, `plain ${i}`),
          await client.spublish(channel, `sharded ${i}`),
          await client.eval(publishScript, 1, "key", channel, `script ${i}`),
        ] as number[];
        deliveries += counts.reduce((sum, count) => sum + count);
        replies.push(
          counts,
          await client.pubsub("NUMSUB", channel),
          await client.pubsub("SHARDNUMSUB", channel),
        );
      }
      replies.push((await client.pubsub("CHANNELS")).sort(), await client.pubsub("NUMPAT"));
      // Redis orders the messages of different publishers too.
      await expect.poll(() => heard.flat().length).toBe(deliveries);
      await subscribers[i]!.unsubscribe("all");
    }
    return { replies, heard };
  }

  test("counts, messages and PUBSUB equal those of one Redis, and nothing passes through NATS", async () => {
    const [redis, observer] = await Promise.all([startRedisServer(), connect({ servers: nats.url })]);
    try {
      const subscription = observer.subscribe(`ringcache.pubsub-${clusters}-redis`, { callback() {} });
      await observer.flush();
      expect(await converse(ports)).toEqual(await converse(ports.map(() => redis.port)));
      await observer.flush();
      expect(subscription.getReceived()).toBe(0);
    } finally {
      await Promise.all([redis.stop(), observer.close()]);
    }
  });

  test("the cluster port counts only its node's subscribers, and reaches all", async () => {
    const subscribers = await Promise.all(ports.map((port) => clients.subscribe(port, "local")));
    const client = clients.connect(redisPort(nodes[0]!, "redisCluster"));
    expect(await client.publish("local", "m:0")).toBe(1);
    expect(await client.eval(publishScript, 0, "local", "m:1")).toBe(1);
    await expectReceived(subscribers, numbered("m", 2));
  });

  test("a message published right after a confirmation arrives, and is not counted after UNSUBSCRIBE", async () => {
    const publishers = ports.map((port) => clients.connect(port));
    const subscribers = await Promise.all(ports.map((port) => clients.subscribe(port, "unused")));
    for (let i = 0; i < 160; i++) {
      const [{ client, messages }, publisher] = [subscribers[i % 4]!, publishers[(i >> 2) % 4]!];
      await client.subscribe(`quick-${i}`);
      const arrived = new Promise((resolve) => client.once("message", resolve));
      expect(await publisher.publish(`quick-${i}`, `${i}`)).toBe(1);
      await arrived;
      await client.unsubscribe(`quick-${i}`);
      expect([messages.at(-1), await publisher.publish(`quick-${i}`, "late")]).toEqual([`${i}`, 0]);
    }
  });

  test("the subscriptions of a closed connection end on every node", async () => {
    const { client } = await clients.subscribe(ports[2]!, "closing");
    const publisher = clients.connect(ports[3]!);
    expect(await publisher.publish("closing", "")).toBe(1);
    client.disconnect();
    await expect.poll(() => publisher.publish("closing", "")).toBe(0);
  });

  test("large and small messages between client nodes keep their order", async () => {
    const digestOf = (bytes: Buffer): string => createHash("sha1").update(bytes).digest("hex");
    const [subscriber, publisher] = [clients.connect(ports[2]!), clients.connect(ports[3]!)];
    const received: string[] = [];
    subscriber.on("messageBuffer", (_, message: Buffer) => received.push(digestOf(message)));
    await subscriber.subscribe("large");
    const messages = [1, 16 * mib, 0, 300_000, 2, 5 * mib, 3].map((size, i) => Buffer.alloc(size, i));
    await Promise.all(messages.map((message) => publisher.publish("large", message)));
    await expect.poll(() => received).toEqual(messages.map(digestOf));
  });

  test("a node that joins learns of 50,000 subscriptions before its first PUBLISH", async () => {
    const subscriber = await clients.subscribe(ports[2]!, "unused");
    await subscriber.client.call("SUBSCRIBE", numbered("many", 50_000));
    await expect.poll(() => clients.connect(ports[0]!).publish("many:49999", "old:0")).toBe(1);
    const late = await cluster.start("late", asClient);
    expect(await clients.connect(redisPort(late)).publish("many:49999", "new:0")).toBe(1);
    await expectReceived([subscriber], ["new:0"]);
    await late.terminate();
  });
});

describe("while the cluster changes", () => {
  let cluster: Cluster;
  afterEach(() => cluster?.end());

  test("no message is lost, repeated or reordered while members and client nodes join and leave", async () => {
    cluster = newCluster();
    let [relay] = (await startMembers(cluster, 1)) as [NodeProcess];
    const [from, to] = await Promise.all([cluster.start("from", asClient), cluster.start("to", asClient)]);
    const subscriber = await clients.subscribe(redisPort(to), "news");
    const stream = clients.stream(redisPort(from), "news", "stream");
    const publisher = clients.connect(redisPort(from));
    for (const round of [1, 2]) {
      const joining = [cluster.start(`member-${round}`), cluster.start(`client-${round}`, asClient)] as const;
      // Publish through each node as soon as it serves.
      const greet = async (starting: Promise<NodeProcess>): Promise<void> => {
        const node = await starting;
        expect(await clients.connect(redisPort(node)).publish("news", `${node.id}:0`)).toBe(1);
        await expectReceived([subscriber], [`${node.id}:0`]);
      };
      await Promise.all(joining.map(greet));
      const [member, client] = await Promise.all(joining);
      const fresh = await cluster.start(`fresh-${round}`, round === 1 ? asClient : {});
      const newcomer = await clients.subscribe(redisPort(fresh), `welcome-${round}`);
      expect(await publisher.publish(`welcome-${round}`, "welcome:0")).toBe(1);
      await expectReceived([newcomer], ["welcome:0"]);
      // The client node's last messages are still queued when it gets SIGTERM.
      const last = numbered(`last-${round}`, 500);
      const leaving = clients.connect(redisPort(client));
      await Promise.all(last.map((message) => leaving.publish("news", message)));
      await Promise.all([client.terminate(), relay.terminate(), fresh.terminate()]);
      await expectReceived([subscriber], last);
      relay = member;
      await stream.advance(20);
    }
    await expectReceived([subscriber], await stream.stop());
  });

  test("a paused node blocks no command and catches up, and a killed one is no longer counted", async () => {
    cluster = newCluster();
    const [one, two, paused] = (await startMembers(cluster, 3)) as [NodeProcess, NodeProcess, NodeProcess];
    const behind = await clients.subscribe(redisPort(paused), "news");
    paused.signal("SIGSTOP");
    // These are the first pub/sub commands of both nodes.
    const subscriber = await clients.subscribe(redisPort(two), "news");
    const publisher = clients.connect(redisPort(one));
    const messages = numbered("m", 200);
    for (const message of messages) await publisher.publish("news", message);
    await expectReceived([subscriber], messages);
    expect((await one.status()).members).toHaveLength(3);
    paused.signal("SIGCONT");
    await expectReceived([behind], messages);
    await expect.poll(() => publisher.publish("news", "")).toBe(2);
    await paused.kill();
    await subscriber.client.subscribe("after");
    expect(await publisher.publish("after", "after:0")).toBe(1);
    await expectReceived([subscriber], ["after:0"]);
    await expect.poll(() => publisher.publish("news", "")).toBe(1);
  });

  test("a node that was declared dead and has rejoined publishes and receives again", async () => {
    cluster = newCluster("--lease", "3s");
    const [one, fenced] = (await startMembers(cluster, 2)) as [NodeProcess, NodeProcess];
    const ports = [redisPort(one), redisPort(fenced)];
    const subscribers = await Promise.all(ports.map((port) => clients.subscribe(port, "news")));
    const publishers = ports.map((port) => clients.connect(port));
    fenced.signal("SIGSTOP");
    await expect.poll(() => publishers[0]!.publish("news", "")).toBe(1);
    fenced.signal("SIGCONT");
    await fenced.logged("fenced", 30_000);
    for (const [i, publisher] of publishers.entries()) {
      await expect.poll(() => publisher.publish("news", "")).toBe(2);
      await publisher.publish("news", `from-${i}:0`);
      await expectReceived(subscribers, [`from-${i}:0`]);
    }
  });

  test("sidecars exchange messages and keyspace notifications through members without a Redis port", async () => {
    cluster = newCluster("--role", "client", "--notify", "KEA");
    const options = { coordination: nats.url, platform: `pubsub-${clusters}` };
    const member = await cluster.add(new LibraryProcess({ kind: "cache", options })).ready();
    const [one, two] = await Promise.all([cluster.start("sidecar-1"), cluster.start("sidecar-2")]);
    const subscriber = await clients.subscribe(redisPort(two), "news");
    await subscriber.client.subscribe("__keyevent@0__:set");
    const publisher = clients.connect(redisPort(one));
    const messages = numbered("m", 100);
    for (const message of messages) expect(await publisher.publish("news", message)).toBe(1);
    expect(await publisher.pubsub("NUMSUB", "news")).toEqual(["news", 1]);
    await publisher.set("key:0", "value");
    await member.do("set", "key:1", "value");
    await expectReceived([subscriber], messages);
    await expect
      .poll(() => subscriber.messages.filter((one) => one.startsWith("key")).sort())
      .toEqual(numbered("key", 2));
  });
});
