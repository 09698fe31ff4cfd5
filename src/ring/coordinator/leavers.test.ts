import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { markDead } from "../membership/mark-dead.ts";
import { encodeRecord } from "../membership/member-record.ts";
import { MembershipView } from "../membership/membership-view.ts";
import { emptyMap, type Member } from "../partition-map/partition-map.ts";
import { purgeDepartedNodes } from "./leavers.ts";

const hourMs = 3_600_000;

function clientOf(id: string): Member {
  const address = { id, incarnation: `${id}1`, host: "", port: 0, http: "", zone: "" };
  return { ...address, leaving: false, dead: "" };
}

test("departed clients are purged from memory and from the store after an hour", async () => {
  const runtime = new ManualRuntime();
  const store = new MemoryStore(runtime);
  const bucket = await new MemoryCoordination(store).openBucket("members");
  const view = new MembershipView({ runtime, log: silentLog, changed() {}, clientsChanged() {} });
  bucket.watch({ change: (change) => view.observe(change), lost: () => {} });
  const revisions = new Map<string, number>();
  for (const id of ["gone", "lives", "named"]) {
    const value = encodeRecord({ ...clientOf(id), dead: false, role: "client", beat: 1 });
    const created = await bucket.create(id, value);
    revisions.set(id, created.written ? created.revision : 0);
  }
  for (const id of ["gone", "named"]) await bucket.remove(id, revisions.get(id)!);
  await runtime.advance(0);
  const mapStore = { map: { ...emptyMap(1), members: [clientOf("named")] } };
  const options = { log: silentLog, membership: { bucket, view }, mapStore };
  const seenAnew = async (): Promise<string[]> => {
    const seen: string[] = [];
    const watch = bucket.watch({ change: ({ key }) => void seen.push(key), lost: () => {} });
    await runtime.advance(0);
    watch.stop();
    return seen.sort();
  };
  await purgeDepartedNodes(options, true);
  expect(await seenAnew()).toEqual(["gone", "lives", "named"]);
  await runtime.advance(hourMs);
  await purgeDepartedNodes(options, false);
  expect([view.get("gone"), await seenAnew()]).toEqual([undefined, ["gone", "lives", "named"]]);
  // Another node coordinates, and has seen the removal too.
  view.observe({ key: "gone", value: undefined, revision: 4 });
  await runtime.advance(hourMs);
  await purgeDepartedNodes(options, true);
  expect(await seenAnew()).toEqual(["lives", "named"]);
  expect(view.clients().map(({ id }) => id)).toEqual(["lives"]);
});

test("a client can be marked dead even if this node missed its departure and purge", async () => {
  const runtime = new ManualRuntime();
  const bucket = await new MemoryCoordination(new MemoryStore(runtime)).openBucket("members");
  const client = clientOf("ghost");
  const record = { ...client, dead: false, role: "client", beat: 1 } as const;
  const created = await bucket.create("ghost", encodeRecord(record));
  const revision = created.written ? created.revision : 0;
  const removed = await bucket.remove("ghost", revision);
  await bucket.forget("ghost", removed.written ? removed.revision : 0);
  expect(await markDead(bucket, client, { record, revision })).toMatchObject({
    key: "ghost",
    value: undefined,
  });
  expect(await bucket.get("ghost")).toBeUndefined();
});
