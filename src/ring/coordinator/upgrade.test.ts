import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { type About, thisRelease } from "../../config/release.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { releaseMismatchOf } from "../decisions/compatibility.ts";
import { newIncarnation, nextIncarnation } from "../membership/incarnation.ts";
import { MapStore } from "../partition-map/map-store.ts";
import { emptyMap, featureLevelOf, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { Upgrade, withStartLevel } from "./upgrade.ts";

const minuteMs = 60_000;
const before: About = { release: "1.0.0", protocols: [4, 5], level: 10 };
const after: About = { release: "1.1.0", protocols: [5, 6], level: 11 };

function member(id: string, about?: About, extra: Partial<Member> = {}): Member {
  const address = { id, incarnation: `${id}1`, host: "h", port: 1, http: "", zone: "" };
  return { ...address, leaving: false, dead: "", ...extra, ...(about && { about }) };
}

let runtime: ManualRuntime;
let mapStore: MapStore;
let upgrade: Upgrade;
let coordinates: boolean;
let clients: readonly Member[];

beforeEach(async () => {
  runtime = new ManualRuntime();
  coordinates = true;
  clients = [];
  const bucket = await new MemoryCoordination(new MemoryStore(runtime)).openBucket("ring");
  mapStore = new MapStore({ bucket, partitions: 1, runtime, log: silentLog, writer: "w" });
  upgrade = new Upgrade({
    runtime,
    log: silentLog,
    mapStore,
    clients: () => clients,
    coordinates: () => coordinates,
  });
  await mapStore.start();
});

afterEach(() => {
  upgrade.stop();
  mapStore.close();
});

async function publish(members: readonly Member[], featureLevel = 10): Promise<void> {
  await mapStore.publish((map) => ({ ...map, epoch: map.epoch + 1, featureLevel, members }));
}

const level = (): number => featureLevelOf(mapStore.map);

test("the feature level rises automatically once all members have supported a higher one for an hour", async () => {
  await publish([member("a", after), member("b", after)]);
  await runtime.advance(59 * minuteMs);
  expect(level()).toBe(10);
  await runtime.advance(2 * minuteMs);
  expect(level()).toBe(11);
});

test("a member of the previous release, even a dead one, restarts the hour", async () => {
  const all = [member("a", after), member("b", after)];
  await publish(all);
  await runtime.advance(59 * minuteMs);
  await publish([all[0]!, member("b", before)]);
  await publish([all[0]!, member("b", before, { dead: "silent" })]);
  await runtime.advance(61 * minuteMs);
  expect(level()).toBe(10);
  await publish(all);
  await runtime.advance(59 * minuteMs);
  expect(level()).toBe(10);
  await runtime.advance(2 * minuteMs);
  expect(level()).toBe(11);
});

test("only the coordinator raises the feature level, even if it is elected after the hour", async () => {
  coordinates = false;
  await publish([member("a", after)]);
  await runtime.advance(90 * minuteMs);
  expect(level()).toBe(10);
  coordinates = true;
  await runtime.advance(minuteMs);
  expect(level()).toBe(11);
});

test("an operator can skip the hour, but can't raise the level above the oldest member's", async () => {
  await publish([member("a", after), member("b", { ...thisRelease, level: 9 })], 9);
  expect(await upgrade.finish()).toBe(9);
  await publish([member("a", after), member("b", before)], 9);
  expect(await upgrade.finish()).toBe(10);
  await publish([member("a", after), member("b", after)]);
  expect(await upgrade.finish()).toBe(11);
});

test("a client of an older release holds the feature level back", async () => {
  clients = [member("job", before)];
  await publish([member("a", after)]);
  await runtime.advance(61 * minuteMs);
  expect([level(), await upgrade.finish()]).toEqual([10, 10]);
  clients = [];
  upgrade.check();
  await runtime.advance(61 * minuteMs);
  expect(level()).toBe(11);
});

test("a cluster that starts without its former members takes the highest level of the running nodes", () => {
  const map = { ...emptyMap(1), epoch: 5, members: [member("a", before)], featureLevel: 10 };
  const levelWith = (members: Member[], running: Member[] = [], previous = map) =>
    withStartLevel({ ...previous, members }, previous, running).featureLevel;
  const dead = member("a", before, { dead: "silent" });
  expect(levelWith([dead, member("b", after)])).toBe(11);
  expect(levelWith([member("a", after, { incarnation: "restarted" })])).toBe(11);
  expect(levelWith([member("b", after), member("c", before)])).toBe(10);
  expect(levelWith([member("b", after)], [member("job", before)])).toBe(10);
  expect(levelWith([dead])).toBe(10);
  // A member that was only fenced has kept running, so the cluster can still be rolled back.
  const fenced = member("a", after, { incarnation: newIncarnation(runtime) });
  const rejoined = { ...fenced, incarnation: nextIncarnation(fenced.incarnation) };
  expect(levelWith([rejoined], [], { ...map, members: [fenced] })).toBe(10);
});

test("a node is incompatible if it lacks the cluster's feature level or shares no protocol with a member", () => {
  const map = (members: Member[], featureLevel: number): PartitionMap => {
    return { ...emptyMap(1), members, featureLevel };
  };
  expect(releaseMismatchOf(map([member("a", before)], 10), member("b", after))).toBe("");
  expect(releaseMismatchOf(map([member("a", after)], 10), member("b", before))).toBe("");
  expect(releaseMismatchOf(map([member("a", after)], 11), member("b", before))).toBe(
    "it runs ringcache 1.0.0, but the cluster requires ringcache 1.1.0 " +
      "(feature level 11, 1.0.0 supports 10): start that release",
  );
  expect(releaseMismatchOf(map([member("a", thisRelease), member("c", before)], 9), member("b", after))).toBe(
    `it runs ringcache 1.1.0, which has no protocol in common with ringcache ${thisRelease.release} of a: ` +
      "upgrade through an intermediate release",
  );
  // The protocols of a dead member don't matter, nor those of one that an old release has left in the map.
  for (const left of [member("a", thisRelease, { dead: "silent" }), member("a")])
    expect(releaseMismatchOf(map([left], 9), member("b", after))).toBe("");
  expect(releaseMismatchOf(emptyMap(1), member("b"))).toMatch(/^it runs ringcache 0.1.0, .*feature level 10/);
});
