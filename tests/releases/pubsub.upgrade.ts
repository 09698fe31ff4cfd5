/** Pub/sub beside the last release that uses the NATS channel, and while the feature level rises. */
import { connect } from "@nats-io/transport-node";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, eventually, Program, settled } from "../support/processes/node-process.ts";
import { expectReceived, PubSubClients } from "../support/redis/pubsub.ts";
import { redisPort } from "../support/redis/subject.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { programOf, releases } from "./releases.ts";

test("messages cross to and from 0.3.0, and none is lost, repeated or reordered when the level rises", async () => {
  const script = programOf(releases.find(({ level }) => level === 3)!.commit);
  const nats = await startNatsServer();
  const observer = await connect({ servers: nats.url });
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", "--platform", "mixed", "--lease", "1m"]);
  const clients = new PubSubClients();
  onTestFinished(async () => {
    clients.close();
    await Promise.all([cluster.end(), observer.close()]);
    await nats.stop();
  });
  const onChannel = observer.subscribe("ringcache.mixed-redis", { callback() {} });
  const old = await cluster.spawn("old", { script }).serving();
  const members = await Promise.all([cluster.start("new-1"), cluster.start("new-2")]);
  await settled([old, ...members]);
  const nodes = [...members, await cluster.start("sidecar", { args: ["--role", "client"] })];
  const subscribers = await Promise.all(nodes.map((node) => clients.subscribe(redisPort(node), "news")));
  const oldSubscriber = await clients.subscribe(redisPort(old), "news");
  const streamAll = (phase: string, on = nodes) =>
    on.map((node) => clients.stream(redisPort(node), "news", `${phase}-${node.id}`));

  const mixed = streamAll("mixed", [old, ...nodes]);
  await Promise.all(mixed.map((stream) => stream.advance(100)));
  await expectReceived(
    [oldSubscriber, ...subscribers],
    ...(await Promise.all(mixed.map(({ stop }) => stop()))),
  );
  expect(await clients.connect(redisPort(members[0])).pubsub("NUMSUB", "news")).toEqual(["news", 3]);
  expect(old.log.filter(({ level }) => level === "error")).toEqual([]);
  expect(onChannel.getReceived()).toBeGreaterThan(0);

  const rising = streamAll("rising");
  await old.terminate();
  await settled(members);
  const finish = cluster.add(
    new Program(["upgrade", "--finish", "--url", `http://127.0.0.1:${members[0].httpPort}`]),
  );
  expect((await finish.exited).code, finish.stderr).toBe(0);
  for (const node of nodes) {
    const publisher = clients.connect(redisPort(node));
    await eventually(
      () => publisher.publish("news", ""),
      (count) => count === 3,
      `PUBLISH on ${node.id} counts the subscribers of all nodes`,
    );
  }
  await observer.flush();
  const before = onChannel.getReceived();
  await Promise.all(rising.map((stream) => stream.advance(100)));
  await expectReceived(subscribers, ...(await Promise.all(rising.map(({ stop }) => stop()))));
  await observer.flush();
  expect(onChannel.getReceived()).toBe(before);
});
