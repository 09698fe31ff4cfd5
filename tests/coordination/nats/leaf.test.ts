/** Buckets behind a leaf node, whose INFO says nothing about the hub that holds them. */
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectNats, isOlder } from "../../../src/coordination/nats/nats.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { freePort } from "../../support/free-port.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const pollOptions = { timeout: 60_000, interval: 100 };

async function serve(config: string, jetstream = true): Promise<NatsServer> {
  const server = await startNatsServer({ config, jetstream });
  onTestFinished(() => server.stop());
  return server;
}

const remote = (port: number): string => `leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`;

/** Opens a bucket through `server`, once JetStream answers there. */
async function open(server: NatsServer, domain: string, bucket: string) {
  const admin = await connect({ servers: server.url });
  onTestFinished(() => admin.close());
  const { streams } = await jetstreamManager(admin, { domain, checkAPI: false, timeout: 1_000 });
  await vi.waitFor(() => streams.names().next(), pollOptions);
  const warn = vi.fn();
  const coordination = await connectNats({
    url: server.url,
    domain,
    runtime: systemRuntime,
    log: { ...silentLog, warn },
  });
  onTestFinished(() => coordination.close());
  await vi.waitFor(() => coordination.openBucket(bucket), pollOptions);
  const replicas = async (): Promise<number> => (await streams.info(`KV_${bucket}`)).config.num_replicas;
  return { coordination, replicas, events: (): string[] => warn.mock.calls.map(([{ event }]) => event) };
}

test("a single hub gives no warning, through any kind of leaf node", async () => {
  const port = await freePort();
  await serve(`jetstream { domain: hub }\nleafnodes { listen: "127.0.0.1:${port}" }`);
  const unnamed = await serve(remote(port), false);
  const named = await serve(`server_name: edge\njetstream { domain: edge }\n${remote(port)}`);
  const routes = [
    [unnamed, "hub"],
    [named, "hub"],
    [named, "edge"],
  ] as const;
  for (const [i, [leaf, domain]] of routes.entries()) {
    const { coordination, replicas, events } = await open(leaf, domain, `bucket-${i}`);
    expect([await replicas(), coordination.warnings, events()]).toEqual([1, [], []]);
    // Other nodes may be connected to the hub, so an absence at this server proves nothing.
    if (domain === "hub") expect(coordination.endpoint.isOnly).toBe(false);
  }
});

test("a single server that names a cluster gives no lasting warning", async () => {
  const server = await serve("jetstream { domain: hub }\ncluster { name: alone }");
  const { coordination, replicas } = await open(server, "hub", "bucket");
  await expect.poll(() => coordination.warnings).toEqual([]);
  expect(await replicas()).toBe(1);
});

test("a clustered hub gives a warning while it lacks a server, and then three replicas", async () => {
  const [leafPort, ...ports] = [await freePort(), await freePort(), await freePort(), await freePort()];
  const seeds = ports.slice(0, 2).map((port) => `"nats://127.0.0.1:${port}"`);
  const startHub = async (i: number): Promise<NatsServer> =>
    serve(`server_name: hub-${i}
      jetstream { domain: hub }
      leafnodes { listen: "127.0.0.1:${i === 0 ? leafPort : await freePort()}" }
      cluster { name: hub, listen: "127.0.0.1:${ports[i]}", routes: [${seeds.join(", ")}] }`);
  await Promise.all([startHub(0), startHub(1)]);
  const leaf = await serve(remote(leafPort), false);
  const early = await open(leaf, "hub", "early");
  expect(early.coordination.warnings).toEqual([expect.stringContaining("KV_early has 1 of 3 replicas")]);
  expect(early.events().includes("nats-old")).toBe(isOlder(early.coordination.serverVersion, [2, 12, 3]));

  await startHub(2);
  await expect.poll(() => early.coordination.warnings, pollOptions).toEqual([]);
  await expect.poll(early.replicas, pollOptions).toBe(3);
  const late = await open(leaf, "hub", "late");
  expect([await late.replicas(), late.coordination.warnings]).toEqual([3, []]);
});
