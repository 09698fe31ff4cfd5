import { expect, test } from "vitest";
import { DeploymentWorld } from "../simulator.ts";
import { deploymentCount, deploymentOf, dimensions } from "./deployments.ts";

const seedsUpTo = (length: number) => Array.from({ length }, (_, i) => i + 1);
const sample = seedsUpTo(120);

test("the seeds enumerate every deployment, and the sample has every pair of values", () => {
  const all = seedsUpTo(deploymentCount).map((seed) => JSON.stringify(deploymentOf(seed)));
  expect(new Set(all).size).toBe(4_608);
  const names = Object.keys(dimensions) as (keyof typeof dimensions)[];
  for (const a of names) {
    for (const b of names.filter((name) => name > a)) {
      const pairs = new Set(sample.map(deploymentOf).map((one) => `${one[a]} ${one[b]}`));
      expect(pairs.size, `${a} and ${b}`).toBe(dimensions[a].length * dimensions[b].length);
    }
  }
});

test.each(sample)(
  "deployment %i ends with a writable cache that has exactly the surviving entries",
  async (seed) => {
    expect(await new DeploymentWorld(seed).run()).toEqual([]);
  },
);

test.each([
  ["members that stop together aren't awaited", 367],
  ["a returning disk isn't dropped for a killed member without one", 179],
  ["a node with a member's data folder doesn't stay an outsider", 459],
  ["an outsider remembers that the members have left", 498],
  ["the last members don't wait for an outsider to take over", 738],
  ["an older disk stands in if the last one lacks a partition that was handed back", 1_081],
  ["a new member isn't ready while a killed one still counts as a replica", 1_677],
  ["a replacement takes over at once from a laptop that has yielded", 1_968],
])("%s", async (_, seed) => {
  expect(await new DeploymentWorld(seed).run()).toEqual([]);
});
