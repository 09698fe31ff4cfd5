/** Counts the requests that the library passes to its nodes. A call without one sends no message, not even to a thread. */
import { vi } from "vitest";
import { mayChange } from "../../src/engine/operations/execute.ts";
import { DirectNode } from "../../src/library/node/direct-node.ts";
import { ThreadNode } from "../../src/library/thread/application/thread-node.ts";
import { LocalReads } from "../../src/node/routing/local-reads.ts";
import { until } from "./recorder.ts";

/** Counts for all caches of this process. `sent` omits the attempts to read synchronously. */
export async function requestsDuring(
  work: () => unknown,
): Promise<{ all: number; sent: number; writes: number }> {
  const local = vi.spyOn(LocalReads.prototype, "read");
  const spies = [DirectNode, ThreadNode].map(({ prototype }) => vi.spyOn(prototype, "execute"));
  try {
    await work();
    const requests = spies.flatMap(({ mock }) => mock.calls.map(([request]) => request));
    return {
      all: requests.length + local.mock.calls.length,
      sent: requests.length,
      writes: requests.filter(mayChange).length,
    };
  } finally {
    for (const spy of [local, ...spies]) spy.mockRestore();
  }
}

/** Repeats `work` until it makes no request. A lease takes time to arrive, and can lapse on a busy machine. */
export async function untilSilent(work: () => unknown, what = "the calls"): Promise<void> {
  await until(async () => (await requestsDuring(work)).all === 0, `no request is made for ${what}`);
}
