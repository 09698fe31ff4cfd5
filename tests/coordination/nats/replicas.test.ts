/** Buckets that are created while one of three NATS servers is down. */
import { jetstreamManager, type StreamInfo } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { expect, onTestFinished, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectNats } from "../../../src/coordination/nats/nats.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { freePort } from "../../support/free-port.ts";
import { Cluster, eventually, type NodeProcess } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const waitMs = 60_000;

type Server = NatsServer & { readonly monitor: string };

async function startServer(index: number, ports: readonly number[]): Promise<Server> {
  const monitor = `127.0.0.1:${await freePort()}`;
  // Only the first two are seeds: newer servers elect no first leader while a seed is missing.
  const routes = ports
    .slice(0, 2)
    .map((port) => `"nats://127.0.0.1:${port}"`)
    .join(", ");
  const server = await startNatsServer({
    config: `server_name: s${index}
      http: "${monitor}"
      cluster { name: c, listen: "127.0.0.1:${ports[index]}", routes: [${routes}] }
      authorization { users: [
        { user: full, password: p }
        { user: limited, password: p, permissions { publish { deny: "$JS.API.STREAM.UPDATE.>" } } }
      ] }`,
  });
  onTestFinished(() => server.stop());
  return Object.assign(server, { monitor });
}

/** Asks the server itself: a leader reports followers as current before they have the messages. */
async function lastSequenceAt({ monitor }: Server, stream: string): Promise<number> {
  const response = await fetch(`http://${monitor}/jsz?accounts=true&streams=true`);
  const report = (await response.json()) as {
    account_details: { stream_detail?: { name: string; state: StreamInfo["state"] }[] }[];
  };
  const streams = report.account_details.flatMap(({ stream_detail = [] }) => stream_detail);
  return streams.find(({ name }) => name === stream)?.state.last_seq ?? 0;
}

function warningsMatch(node: NodeProcess, pattern: RegExp, count: number): Promise<unknown> {
  return eventually(
    async () => (await node.status()).warnings,
    (warnings) => warnings.filter((warning) => pattern.test(warning)).length === count,
    `${node.id} has ${count} warnings that match ${pattern}`,
    waitMs,
  );
}

test("buckets with one replica are reported, and raised to three if NATS permits it", async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const servers = [await startServer(0, ports), await startServer(1, ports)];
  const urlOf = (user: string): string => servers[0]!.url.replace("//", `//${user}:p@`);
  const admin = await connect({ servers: servers[0]!.url, user: "full", pass: "p" });
  onTestFinished(() => admin.close());
  const { streams } = await jetstreamManager(admin, { checkAPI: false, timeout: 1_000 });
  await eventually(
    () => streams.names().next(),
    () => true,
    "JetStream has a leader",
    waitMs,
  );
  const cluster = new Cluster(urlOf("full"));
  onTestFinished(() => cluster.end());
  const start = (user: string): Promise<NodeProcess> =>
    cluster.spawn(user, { nats: urlOf(user), args: ["--platform", user] }).serving();
  const [full, limited] = await Promise.all([start("full"), start("limited")]);
  for (const node of [full, limited]) await node.http.set("key", "value");

  // A refusal that reaches `failed` would abort a node that is still starting.
  const failures: string[] = [];
  const starting = await connectNats({
    url: urlOf("limited"),
    runtime: systemRuntime,
    log: silentLog,
    failed: ({ code }) => failures.push(code),
  });
  onTestFinished(() => starting.close());
  await starting.openBucket("limited-ring");
  await expect.poll(() => starting.warnings.join(), { timeout: waitMs }).toContain("STREAM.UPDATE");
  await warningsMatch(full, /has 1 of 3 replicas; cannot add more/, 2);

  servers.push(await startServer(2, ports));
  await warningsMatch(full, /replicas/, 0);
  for (const name of ["KV_full-ring", "KV_full-members"]) {
    const { state } = await eventually(
      () => streams.info(name),
      (info) => info.state.last_seq > 0,
      `${name} answers`,
      waitMs,
    );
    for (const server of servers) {
      await expect
        .poll(() => lastSequenceAt(server, name), { timeout: waitMs })
        .toBeGreaterThanOrEqual(state.last_seq);
    }
  }
  await warningsMatch(limited, /has 1 of 3 replicas.*STREAM\.UPDATE/, 2);
  expect(failures).not.toContain("COORDINATION_REFUSED");
  for (const node of [full, limited]) {
    expect((await node.http.get("key")).body).toMatchObject({ value: "value" });
    expect(node.events("bucket-lost")).toEqual([]);
  }

  // The bucket now survives the server that had its only replica.
  const before = await streams.info("KV_full-ring");
  await servers[Number(before.cluster!.leader!.slice(1))]!.terminate();
  const hasNewLeader = (info: StreamInfo): boolean =>
    ![undefined, "", before.cluster!.leader].includes(info.cluster?.leader);
  const after = await eventually(
    () => streams.info("KV_full-ring"),
    hasNewLeader,
    "another server becomes the leader",
    waitMs,
  );
  expect(after.created).toBe(before.created);
  expect(after.state.messages).toBeGreaterThanOrEqual(before.state.messages);
  expect((await full.http.get("key")).body).toMatchObject({ value: "value" });
});
