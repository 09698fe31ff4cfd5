/** Counts what an idle fleet sends, so that neither its size nor its slowness adds to a process's work. */
import { afterEach, expect, test, vi } from "vitest";
import { Peers } from "../../../src/peers/peers.ts";
import { partners } from "../../../src/ring/partition-map/partition-map.ts";
import { type App, Fleet } from "../../simulation/fleet.ts";

afterEach(() => void vi.restoreAllMocks());

async function startFleet(size: number) {
  const fleet = new Fleet();
  const counts = { calls: 0, handshakes: 0 };
  const transportOf = fleet.network.transportOf.bind(fleet.network);
  fleet.network.transportOf = (node) => {
    const { connect, listen } = transportOf(node);
    return {
      listen,
      connect: (...args) => {
        counts.handshakes++;
        return connect(...args);
      },
    };
  };
  const start = (id: string): App => fleet.start(id, { partitions: 64, maxMemoryBytes: 2 ** 26 });
  const apps = Array.from({ length: size }, (_, i) => start(`n${i}`));
  await fleet.settled(apps);
  await fleet.wait(10_000);
  /** The calls and handshakes of all processes while `work` runs. */
  const count = async (work: () => Promise<unknown>): Promise<typeof counts> => {
    const spy = vi.spyOn(Peers.prototype, "call");
    counts.handshakes = 0;
    await work();
    counts.calls = spy.mock.calls.length;
    spy.mockRestore();
    return { ...counts };
  };
  return { fleet, apps, start, count, idle: () => count(() => fleet.wait(20_000)) };
}

test("an idle process makes at most twice as many calls in a fleet of 48 as in one of 4", async () => {
  const small = await (await startFleet(4)).idle();
  const large = await (await startFleet(48)).idle();
  expect(large.calls / 48).toBeLessThan((2 * small.calls) / 4);
});

test.each([
  { runMs: 15, periodMs: 100 },
  { runMs: 50, periodMs: 600 },
])(
  "a fleet that runs for $runMs ms in $periodMs sends hardly more than a calm one",
  async ({ runMs, periodMs }) => {
    const { apps, idle } = await startFleet(24);
    const calm = await idle();
    for (const { process } of apps) process.throttle(runMs, periodMs);
    const slow = await idle();
    expect(slow.calls).toBeLessThan(1.5 * calm.calls);
    expect(slow.handshakes).toBe(0);
  },
);

test("a fleet in which every answer takes over a second sends hardly more than a calm one", async () => {
  const { apps, fleet, idle } = await startFleet(24);
  const calm = await idle();
  fleet.network.profile = { ...fleet.network.profile, delayMs: 500, jitterMs: 200 };
  await fleet.wait(10_000);
  const slow = await idle();
  expect(slow.calls).toBeLessThan(1.5 * calm.calls);
  expect(apps.flatMap(({ events }) => events)).not.toContain("isolated");
});

test("a member that is paused for 2 s in every 4 adds few calls to the fleet", async () => {
  const { apps, idle } = await startFleet(24);
  const calm = await idle();
  apps[5]!.process.throttle(2_000, 4_000);
  expect((await idle()).calls).toBeLessThan(1.5 * calm.calls);
});

test("a newcomer that stalls during its checks is admitted later, without advice about firewalls", async () => {
  const { fleet, apps, start, count } = await startFleet(12);
  const newcomer = start("slow");
  const { handshakes } = await count(async () => {
    await fleet.until(() => apps.some(({ node }) => node!.ring.peers.stats().linksAccepted > 11));
    const limit = newcomer.process.throttle(0.2, 2_400);
    await fleet.wait(20_000);
    limit.cancel();
    await fleet.settled([...apps, newcomer]);
  });
  expect(handshakes).toBeLessThan(1.5 * 2 * apps.length);
  expect(newcomer.errors).toEqual([]);
  expect(newcomer.events).not.toContain("join-refused");
  expect(fleet.sim.lines.filter((line) => line.includes("firewall"))).toEqual([]);
});

test.each([1, 3])(
  "%i of 24 members leave when they are cut off, although they rarely ping the rest",
  async (size) => {
    const { fleet, apps } = await startFleet(24);
    const { map } = apps[0]!.node!.ring;
    // Partners would stay, as the only holders of their partition.
    const side: App[] = [];
    for (const app of apps.toReversed()) {
      const shared = partners(map, app.process.host);
      if (side.length < size && !side.some(({ process }) => shared.has(process.host))) side.push(app);
    }
    const hostsOf = (some: readonly App[]): string[] => some.map(({ process }) => process.host);
    fleet.network.partition(hostsOf(side), hostsOf(apps.filter((app) => !side.includes(app))));
    await fleet.until(() => side.every(({ events }) => events.includes("isolated")), 6_500);
  },
);
