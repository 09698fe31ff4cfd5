/** NATS outages of a minute and of an hour in virtual time, with and without a concurrent node failure. */
import { expect, test } from "vitest";
import { type Fault, parseSchedule } from "../simulation/faults/schedule.ts";
import { everything, profiles, runScenario } from "../simulation/simulator.ts";

const profile = { ...everything, replicas: [1], excessFailures: 0 };
const alone = { ...profile, replicas: [0], lowMemory: 0 };
const hourMs = 3_600_000;

function fault(kind: Fault["kind"], atMs: number, forMs = 0): Fault {
  return { atMs, kind, node: 1, other: 0, forMs, size: 1 };
}

test.each([
  ["a minute", 60_000, []],
  ["an hour", hourMs, []],
  ["a minute, during which a node restarts", 60_000, [fault("restart", 20_000, 500)]],
] as const)("the cluster survives when NATS is down for %s", async (_, awayMs, others) => {
  const schedule = [fault("join", 0), fault("store-stop", 5_000, awayMs), ...others];
  const report = await runScenario(3, { profile, schedule });
  expect(report.settings.backups).toBe(1);
  expect(report.violations).toEqual([]);
  // Only operations that need a new partition map have to wait.
  if (others.length === 0) expect(report.failures).toBe(0);
  expect(report.operations).toBeGreaterThan(100);
});

test("a partition map that only one node saw before a NATS outage is passed to its peer", async () => {
  // Responses to the handovers' compare-and-sets are lost, watches lag, and then the store is down for 12 s.
  const schedule = parseSchedule(`
    100 join size=1
    400 join size=1
    700 leave
    1000 join size=1
    1300 leave node=1
    1600 join size=2
    1900 leave node=2
    2000 store-stop for=12000
  `);
  const profile = { ...profiles.handovers, clients: 4, thinkMs: [100, 200] as const };
  const report = await runScenario(4, { profile, schedule });
  // Otherwise, requests to a partition in the middle of a handover would time out.
  expect(report.failures).toBe(0);
  expect(report.violations).toEqual([]);
  expect(report.lines.some((line) => line.includes("table-overheard"))).toBe(true);
});

test("a node that leaves and hasn't seen the others' records yet hands over first", async () => {
  const schedule = parseSchedule(`
    3 join node=998 other=115 size=1
    634 store-stop node=649 other=472 for=5822
    1684 leave node=557 other=596
  `);
  const report = await runScenario(142, { profile: alone, schedule });
  expect(report.violations).toEqual([]);
});

test("a leaving node that is unaware of newly joined nodes still hands over first", async () => {
  const schedule = parseSchedule(`
    1210 leave node=299 other=283
    1438 cut-store node=318 other=458 for=226
    1483 join node=747 other=745 size=3
    1865 store-gap node=876 other=449 for=2481
    3151 kill node=521 other=317
    3209 leave node=618 other=236
  `);
  const report = await runScenario(49, { profile: alone, schedule });
  expect(report.violations).toEqual([]);
});
