/** Nodes whose addresses mislead the others, or mean something else on each machine. Needs network namespaces. */
import { afterEach, expect, test } from "vitest";
import { Network, type NetworkOptions, whyNoNetwork } from "../../support/chaos/network.ts";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const machines = ["nats", "node-1", "node-2", "node-3"];
const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`);

let network: Network;
let nats: NatsServer | undefined;
let cluster: Cluster | undefined;

afterEach(async () => {
  await cluster?.end();
  await nats?.stop();
  network?.remove();
});

async function open(options: NetworkOptions = {}): Promise<void> {
  network = new Network(machines, options);
  nats = await startNatsServer({
    ...{ host: network.address("nats"), port: 4222 },
    launcher: network.launcher("nats"),
  });
  cluster = new Cluster(nats.url, ["--start-timeout", "8s", "--insecure"]);
}

/** Starts a node without address options, as a user who relies on the defaults would. */
function spawn(id: string, args: readonly string[] = []): NodeProcess {
  const host = network.address(id);
  const http = `${host.includes(":") ? `[${host}]` : host}:8080`;
  return cluster!.spawn(id, { http, args, launcher: network.launcher(id) });
}

async function store(node: NodeProcess): Promise<void> {
  for (const key of keys) expect((await node.http.set(key, `value of ${key}`)).status).toBe(200);
}

/** Asserts that every node returns every entry, and that none was fenced or lost a partition. */
async function expectAll(...nodes: NodeProcess[]): Promise<void> {
  for (const node of nodes) {
    for (const key of keys)
      expect((await node.http.get(key)).body).toMatchObject({ value: `value of ${key}` });
    for (const event of ["fenced", "partitions-lost"]) expect(node.events(event)).toEqual([]);
  }
}

const surroundings: readonly (readonly [string, NetworkOptions])[] = [
  ["each machine lists Docker's bridge as its first interface", { bridge: "docker0" }],
  ["machines have only IPv6 addresses", { ipv6: true }],
];

for (const [title, options] of surroundings) {
  test(`${title}: nodes find each other without --advertise`, async (context) => {
    const why = whyNoNetwork();
    if (why !== undefined) context.skip(why);
    await open(options);
    const one = await spawn("node-1").serving();
    await store(one);
    const two = await spawn("node-2").serving();
    await settled([one, two]);
    await expectAll(one, two);
    await one.kill();
    await expectAll(two);
  });
}

test("a first node that advertises loopback keeps its entries when a second machine joins", async (context) => {
  const why = whyNoNetwork();
  if (why !== undefined) context.skip(why);
  await open();
  const one = await spawn("node-1", ["--advertise", "127.0.0.1"]).serving();
  await store(one);
  const two = spawn("node-2");
  const { msg } = await two.logged("join-refused");
  // Both nodes chose a free port, possibly the same one. In that case node-2 connects to itself.
  expect(msg).toMatch(
    /^node-2 was not admitted to the ring: it can't reach node-1 at 127\.0\.0\.1:\d+: (connection refused|another node answers there)\. /,
  );
  expect(msg).toMatch(
    /Either node may be the wrong one: node-2 at 10\.\S+, or the member node-1 at 127\.0\.0\.1:\d+\. Check their --advertise .*`ringcache remove node-1 /,
  );
  expect((await one.logged("member-refused")).msg).toBe(msg);
  expect(await two.exited).toEqual({ code: 1, signal: null });
  expect(two.stderr).toContain(msg);
  await expectAll(one);
});

/**
 * Both addresses work on the newcomer's own machine. From the other nodes, they lead to a machine where
 * nothing listens on that port.
 */
for (const advertised of ["127.0.0.1", "cache-3.example"]) {
  test(`a joining node that advertises ${advertised} is refused with advice and doesn't disturb a healthy pair`, async (context) => {
    const why = whyNoNetwork();
    if (why !== undefined) context.skip(why);
    await open();
    for (const machine of machines) {
      network.name("cache-3.example", machine, network.address(machine === "node-3" ? "node-3" : "nats"));
    }
    const pair = [await spawn("node-1").serving(), await spawn("node-2").serving()];
    await settled(pair);
    await store(pair[0]!);
    const { epoch } = await pair[0]!.status();
    const bad = spawn("node-3", ["--advertise", advertised]);
    const { msg } = await bad.logged("join-refused");
    expect(msg).toMatch(
      /^node-3 was not admitted to the ring: node-[12] can't reach node-3 at [^ ]+: connection refused/,
    );
    expect(msg).toMatch(
      /Either node may be the wrong one: node-3 at \S+, or the member node-[12] at 10\.\S+ Check their --advertise /,
    );
    expect(await bad.exited).toEqual({ code: 1, signal: null });
    await expectAll(...pair);
    expect((await pair[0]!.status()).epoch).toBe(epoch);
    // One line, not one for each attempt.
    expect(pair.flatMap((node) => node.events("member-refused")).length).toBeLessThanOrEqual(2);
    expect(pair.flatMap((node) => node.events("node-died"))).toEqual([]);
    const good = await spawn("node-3").serving();
    await settled([...pair, good]);
    await expectAll(...pair, good);
  });
}
