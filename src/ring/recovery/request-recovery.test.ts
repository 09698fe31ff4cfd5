import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { written } from "../../../tests/support/recorder.ts";
import type { Presence } from "../../coordination/coordination.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { encodeRecord } from "../membership/member-record.ts";
import { recoveryKey } from "../partition-map/recovery-request.ts";
import { requestRecovery } from "./request-recovery.ts";

const leaseMs = 10_000;
const address = { host: "localhost", port: 1, http: "", zone: "" };
const record = encodeRecord({ id: "a", incarnation: "a1", ...address, leaving: false, leaseMs, beat: 1 });
const stillRunning = "Stop all nodes first. Still running: a.";

/** Requests a recovery while the store has the record of one member. */
async function recover(presence: Presence, mayLackPresence: boolean) {
  const runtime = new ManualRuntime();
  const coordination = Object.assign(new MemoryCoordination(new MemoryStore(runtime)), {
    mayLackPresence,
    seek: async () => presence,
  });
  const [members, ring] = [
    await coordination.openBucket("p-members"),
    await coordination.openBucket("p-ring"),
  ];
  const revision = written(await members.create("a", record));
  const state = { outcome: "waiting" };
  requestRecovery(coordination, "p", "0123456789abcdef", runtime).then(
    () => Object.assign(state, { outcome: "requested" }),
    (error: Error) => Object.assign(state, { outcome: error.message }),
  );
  await runtime.advance(0);
  return { runtime, members, ring, state, renew: () => members.update("a", record, revision) };
}

test.each([
  ["absent", false, "requested"],
  ["absent", true, "requested"],
  ["present", false, stillRunning],
  ["present", true, stillRunning],
  ["unknown", false, stillRunning],
] as const)(
  "a recovery request is decided immediately if a member is %s (store may lack presence: %s)",
  async (presence, mayLack, outcome) => {
    expect((await recover(presence, mayLack)).state).toEqual({ outcome });
  },
);

test("without presence detection, a member that doesn't renew within its lease counts as stopped", async () => {
  const { runtime, members, ring, state } = await recover("unknown", true);
  await runtime.advance(leaseMs);
  expect(state.outcome).toBe("waiting");
  await runtime.advance(leaseMs / 10);
  expect(state.outcome).toBe("requested");
  expect(await members.get("a")).toBeUndefined();
  expect(await ring.get(recoveryKey)).toBeDefined();
});

test("without presence detection, a renewal prevents the recovery and nothing is changed", async () => {
  const { runtime, members, ring, state, renew } = await recover("unknown", true);
  await runtime.advance(leaseMs - 1);
  await renew();
  await runtime.advance(leaseMs);
  expect(state.outcome).toBe(stillRunning);
  expect(await members.get("a")).toBeDefined();
  expect(await ring.get(recoveryKey)).toBeUndefined();
});
