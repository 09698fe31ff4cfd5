import { expect, test } from "vitest";
import { SimDisk } from "../../tests/simulation/fakes/sim-disk.ts";
import { Random } from "../../tests/simulation/random.ts";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { sleep } from "../base/runtime.ts";
import type { Disk } from "./disk.ts";
import { Lock } from "./lock.ts";

const runtime = new ManualRuntime();

/** The folder as seen by a container that shares only the volume. */
function container(disk: SimDisk, name: string): Disk {
  const process = disk.mount(runtime);
  return Object.assign(process, { claim: async () => name, unclaim: async () => {} });
}

async function settle<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = (): void => {
    isSettled = true;
  };
  promise.then(settled, settled);
  while (!isSettled) await runtime.advance(10);
  return promise;
}

test("containers that share a volume exclude each other until the holder's heartbeat stops", async () => {
  const disk = new SimDisk(new Random(1));
  const lost: string[] = [];
  const first = await settle(Lock.take(container(disk, "one"), runtime, () => lost.push("first")));
  await expect(settle(Lock.take(container(disk, "two"), runtime, () => {}))).rejects.toMatchObject({
    code: "DATA_DIR_LOCKED",
  });
  // A clean shutdown frees the lock immediately.
  await settle(first.release());
  const fromMs = runtime.nowMs;
  const two = container(disk, "two");
  const second = await settle(Lock.take(two, runtime, () => lost.push("second")));
  expect(runtime.nowMs - fromMs).toBeLessThan(500);
  expect(second.endedBoot).toBeUndefined();
  // The second dies.
  Object.assign(two, { open: () => new Promise(() => {}) });
  const third = await settle(Lock.take(container(disk, "three"), runtime, () => lost.push("third")));
  expect(runtime.nowMs - fromMs).toBeGreaterThan(3_000);
  // The previous holder might only be hung.
  expect(third.endedBoot).toBeUndefined();
  await runtime.advance(10_000);
  expect(lost).toEqual([]);
});

test("the lock is taken without waiting if the previous holder's process has ended", async () => {
  const disk = new SimDisk(new Random(1));
  const first = disk.mount(runtime);
  const { boot } = await settle(Lock.take(first, runtime, () => {}));
  first.kill();
  const fromMs = runtime.nowMs;
  const second = await settle(Lock.take(disk.mount(runtime), runtime, () => {}));
  expect([second.endedBoot, runtime.nowMs - fromMs < 500]).toEqual([boot, true]);
});

test("starting from a copied folder never reports the original's process as ended", async () => {
  const disk = new SimDisk(new Random(1));
  const original = container(disk, "original");
  const living = await settle(Lock.take(original, runtime, () => {}));
  // The original keeps running elsewhere.
  Object.assign(original, { open: () => new Promise(() => {}) });
  const copy = container(disk, "copy");
  const first = await settle(Lock.take(copy, runtime, () => {}));
  expect(first.endedBoot).toBeUndefined();
  Object.assign(copy, { open: () => new Promise(() => {}) });
  const second = await settle(Lock.take(container(disk, "copy"), runtime, () => {}));
  expect([second.endedBoot, second.endedBoot === living.boot]).toEqual([first.boot, false]);
  await settle(second.release());
  const third = await settle(Lock.take(container(disk, "copy"), runtime, () => {}));
  expect(third.endedBoot).toBeUndefined();
});

test("exactly one of two processes that start simultaneously gets the lock", async () => {
  const disk = new SimDisk(new Random(1));
  const outcomes = await settle(
    Promise.allSettled(["four", "five"].map((name) => Lock.take(container(disk, name), runtime, () => {}))),
  );
  expect(outcomes.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
});

test("a process that stalls between reading and writing the lock file doesn't become a second holder", async () => {
  const disk = new SimDisk(new Random(1));
  const slow = container(disk, "slow");
  const open = slow.open.bind(slow);
  slow.open = (path, mode) => sleep(runtime, mode === "write" ? 500 : 0).then(() => open(path, mode));
  const outcomes = await settle(
    Promise.allSettled([
      Lock.take(slow, runtime, () => {}),
      sleep(runtime, 200).then(() => Lock.take(container(disk, "fast"), runtime, () => {})),
    ]),
  );
  expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
});

test("a gate that a dead process has left closed only delays the next one", async () => {
  const disk = container(new SimDisk(new Random(1)), "one");
  await settle(disk.open("lock.gate", "create"));
  await settle(Lock.take(disk, runtime, () => {}));
  expect((await settle(disk.list(""))).map(({ name }) => name)).toEqual(["lock"]);
});
