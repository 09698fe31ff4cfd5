import { expect, onTestFinished, test } from "vitest";
import { Cluster, settled } from "../../support/processes/node-process.ts";
import { encode, RespConnection } from "../../support/redis/resp.ts";
import { startNatsServer } from "../../support/servers/nats.ts";

test("writes to a node that wakes up fenced succeed exactly once", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const others = await Promise.all([cluster.start("node-1"), cluster.start("node-2")]);
  const paused = await cluster.start("node-3");
  await settled([...others, paused]);
  const port = Number(String(paused.events("serving")[0]!.redis).split(":")[1]);
  const clients = await Promise.all(Array.from({ length: 200 }, () => RespConnection.connect(port)));
  const increment = () => Promise.all(clients.map((client, i) => client.send(encode(["INCR", `key:${i}`]))));
  const replies = async () =>
    new Set((await Promise.all(clients.map((client) => client.reply()))).map(String));
  await increment();
  expect(await replies()).toEqual(new Set([":1\r\n"]));

  paused.signal("SIGSTOP");
  await settled(others);
  // Queue the commands in the paused node's sockets, so that it routes them before learning that it was
  // declared dead.
  await increment();
  paused.signal("SIGCONT");
  expect(await replies()).toEqual(new Set([":2\r\n"]));

  await paused.logged("fenced");
  await settled([...others, paused]);
  await increment();
  expect(await replies()).toEqual(new Set([":3\r\n"]));
});
