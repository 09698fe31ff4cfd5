/** Node processes that are killed, stopped and restarted under load. */
import { describe, expect, test } from "vitest";
import {
  lightLoad,
  onStage as onOwnStage,
  pause,
  type Stage,
  shareStage,
} from "../../support/chaos/stage.ts";
import { eventually } from "../../support/processes/node-process.ts";
import { backends } from "../../support/servers/test-store.ts";

/**
 * Longer than the default lease (3 s) and deadline (5 s), so an operation that waits for the paused node
 * fails.
 */
const stoppedMs = 9_000;
/**
 * Only distinguishes a hung partition from a busy machine. An operation that waits too long already counts as
 * an error.
 */
const failoverGapMsMax = 10_000;

describe.each(backends)("with $name", ({ name, start }) => {
  const onStage = shareStage({ gapMsMax: failoverGapMsMax, store: start });
  const optionsOf = (title: string) => ({ title: `${title} (${name})` });

  test("kill -9 of a node", async () => {
    await onStage(optionsOf("kill -9 of a node"), async (stage) => {
      const victim = await stage.notCoordinator();
      await stage.kill(victim);
      return stage.others(victim).map((endpoint) => endpoint.node);
    });
  });

  test("kill -9 and a restart under the same id within the lease", async () => {
    const title = "kill -9 and a restart under the same id within the lease";
    await onStage(optionsOf(title), async (stage) => {
      const victim = await stage.notCoordinator();
      await stage.kill(victim);
      victim.reopen(await stage.spawn(victim.id).serving());
      return stage.nodes;
    });
  });

  test.each([
    ["a node", (stage: Stage) => stage.notCoordinator()],
    ["the coordinator", (stage: Stage) => stage.coordinator()],
  ])("SIGSTOP of %s for longer than any operation waits, then SIGCONT", async (who, choose) => {
    const title = `SIGSTOP of ${who} for longer than any operation waits, then SIGCONT`;
    await onStage({ ...optionsOf(title), thinkMs: 300 }, async (stage) => {
      const victim = await choose(stage);
      const [observer] = stage.others(victim);
      const fencings = victim.node.events("fenced").length;
      victim.state = "failing";
      victim.node.signal("SIGSTOP");
      const owns = async (): Promise<number> =>
        (await observer!.node.stats()).ring.partitions_by_node[victim.id] ?? 0;
      await Promise.all([
        pause(stoppedMs),
        eventually(owns, (count) => count === 0, `${victim.id} owns nothing any more`),
      ]);
      victim.node.signal("SIGCONT");
      // Only after resuming can the node learn that it was declared dead. It then rejoins.
      await victim.node.until(() => victim.node.events("fenced")[fencings], `${victim.id} is fenced`, 15_000);
      await eventually(owns, (count) => count > 0, `${victim.id} owns partitions again`);
      victim.state = "open";
      return stage.nodes;
    });
  });

  test("a rolling restart of all nodes", async () => {
    await onStage(optionsOf("a rolling restart of all nodes"), async (stage) => {
      for (const endpoint of stage.endpoints) {
        // The test doesn't notify the clients. They must detect the shutdown from the node's responses.
        await endpoint.node.terminate();
        await expect.poll(() => endpoint.state).toBe("leaving");
        endpoint.reopen(await stage.spawn(endpoint.id).serving());
      }
      return stage.nodes;
    });
  });
});

test("a graceful stop while the clients' event loop is blocked", async () => {
  const options = { title: "a graceful stop with blocked clients", gapMsMax: failoverGapMsMax, ...lightLoad };
  await onOwnStage(options, async (stage) => {
    const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
    const blocking = setInterval(() => setImmediate(block), 1);
    await stage.nodes[0]!.terminate().finally(() => clearInterval(blocking));
    return stage.nodes.slice(1);
  });
});
