/**
 * The coordination store is paused, restarted and wiped. In a cluster with replicas, clients must not notice.
 */
import { expect, test } from "vitest";
import { lightLoad, onStage, pause, type Stage } from "../support/chaos/stage.ts";
import { eventually } from "../support/processes/node-process.ts";
import { backends, startNatsStore } from "../support/servers/test-store.ts";

const leaseMs = 3_000;
/**
 * Longer than every lease, peer lease and deadline, so that everything that depends on the store has expired.
 */
const awayMs = 5 * leaseMs;
/** No partition should stall at all. This is only margin for a busy machine. */
const gapMsMax = 10_000;

async function expectDisconnected(stage: Stage): Promise<void> {
  for (const node of stage.nodes) {
    await eventually(
      () => node.status(),
      (status) => status.coordination === "disconnected",
      `${node.id} detects the store outage`,
    );
  }
}

/** Waits for more than a full lease after the store's return, and asserts that no node was declared dead. */
async function expectNobodyDead(stage: Stage): Promise<void> {
  await pause(leaseMs * 1.5);
  for (const node of stage.nodes) {
    for (const event of ["node-died", "fenced"]) expect(node.events(event)).toEqual([]);
  }
}

test.concurrent("clients don't notice when NATS freezes", async () => {
  const server = await startNatsStore();
  const options = { title: "NATS stands still (SIGSTOP)", ...lightLoad, gapMsMax, store: async () => server };
  await onStage(options, async (stage) => {
    await server.pause();
    await pause(awayMs);
    server.resume();
    await expectNobodyDead(stage);
    return stage.nodes;
  });
});

test.concurrent.each(backends)(
  "clients don't notice an outage of the coordination store: $name",
  async ({ name, start }) => {
    await onStage({ title: `store outage: ${name}`, ...lightLoad, gapMsMax, store: start }, async (stage) => {
      await stage.store.terminate();
      await Promise.all([pause(awayMs), expectDisconnected(stage)]);
      await stage.store.restart();
      await expectNobodyDead(stage);
      return stage.nodes;
    });
  },
);

test.each(backends)("the store fails and comes back without its data: $name", async ({ name, start }) => {
  const title = `the store fails and comes back without its data: ${name}`;
  await onStage({ title, ...lightLoad, gapMsMax, store: start }, async (stage) => {
    const [first] = stage.nodes;
    const { epoch } = await first!.status();
    await stage.store.destroy();
    await expectDisconnected(stage);
    await stage.store.restart();
    await eventually(
      () => first!.status(),
      (status) => status.epoch > epoch && status.coordination === "connected",
      "the partition map is restored with a higher epoch",
    );
    await expectNobodyDead(stage);
    // A join proves that the restored map can be updated.
    const fourth = await stage.spawn("node-4").serving();
    return [...stage.nodes, fourth];
  });
});
