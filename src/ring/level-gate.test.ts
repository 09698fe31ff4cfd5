import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../base/errors.ts";
import { type About, thisRelease } from "../config/release.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { silentLog } from "../telemetry/log.ts";
import { type LevelGateOptions, raiseOutdatedLevel } from "./level-gate.ts";
import { encodeRecord } from "./membership/member-record.ts";
import { MapStore } from "./partition-map/map-store.ts";
import type { Member } from "./partition-map/partition-map.ts";
import { put, readRecords } from "./recovery/stored-cluster.ts";

const config = { node: "new", heartbeatMs: 1_000, leaseMs: 3_000 };
const old: About = { release: "0.9.0", protocols: [2, 4], level: 9 };

let runtime: ManualRuntime;
let gate: LevelGateOptions;

beforeEach(async () => {
  runtime = new ManualRuntime();
  const coordination = new MemoryCoordination(new MemoryStore(runtime));
  const bucket = await coordination.openBucket("ring");
  const mapStore = new MapStore({ bucket, partitions: 1, runtime, log: silentLog, writer: "w" });
  await mapStore.start();
  gate = { config, runtime, log: silentLog, mapStore, members: await coordination.openBucket("members") };
});

afterEach(() => gate.mapStore.close());

function member(id: string, about?: About): Member {
  const address = { id, incarnation: `${id}1`, host: "h", port: 1, http: "", zone: "" };
  return { ...address, leaving: false, dead: "", ...(about && { about }) };
}

async function renew(node: Member, extra = {}): Promise<void> {
  const value = encodeRecord({ ...node, dead: false, beat: runtime.monotonicMs(), ...extra });
  await put(gate.members, node.id, value, await gate.members.get(node.id));
}

function publish(members: Member[]): Promise<void> {
  return gate.mapStore.publish((map) => ({ ...map, epoch: map.epoch + 1, featureLevel: 3, members }));
}

async function state() {
  const living = (await readRecords(gate.members)).filter(({ record }) => record.dead !== true);
  return { level: gate.mapStore.map.featureLevel, living: living.map(({ key }) => key).sort() };
}

test("an outdated level rises at once if the only older members are dead", async () => {
  await publish([member("a", thisRelease), { ...member("b", old), dead: "silent" }]);
  await renew(member("a", thisRelease));
  await renew(member("b", old), { dead: true });
  await raiseOutdatedLevel(gate);
  expect(await state()).toEqual({ level: 10, living: ["a"] });
});

test("silent older nodes are marked dead after the longest of their leases, and then the level rises", async () => {
  await publish([member("a"), member("b", old)]);
  await renew(member("a"));
  await renew(member("b", old), { leaseMs: 10_000 });
  await renew(member("job", old), { role: "client" });
  const raised = raiseOutdatedLevel(gate);
  await runtime.advance(10_000);
  expect(await state()).toEqual({ level: 3, living: ["a", "b", "job"] });
  await runtime.advance(2_000);
  await raised;
  expect(await state()).toEqual({ level: 10, living: [] });
});

test.each([{}, { role: "client" }])(
  "an older node %o that renews is named, and nothing changes",
  async (role) => {
    await publish([member("crashed", old)]);
    await renew(member("crashed", old));
    await renew(member("running", old), role);
    const outcome = raiseOutdatedLevel(gate).catch((error: unknown) => error);
    await runtime.advance(2_500);
    await renew(member("running", old), role);
    await runtime.advance(5_000);
    expect(await outcome).toMatchObject({
      code: "RELEASE_REFUSED",
      message: expect.stringContaining("running runs ringcache 0.9.0"),
    });
    expect(await state()).toEqual({ level: 3, living: ["crashed", "running"] });
  },
);

test("silence during an outage of the store doesn't count", async () => {
  await publish([member("a", old)]);
  await renew(member("a", old));
  const outcome = raiseOutdatedLevel(gate).catch((error: unknown) => error);
  await runtime.advance(1);
  vi.spyOn(gate.members, "watch").mockImplementationOnce(() => {
    throw new RingcacheError("COORDINATION_UNAVAILABLE", "down");
  });
  await runtime.advance(60_000);
  expect(await outcome).toMatchObject({ code: "COORDINATION_UNAVAILABLE" });
  expect(await state()).toEqual({ level: 3, living: ["a"] });
});

test("an older member that is admitted after the check keeps the level from rising", async () => {
  await publish([member("a", thisRelease)]);
  const { mapStore } = gate;
  vi.spyOn(mapStore, "publish").mockImplementationOnce(async (change) => {
    await renew(member("late", old));
    await publish([member("a", thisRelease), member("late", old)]);
    await mapStore.publish(change);
  });
  const outcome = raiseOutdatedLevel(gate).catch((error: unknown) => error);
  await runtime.advance(500);
  await renew(member("late", old));
  await runtime.advance(1_000);
  expect(await outcome).toMatchObject({ code: "RELEASE_REFUSED" });
  expect(await state()).toEqual({ level: 3, living: ["late"] });
});
