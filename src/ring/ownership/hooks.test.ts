import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { until } from "../../../tests/support/recorder.ts";
import { Owner } from "../../../tests/support/ring/owner.ts";

let node: Owner;
beforeEach(async () => {
  node = await Owner.start({ keeps: false, whenHookFails: "retry" });
});
afterEach(() => node.stop());

/** Adds a hook whose calls the test ends. */
function manual(name: "own" | "release") {
  const calls: { signal: AbortSignal; resolve(): void; reject(error: Error): void }[] = [];
  node[name].push((partitions: number[], { reason, signal }: { reason: string; signal: AbortSignal }) => {
    node.events.push(`${name} ${partitions.join()} ${reason}`);
    return new Promise<void>((resolve, reject) => calls.push({ signal, resolve, reject }));
  });
  const end = async (index: number, error?: Error): Promise<void> => {
    if (error === undefined) calls[index]!.resolve();
    else calls[index]!.reject(error);
    await node.runtime.settle();
  };
  return { calls, end };
}

const moving = { incoming: "b", replicas: ["b"], wanted: ["b"] };

test("partitions that wait for onOwn with the same reason share one call", async () => {
  const own = manual("own");
  for (const partition of [0, 1, 2]) await node.publish({ [partition]: { owner: "a", came: "handover" } });
  await own.end(0);
  expect(node.takeEvents()).toEqual(["own 0 handover", "own 1,2 handover"]);
});

test("an onOwn that times out is aborted and frees other partitions, but its own wait until it has settled", async () => {
  const own = manual("own");
  await node.publish({ 0: { owner: "a" } });
  await node.publish({ 1: { owner: "a" } });
  await node.runtime.advance(29_999);
  expect([own.calls[0]!.signal.aborted, node.takeEvents()]).toEqual([false, ["own 0 empty"]]);
  await node.runtime.advance(1);
  expect(own.calls[0]!.signal.reason).toMatchObject({ code: "DEADLINE_EXCEEDED" });
  await own.end(1);
  await node.runtime.advance(60_000);
  expect([node.held.active(), node.takeEvents()]).toEqual([[1], ["own 1 empty"]]);
  expect(node.hooks.warnings("a")).toEqual(["onOwn of a has been running for 90 s, and blocks 1 partition"]);
  await own.end(0, own.calls[0]!.signal.reason);
  await node.runtime.advance(100);
  await own.end(2);
  expect([node.held.active(), node.takeEvents(), node.hooks.warnings("a")]).toEqual([
    [0, 1],
    ["own 0 empty"],
    [],
  ]);
});

test.each([0, 5, 63])(
  "partition %i, whose data makes both hooks throw, is isolated within a second",
  async (bad) => {
    await node.stop();
    node = await Owner.start({ keeps: false, whenHookFails: "retry", partitions: 64 });
    let isBad = true;
    const hook = (partitions: number[]): void => {
      if (isBad && partitions.includes(bad)) throw new Error("a bad row");
    };
    node.own.push(hook);
    node.release.push(hook);
    await node.publish(Object.fromEntries(Array.from({ length: 64 }, (_, i) => [i, { owner: "a" }])));
    const advance = async (ms: number) => {
      for (let i = 0; i < ms; i += 50) await node.runtime.advance(50);
    };
    await advance(1_000);
    expect(node.held.active().length).toBe(63);
    expect(node.hooks.warnings("a")).toEqual([expect.stringContaining(`fails for partition ${bad}, and`)]);
    isBad = false;
    await advance(2_000);
    isBad = true;
    const released = node.ownership.releaseAll(1_000, false);
    await advance(1_000);
    expect((await released)?.message).toBe(`onRelease has not saved partition ${bad}: a bad row`);
  },
);

test("the loss of a partition aborts its onOwn, and onRelease follows only if that has succeeded", async () => {
  const own = manual("own");
  manual("release");
  for (const [index, error] of [new Error("aborted"), undefined].entries()) {
    await node.publish({ 0: { owner: "a" } });
    await node.publish({ 0: { owner: "b" } });
    expect(own.calls[index]!.signal.aborted).toBe(true);
    await own.end(index, error);
  }
  expect(node.takeEvents()).toEqual(["own 0 empty", "own 0 empty", "release 0 lost"]);
});

describe("a move that is cancelled while onRelease runs", () => {
  test.each([
    ["runs onOwn again if onRelease succeeds", undefined, ["own 0 resumed"]],
    ["doesn't load over the unsaved state if onRelease fails", new Error("not saved"), []],
  ])("%s", async (_, error, events) => {
    node.own.push((of, { reason }) => node.events.push(`own ${of.join()} ${reason}`));
    const release = manual("release");
    await node.publish({ 0: { owner: "a", ...moving } });
    await until(() => release.calls.length === 1, "onRelease runs");
    await node.publish({ 0: { incoming: "" } });
    node.takeEvents();
    expect(node.held.isActive(0)).toBe(false);
    await release.end(0, error);
    expect([node.held.isActive(0), node.takeEvents()]).toEqual([true, events]);
  });
});

test("without onRelease, a move that is cancelled after it has aborted the signal runs onOwn again", async () => {
  const signals: AbortSignal[] = [];
  node.own.push((_, { signalFor }) => signals.push(signalFor(0)));
  node.bucket.faults.push(...new Array<"lost">(20).fill("lost"));
  await node.publish({ 0: { owner: "a", ...moving } });
  await until(() => signals[0]?.aborted === true, "the move has aborted the signal");
  await node.publish({ 0: { incoming: "" } });
  await until(() => node.held.isActive(0), "the partition is served again");
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
});

test("a node without its lease is told neither of a handover nor of closing, because it may have been replaced", async () => {
  node.release.push((of, { reason }) => node.events.push(`release ${of.join()} ${reason}`));
  node.membership.leaseHolds = false;
  await node.publish({ 0: { owner: "a", ...moving } });
  await node.runtime.advance(1_000);
  expect([node.assignment(0).owner, node.takeEvents()]).toEqual(["a", []]);
  expect(await node.ownership.releaseAll(1_000, false)).toBeUndefined();
  expect(node.takeEvents()).toEqual(["release 0 lost"]);
});
