/**
 * A node that gets SIGTERM during startup exits promptly, whatever it is waiting for, and blocks no other
 * node.
 */
import { createServer } from "node:net";
import { expect, test, vi } from "vitest";
import type { NodeProcess } from "../support/processes/node-process.ts";
import { shareCluster } from "../support/processes/shared-cluster.ts";
import { startNatsServer } from "../support/servers/nats.ts";

/**
 * Well below the start timeout of one minute: a node that waits for that is killed first, which its exit
 * status reveals.
 */
const promptMs = 15_000;
vi.setConfig({ testTimeout: 120_000 });

const shared = shareCluster();

test("SIGTERM ends a start while NATS accepts the connection but never responds", async () => {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  const connected = new Promise((resolve) => server.once("connection", resolve));
  const url = `nats://127.0.0.1:${typeof address === "object" ? address?.port : ""}`;
  const node = shared.cluster.spawn("node-1", { nats: url });
  await connected;
  await node.terminate(promptMs);
  server.close();
});

test("SIGTERM ends a start while NATS doesn't answer requests", async () => {
  const config = `server_name: a
    cluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:1", "nats://127.0.0.1:2"] }`;
  const withoutQuorum = await startNatsServer({ config });
  const node = shared.cluster.spawn("node-1", { nats: withoutQuorum.url });
  await node.logged("start-waits");
  await node.terminate(promptMs);
  await withoutQuorum.stop();
});

test("SIGTERM ends a start while another process with the same id may still be alive", async () => {
  const rival = await shared.cluster.start("node-1", { args: ["--lease", "5m"] });
  rival.signal("SIGSTOP");
  const node: NodeProcess = shared.cluster.spawn("node-1");
  await node.logged("id-waits");
  await node.terminate(promptMs);
  expect(node.stderr).toBe("");
  await rival.kill();
});

test("after SIGTERM early in a start, the next node with that id joins without waiting", async () => {
  const first = shared.cluster.spawn("node-1", { args: ["-platform", "early"] });
  first.signal("SIGTERM");
  expect([0, null]).toContain((await first.exited).code);
  const second = shared.cluster.spawn("node-1", { args: ["-platform", "early", "--lease", "5m"] });
  await second.logged("coordinator");
  await second.terminate(promptMs);
  const third = await shared.cluster.start("node-1", { args: ["-platform", "early"] });
  expect((await third.status()).members.map(({ id }) => id)).toEqual(["node-1"]);
  expect(third.events("id-waits")).toEqual([]);
  await third.terminate();
});
