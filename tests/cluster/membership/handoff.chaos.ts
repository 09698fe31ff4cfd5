/** A fourth node joins, and while partitions move to it one side of the moves is killed. */
import { expect, test } from "vitest";
import { onStage, type Stage } from "../../support/chaos/stage.ts";
import { eventually, type NodeProcess } from "../../support/processes/node-process.ts";

/** Enough that the moves take a while. */
const ballast = { entries: 640, sizeBytes: 128 * 1024 };
const gapMsMax = 10_000;

/** Resolves while partitions are on the move to the new node. */
async function joining(stage: Stage): Promise<NodeProcess> {
  const fourth = stage.spawn("node-4");
  await eventually(
    () => stage.nodes[0]!.status(),
    (status) => status.moving_partitions > 0 && status.members.some(({ id }) => id === fourth.id),
    "partitions are moving",
  );
  return fourth;
}

/** Counts the partitions whose move or replica sync is unfinished. */
async function interrupted(observer: NodeProcess): Promise<number> {
  const { moving_partitions, copying_partitions } = await observer.status();
  return moving_partitions + copying_partitions;
}

test("kill -9 of the node that partitions move to", async () => {
  const title = "kill -9 of the node that partitions move to";
  await onStage({ title, ballast, gapMsMax }, async (stage) => {
    const target = await joining(stage);
    const [open] = await Promise.all([interrupted(stage.nodes[0]!), target.kill()]);
    expect(open).toBeGreaterThan(0);
    return stage.nodes;
  });
});

test("kill -9 of a node that partitions move from", async () => {
  const title = "kill -9 of a node that partitions move from";
  await onStage({ title, ballast, gapMsMax }, async (stage) => {
    const source = await stage.notCoordinator();
    const target = await joining(stage);
    await stage.kill(source);
    expect(await interrupted(stage.nodes[0]!)).toBeGreaterThan(0);
    return [...stage.others(source).map((endpoint) => endpoint.node), target];
  });
});
