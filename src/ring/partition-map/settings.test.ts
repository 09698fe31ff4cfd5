import { beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { silentLog } from "../../telemetry/log.ts";
import { Startup } from "../startup.ts";
import { agreeOnSettings, followSettings, restoreSettings, type Settings } from "./settings.ts";

let runtime: ManualRuntime;
let store: MemoryStore;
let bucket: FaultyBucket;

beforeEach(async () => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
  bucket = new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
});

/** Retries as a starting node does. */
function agree(partitions = 64): Promise<Settings> {
  const startup = new Startup({ runtime, log: silentLog, timeoutMs: 60_000 });
  return startup.until("the settings", () => agreeOnSettings(bucket, runtime, "p", partitions));
}

test("nodes that create a cluster concurrently agree on one secret", async () => {
  const agreed = Promise.all([1, 2, 3].map(() => agree()));
  await runtime.advance(1_000);
  const secrets = (await agreed).map(({ secret }) => secret.toString("hex"));
  expect(new Set(secrets).size).toBe(1);
  expect(secrets[0]).toHaveLength(64);
});

test.each(["lost", "stored-unanswered", "conflict"] as const)(
  "creating the settings succeeds despite a write fault: %s",
  async (fault) => {
    bucket.faults.push(fault);
    const first = agree();
    await runtime.advance(1_000);
    const { secret } = await first;
    expect((await agree()).secret).toEqual(secret);
  },
);

test("a different partition count is refused, and the message names the right one", async () => {
  await agree();
  await expect(agree(32)).rejects.toMatchObject({
    code: "PARTITIONS_MISMATCH",
    message: expect.stringContaining("--partitions 64"),
  });
});

test("a bucket that another application uses is refused", async () => {
  await bucket.create("settings", Buffer.from("colour=red"));
  await expect(agree()).rejects.toMatchObject({
    code: "COORDINATION_REFUSED",
    message: expect.stringContaining("another application"),
  });
});

describe("after the store has lost the settings", () => {
  const ours: Settings = { partitions: 64, secret: Buffer.alloc(32, 1) };
  const stored = async (): Promise<Settings> => agreed(agree());

  async function agreed<T>(promise: Promise<T>): Promise<T> {
    await runtime.advance(2_000);
    return promise;
  }

  test.each([[], ["lost"], ["stored-unanswered"], ["conflict"]] as const)(
    "the same settings are restored %s",
    async (...faults) => {
      bucket.faults.push(...faults);
      while (!(await restoreSettings(bucket, ours, silentLog)));
      expect(await stored()).toEqual(ours);
      expect(await restoreSettings(bucket, ours, silentLog)).toBe(true);
    },
  );

  test.each([[], ["lost"], ["stored-unanswered"], ["none", "conflict"]] as const)(
    "the settings of a node that started on the empty store are overwritten %s",
    async (...faults) => {
      await agreed(agree());
      bucket.faults.push(...faults);
      while (!(await restoreSettings(bucket, ours, silentLog)));
      expect(await stored()).toEqual(ours);
    },
  );

  test("only a node that started on the empty store is notified of changed settings", async () => {
    const theirs = await agreed(agree());
    const reported: Settings[] = [];
    followSettings(bucket, theirs, silentLog, {
      changed: (settings) => void reported.push(settings),
      corrupted: () => {},
    });
    await runtime.settle();
    expect(reported).toEqual([]);
    expect(
      (await restoreSettings(bucket, ours, silentLog)) || (await restoreSettings(bucket, ours, silentLog)),
    ).toBe(true);
    await runtime.settle();
    expect(reported).toEqual([ours]);
    // From here on, the node belongs to the restored cluster.
    store.wipe();
    await runtime.settle();
    await agreed(agree());
    expect(reported).toEqual([ours]);
  });

  test("a running node refuses restored settings with a different partition count", async () => {
    await agreed(agree());
    const errors: object[] = [];
    const log = { ...silentLog, error: (fields: object) => void errors.push(fields) };
    followSettings(bucket, ours, log, {
      changed: () => errors.push({ event: "told" }),
      corrupted: () => {},
    });
    while (!(await restoreSettings(bucket, { ...ours, partitions: 32 }, silentLog)));
    await runtime.settle();
    expect(errors.at(-1)).toMatchObject({ event: "settings-refused" });
  });
});
