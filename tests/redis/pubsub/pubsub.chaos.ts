/** Pub/sub over links that silently lose every packet. Needs network namespaces. */
import { expect, onTestFinished, test } from "vitest";
import { Network, whyNoNetwork } from "../../support/chaos/network.ts";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { expectReceived, PubSubClients } from "../../support/redis/pubsub.ts";
import { redisPort } from "../../support/redis/subject.ts";
import { startNatsServer } from "../../support/servers/nats.ts";

const memberIds = ["node-1", "node-2", "node-3"];
const clientIds = ["side-1", "side-2"];
const cuts = [
  ["node-1", "node-2"],
  ["side-1", "node-1"],
  ["side-2", "node-2"],
] as const;

test("messages go around cut links and back, once and in each publisher's order", async (context) => {
  const why = whyNoNetwork();
  if (why !== undefined) context.skip(why);
  const network = new Network(["nats", ...memberIds, ...clientIds]);
  onTestFinished(() => network.remove());
  const nats = await startNatsServer({
    host: network.address("nats"),
    port: 4222,
    launcher: network.launcher("nats"),
  });
  // The long lease keeps the members from resolving the cut by excluding one of them.
  const cluster = new Cluster(nats.url, ["--insecure", "--lease", "5m"]);
  const clients = new PubSubClients();
  onTestFinished(async () => {
    clients.close();
    await cluster.end();
    await nats.stop();
  });
  const start = (id: string, role: string): Promise<NodeProcess> => {
    const address = `${network.address(id)}:0`;
    const args = ["--redis", address, "--role", role];
    return cluster.spawn(id, { http: address, launcher: network.launcher(id), args }).serving();
  };
  const nodes = await Promise.all(memberIds.map((id) => start(id, "member")));
  await settled(nodes);
  nodes.push(...(await Promise.all(clientIds.map((id) => start(id, "client")))));
  const subscribe = (node: NodeProcess, channel: string) =>
    clients.subscribe(redisPort(node), channel, network.address(node.id));
  const subscribers = await Promise.all(nodes.map((node) => subscribe(node, "news")));
  const streams = nodes.map((node) =>
    clients.stream(redisPort(node), "news", node.id, network.address(node.id)),
  );
  const advance = (): Promise<unknown> => Promise.all(streams.map((stream) => stream.advance(100)));
  await advance();

  for (const [one, other] of cuts) {
    network.cut(one, other);
    network.cut(other, one);
  }
  await advance();
  for (const node of nodes) {
    await clients.connect(redisPort(node), network.address(node.id)).publish("news", `cut-${node.id}:0`);
    await expectReceived(subscribers, [`cut-${node.id}:0`]);
  }
  await subscribe(nodes[3]!, "late");
  const publisher = clients.connect(redisPort(nodes[0]!), network.address("node-1"));
  await expect.poll(() => publisher.publish("late", "")).toBe(1);

  for (const [one, other] of cuts) {
    network.heal(one, other);
    network.heal(other, one);
  }
  await advance();
  await expectReceived(subscribers, ...(await Promise.all(streams.map(({ stop }) => stop()))));
});
