import { expect, onTestFinished, test, vi } from "vitest";
import { PeerKind } from "../../src/ring/rpc/peer-kinds.ts";
import { quietCluster } from "../simulation/quiet-cluster.ts";

test("a busy process keeps its near cache while each lease renewal takes 250 ms", async () => {
  const { caches, nodes, settle, wait } = await quietCluster(4, { threads: true });
  const [cache] = caches;
  const keys = Array.from({ length: 40 }, (_, i) => `row:${i}`);
  await settle(cache.setMany(keys.map((key) => [key, key])));
  const { peers } = nodes[0]!.cache!.ring;
  const request = peers.requestPromise.bind(peers);
  const stepMs = 25;
  let step = 0;
  const held = new Map<() => void, number>();
  const spy = vi.spyOn(peers, "requestPromise").mockImplementation(async (...args) => {
    if (args[1] === PeerKind.near) await new Promise<void>((send) => held.set(send, step + 250 / stepMs));
    return await request(...args);
  });
  onTestFinished(() => spy.mockRestore());
  const reads: Promise<unknown>[] = [];
  for (; step < 160; step++) {
    for (const [send, dueStep] of held) if (dueStep === step) send();
    reads.push(cache.getMany(keys.flatMap((key) => [key, `missing:${key}`])));
    await wait(stepMs);
    if (step > 40) expect(keys.filter((key) => cache.peek(key) === undefined)).toEqual([]);
  }
  await settle(Promise.all(reads));
});
