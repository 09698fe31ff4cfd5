/** The members with the only copies are declared dead while their replacement starts, but may still be running. */
import { expect, test } from "vitest";
import { sleep } from "../../../src/base/runtime.ts";
import { DirectNode } from "../../../src/library/node/direct-node.ts";
import { type App, type AppOptions, Fleet } from "../../simulation/fleet.ts";

type Fault = (app: App, fleet: Fleet) => void;

const pause: Fault = ({ process }) => process.pause();
const unplug: Fault = ({ coordination, node }, { network }) => {
  coordination.cutOff();
  network.partition([node!.nodeId], ["new"]);
};

const handleOf = ({ node, process }: App) =>
  new DirectNode({ node: node!, runtime: process.runtime, release: async () => {} });

async function replace(count: number, fault: Fault, options?: AppOptions, seed?: number) {
  const fleet = new Fleet(seed);
  const old = await fleet.found(Array.from({ length: count }, (_, i) => `old-${i}`));
  for (const app of old) fault(app, fleet);
  const next = fleet.start("new", options);
  await fleet.until(() => next.node !== undefined);
  let isReady = false;
  void handleOf(next)
    .whenReady()
    .then(() => {
      isReady = true;
    });
  return { fleet, old, next, isReady: () => isReady };
}

test.each<[number, string, number, Fault, AppOptions?]>([
  [60, "a paused member", 1, pause],
  [60, "a member that has lost the store", 1, ({ coordination }) => coordination.cutOff()],
  [300, "a paused owner and replica", 2, pause],
  [60, "a paused owner and replica, with a short ready timeout", 2, pause, { readyTimeoutMs: 0 }],
  [10, "unreachable members", 2, unplug],
])("readiness waits %i s for %s", async (seconds, _, count, fault, options) => {
  const { fleet, next, isReady } = await replace(count, fault, options);
  // On the node's own clock, which drifts.
  await fleet.sim.settle(sleep(next.process.runtime, (seconds - 1) * 1_000), 400_000);
  expect(isReady()).toBe(false);
  await fleet.until(isReady, 4_000);
});

test("readiness waits for a member that is declared dead only after a short ready timeout", async () => {
  const fleet = new Fleet();
  const [old] = (await fleet.found(["old"])) as [App];
  const next = fleet.start("new", { readyTimeoutMs: 0 });
  await fleet.until(() => next.node !== undefined);
  old.process.pause();
  await fleet.wait(50_000);
  expect(next.events).toContain("ready-incomplete");
  expect(() => next.node!.requireReady()).toThrow("8 partitions have a single copy");
  await fleet.until(() => next.node!.ready, 12_000);
});

test("readiness doesn't wait for members whose processes have ended", async () => {
  const { fleet, isReady } = await replace(2, ({ process }) => process.crash());
  await fleet.until(isReady, 1_000);
});

test("a replacement is ready only once it has the entries of a member that was briefly unreachable", async () => {
  const { fleet, old, next, isReady } = await replace(1, unplug);
  await fleet.wait(3_000);
  fleet.network.heal();
  old[0]!.coordination.reconnect();
  await fleet.until(isReady);
  old[0]!.process.crash();
  expect(await fleet.read(next)).toEqual(["kept"]);
});

test.each([1, 2, 4].flatMap((count) => [0, 2, 5, 20, 100].map((afterMs) => [count, afterMs] as const)))(
  "%i paused members hand over if they are told to stop %i ms after they wake up",
  async (count, afterMs) => {
    const { fleet, old, next } = await replace(count, pause, {}, count + afterMs);
    for (const { process } of old) process.resume();
    if (afterMs > 0) await fleet.wait(afterMs);
    const handles = old.map(handleOf);
    for (const handle of handles) void handle.leave();
    await fleet.until(() => {
      expect(handles.some(({ isStalled }) => isStalled)).toBe(false);
      return old.every(({ node }) => node!.ring.state === "closed");
    }, 8_000);
    expect(await fleet.read(next)).toEqual(["kept"]);
  },
);

test("a member that pauses during its handover completes it afterwards", async () => {
  const fleet = new Fleet();
  const [old] = (await fleet.found(["old"])) as [App];
  const next = fleet.start("new");
  await fleet.until(() => next.node !== undefined);
  const left = old.node!.leave();
  old.process.pause();
  await fleet.wait(10_000);
  expect(next.node!.status().unowned_partitions).toBeGreaterThan(0);
  old.process.resume();
  await fleet.sim.settle(left, 8_000);
  expect(await fleet.read(next)).toEqual(["kept"]);
});

test("a paused member whose partitions have been taken over leaves at once", async () => {
  const fleet = new Fleet();
  const [old, other] = (await fleet.found(["old", "other"])) as [App, App];
  old.process.pause();
  await fleet.settled([other]);
  fleet.network.partition(["old"], ["other"]);
  old.process.resume();
  await fleet.sim.settle(old.node!.leave(), 2_000);
  expect(await fleet.read(other)).toEqual(["kept"]);
});

test("a handover counts as stalled once the store has been unreachable for a lease", async () => {
  const fleet = new Fleet();
  const [old] = (await fleet.found(["old", "other"])) as [App];
  const handle = handleOf(old);
  old.coordination.cutOff();
  void handle.drain();
  await fleet.until(() => handle.isStalled, 3_500);
});
