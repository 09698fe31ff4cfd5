/** Clusters in which one member watches the store for most of the others. */
import { expect, test } from "vitest";
import type { Fault } from "../../simulation/faults/schedule.ts";
import { profiles, runScenario } from "../../simulation/simulator.ts";

const nodes = 60;

test("a cluster of 60 nodes stabilizes after losing a third of them at once", async () => {
  const kill: Fault = { atMs: 1_000, kind: "kill", node: 25, other: 0, forMs: 0, size: 0 };
  const schedule = new Array<Fault>(nodes / 3).fill(kill);
  const profile = { ...profiles.largeClusters, nodes: [nodes, nodes] as const, excessFailures: 1 };
  const report = await runScenario(1, { profile, schedule });
  expect(report.faults).toBe(nodes / 3);
  expect(report.violations).toEqual([]);
  // The coordinator, which watches the store for the others, must be among the victims. If this fails, choose
  // another `node`.
  const coordinators = report.lines.filter((line) => line.includes("this node is now the coordinator"));
  expect(coordinators.length).toBeGreaterThan(1);
});
