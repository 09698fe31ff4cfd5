/** Node processes that are killed, stopped and restarted under load. */
import { describe, expect, test } from "vitest";
import { eventually } from "../support/node-process.ts";
import { backends } from "../support/test-store.ts";
import { onStage, pause, type Stage } from "./stage.ts";

/** Beyond the default lease of 3 s, and the deadline of 5 s: what waits for the node itself fails. */
const stoppedMs = 9_000;
/** Tells a partition that hangs from one on a busy machine; an operation that waits too long is an error by itself. */
const failoverGapMsMax = 10_000;

describe.each(backends)("with $name", ({ name, start }) => {
  const optionsOf = (title: string) => ({
    title: `${title} (${name})`,
    gapMsMax: failoverGapMsMax,
    store: start,
  });

  test("kill -9 of a node", async () => {
    await onStage(optionsOf("kill -9 of a node"), async (stage) => {
      const victim = await stage.notCoordinator();
      await stage.kill(victim);
      return stage.others(victim).map((door) => door.node);
    });
  });

  test("kill -9 of the coordinator", async () => {
    await onStage(optionsOf("kill -9 of the coordinator"), async (stage) => {
      const victim = await stage.coordinator();
      await stage.kill(victim);
      return stage.others(victim).map((door) => door.node);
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
    await onStage(optionsOf(title), async (stage) => {
      const victim = await choose(stage);
      const [witness] = stage.others(victim);
      victim.state = "failing";
      victim.node.signal("SIGSTOP");
      const owns = async (): Promise<number> =>
        (await witness!.node.stats()).ring.partitions_by_node[victim.id] ?? 0;
      await Promise.all([
        pause(stoppedMs),
        eventually(owns, (count) => count === 0, `${victim.id} owns nothing any more`),
      ]);
      victim.node.signal("SIGCONT");
      // It can't know of its end before it runs again, and takes part anew once it does.
      await victim.node.logged("fenced");
      await eventually(owns, (count) => count > 0, `${victim.id} owns partitions again`);
      victim.state = "open";
      return stage.nodes;
    });
  });

  test("a rolling restart of all nodes", async () => {
    await onStage(optionsOf("a rolling restart of all nodes"), async (stage) => {
      for (const door of stage.doors) {
        // Its clients aren't told: they find out by its answers.
        await door.node.terminate();
        expect(door.state).toBe("leaving");
        door.reopen(await stage.spawn(door.id).serving());
      }
      return stage.nodes;
    });
  });
});
