/** Tests recovery of a single data folder after kills and power losses, over several seeds. */
import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { DiskWorld } from "../simulator.ts";

test.each([
  ["always", false],
  ["everysec", false],
  ["never", false],
  ["always", true],
  ["everysec", true],
] as const)(
  "recovers a past state with all durable writes (fsync: %s, corruption: %s)",
  async (fsync, rots) => {
    const seen = { partitions: 0, writes: 0, lostWrites: 0 };
    for (const seed of testSeeds(10)) {
      const world = new DiskWorld(seed, fsync, rots);
      await world.run(8).catch((error: unknown) => {
        throw new Error(`seed ${seed}`, { cause: error });
      });
      for (const name of ["partitions", "writes", "lostWrites"] as const) seen[name] += world.seen[name];
    }
    expect(seen.partitions).toBeGreaterThan(50);
    expect(seen.lostWrites).toBeGreaterThan(0);
  },
);
