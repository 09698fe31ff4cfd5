/** Attempts to lock that fail after their request was sent, in real processes. */
import { expect, onTestFinished, test } from "vitest";
import { Cluster } from "../support/processes/node-process.ts";
import { startFolderStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

async function twoProcesses() {
  const { url, stop } = await startFolderStore();
  const cluster = new Cluster(url);
  onTestFinished(() => cluster.end().then(stop));
  // The lease outlasts the pause, so the paused process executes the requests that have timed out.
  const options = { coordination: url, partitions: 8, leaseMs: 60_000, requestDeadlineMs: 1_000 };
  const start = () => cluster.add(new SharedProcess(options)).ready();
  return [await start(), await start()] as const;
}

const forEachLock = (code: string) =>
  `return Promise.all(Array.from({ length: 20 }, async (_, i) => { ${code} }))`;
const isFree = forEachLock(
  `return (await cache.lock("job " + i, { ttl: "25h", wait: "30s" })) !== undefined`,
);

test("a lock whose attempt was aborted is free for the next attempt", async () => {
  const [one] = await twoProcesses();
  const results = await one.run(
    forEachLock(`
    const caller = new AbortController();
    const attempt = cache.lock("job " + i, { ttl: "25h", signal: caller.signal });
    caller.abort();
    return [await attempt.catch(({ code }) => code), (await cache.lock("job " + i, { ttl: "25h" })) !== undefined];`),
  );
  expect(results).toEqual(Array(20).fill(["ABORTED", true]));
});

test("a lock whose attempt timed out during a peer's long pause is released after that pause", async () => {
  const [one, peer] = await twoProcesses();
  peer.signal("SIGSTOP");
  const codes = await one.run(
    forEachLock(`return cache.lock("job " + i, { ttl: "25h", timeout: "200ms" }).catch(({ code }) => code)`),
  );
  // Each of these takes a deadline, so the first releases time out too.
  for (let i = 0; i < 3; i++) await one.run(`await cache.set("other", 1).catch(() => {})`);
  peer.signal("SIGCONT");
  expect([codes, await peer.run(isFree)]).toEqual([
    Array(20).fill("DEADLINE_EXCEEDED"),
    Array(20).fill(true),
  ]);
});
