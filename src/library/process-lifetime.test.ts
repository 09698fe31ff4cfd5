/** Plain scripts in which nothing but the library keeps the event loop running. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const prelude = `
  import { createCache, Embedded } from "ringcache";
  import { joinRing } from "ringcache/ring";
  import { createTestCache } from "ringcache/testing";
  import { setTimeout } from "node:timers/promises";
  const later = (value) => setTimeout(20, value, { ref: false });
  const print = async (call) => console.log(await call.catch((error) => error.code));
`;

/** The lines that the script prints. It must reach its end, and then exit by itself. */
function outputOf(script: string, ...args: string[]): string[] {
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    ["--input-type=module", "-e", prelude + script, ...args],
    { encoding: "utf8", timeout: 25_000, env: { ...process.env, FORCE_COLOR: "0" } },
  );
  expect(status, stdout + stderr).toBe(0);
  return stdout.trim().split("\n");
}

test("a script opens, closes and reopens an embedded cache with a data folder", () => {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-lifetime-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const script = `
    const data = { dir: process.argv[1] };
    const cache = await createCache({ coordination: new Embedded(), data, heartbeatMs: 200, leaseMs: 1000 });
    await print(cache.increment("runs"));
    await cache.close();`;
  expect([outputOf(script, dir), outputOf(script, dir)]).toEqual([["1"], ["2"]]);
});

test("a start that times out rejects before the process exits", () => {
  const script = `
    for (const open of [createCache, joinRing]) {
      await print(open({ coordination: new Embedded(), role: "client", startTimeoutMs: 50 }));
    }`;
  expect(outputOf(script)).toEqual(["DEADLINE_EXCEEDED", "DEADLINE_EXCEEDED"]);
});

test("pending calls keep a process without sockets alive", () => {
  const script = `
    const cache = await createTestCache();
    await print(cache.getOrSet("a", () => later("loaded")));
    await cache.getOrSetMany(["b"], () => later(new Map([["b", "many"]])));
    await print(cache.get("b"));
    await print(cache.update("a", () => later("updated")));
    await cache.lock("l", { ttl: "1m" });
    await print(cache.lock("l", { ttl: "1m", wait: "20ms" }));
    const changes = cache.watch({ signal: AbortSignal.timeout(50) });
    await print(changes.next().then(() => changes.next()));
    const { ring } = cache.node;
    ring.handle("echo", later);
    await print(ring.call(ring.nodeId, "echo", "called"));
    await print(ring.callOwner("a", "echo", "owner"));
    await print(ring.waitForNodes(2, 20));`;
  expect(outputOf(script).join(" ")).toBe(
    "loaded many updated undefined ABORTED called owner DEADLINE_EXCEEDED",
  );
});

test("the calls of a client whose cluster is gone reject before the process exits", () => {
  const script = `
    const coordination = new Embedded();
    const member = await createCache({ coordination, partitions: 2 });
    const cache = await createCache({ coordination, role: "client", requestDeadlineMs: 50 });
    await member.close();
    await print(cache.get("a"));
    await print(cache.set("a", 1));
    await print(cache.keys().next());
    await print(cache.clear());
    await print(cache.getMany(["a"]).catch(({ results }) => results.errors.get("a").code));
    await cache.close();`;
  expect(outputOf(script)).toEqual(new Array(5).fill("DEADLINE_EXCEEDED"));
});

test("calls that are pending at close settle, and then let the process exit", () => {
  const script = `
    const cache = await createCache({ coordination: new Embedded() });
    await cache.lock("l", { ttl: "1h" });
    const changes = cache.watch();
    await changes.next();
    const calls = Promise.allSettled([
      changes.next(),
      changes.next(),
      cache.lock("l", { ttl: "1h", wait: "1h" }),
      cache.getOrSet("a", () => later(1)),
      cache.getOrSet("a", () => later(1)),
      cache.node.ring.waitForNodes(2, 3_600_000),
    ]);
    await cache.close();
    await print(calls.then(() => "settled"));`;
  expect(outputOf(script)).toEqual(["settled"]);
});
