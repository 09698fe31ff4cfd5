/** `rateLimit` with a tolerance in real processes. */
import { expect, onTestFinished, test } from "vitest";
import type { StatusReport } from "../../src/index.ts";
import { twoProcesses } from "../docs/recipes/recipe-process.ts";
import { recipe } from "../support/recipes.ts";
import { folder } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

const general = JSON.stringify({ limit: 1_000, window: "1h", tolerance: 0.1 });
const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

/** The members come first. */
async function fleetOf(members: number, clients: number): Promise<SharedProcess[]> {
  const store = await folder.start();
  const fleet: SharedProcess[] = [];
  onTestFinished(async () => {
    await Promise.all(fleet.map((child) => child.kill()));
    await store.stop();
  });
  while (fleet.length < members + clients) {
    const role = fleet.length < members ? "member" : "client";
    fleet.push(new SharedProcess({ coordination: store.url, partitions: 8, role }));
    await fleet.at(-1)!.ready();
  }
  for (const child of fleet) {
    const state = async () => {
      const status = await child.run<StatusReport>("return cache.status()");
      return [
        status.members.length,
        status.clients?.length,
        status.moving_partitions,
        status.under_replicated_partitions,
      ];
    };
    await expect.poll(state).toEqual([members, clients, 0, 0]);
  }
  return fleet;
}

function allowed(child: SharedProcess, key: string, calls: number, inFlight = 1): Promise<number> {
  return child.run(`
    let [left, count] = [${calls}, 0];
    await Promise.all(Array.from({ length: ${inFlight} }, async () => {
      while (left-- > 0) if ((await cache.rateLimit("${key}", ${general})).allowed) count++;
    }));
    return count;`);
}

test("five members and three clients allow all of a limit, and at most its tolerance more", async () => {
  const fleet = await fleetOf(5, 3);
  const inAll = async (key: string, calls: number, inFlight = 1) =>
    sum(await Promise.all(fleet.map((child) => allowed(child, key, calls, inFlight))));
  for (const inFlight of [1, 8, 125]) {
    expect(await inAll(`steps-${inFlight}`, 125, inFlight)).toBe(1_000);
    expect(await inAll(`steps-${inFlight}`, 125, inFlight)).toBeLessThanOrEqual(100);
    const flood = await inAll(`flood-${inFlight}`, 500, inFlight);
    expect(flood).toBeGreaterThanOrEqual(1_000);
    expect(flood).toBeLessThanOrEqual(1_100);
  }
  for (const slowCalls of [1, 6, 12]) {
    const key = `slow-${slowCalls}`;
    for (const child of fleet) expect(await allowed(child, key, slowCalls)).toBe(slowCalls);
    expect(await fleet[0]!.run(`return cache.has("rate-limit:3600000;1000:${key}")`)).toBe(false);
    expect(await inAll(key, 125 - slowCalls, 8)).toBe(1_000 - 8 * slowCalls);
    expect(await inAll(key, 200, 8)).toBeLessThanOrEqual(100);
  }
  // The worst case: seven processes haven't used their allowance of 12 when the eighth reaches the limit.
  expect([await allowed(fleet[0]!, "worst", 2_000), await inAll("worst", 100)]).toEqual([1_000, 84]);
});

test("among eight processes, subjects that start slowly and then flood keep both bounds in successive windows", async () => {
  const fleet = await fleetOf(5, 3);
  const windowMs = 3_000;
  const options = JSON.stringify({ limit: 400, window: `${windowMs}ms`, tolerance: 0.1 });
  // Each process has an allowance of 5. A subject makes up to 4 slow calls in each, and its flood reaches them in turn.
  const callsOf = (child: SharedProcess, at: number, subject: number) =>
    child.run<{ fromMs: number; toMs: number; allowed: boolean; resetAt: number }[]>(`
      const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
      const calls = [];
      const call = async () => {
        const fromMs = Date.now();
        calls.push({ ...(await cache.rateLimit("ip-${subject}", ${options})), fromMs, toMs: Date.now() });
      };
      await pause(${at * 150});
      for (let i = 0; i <= ${subject}; i++) await call().then(() => pause(1_000));
      for (let i = 0; i < 60; i++) await Promise.all([call(), call(), call(), call(), pause(100)]);
      // In waves, because on a busy machine the last of 24,000 concurrent calls would miss their deadline.
      for (let i = 0; i < 10; i++) await Promise.all(Array.from({ length: 100 }, call));
      return calls;`);
  const check = async (subject: number) => {
    const calls = (await Promise.all(fleet.map((child, at) => callsOf(child, at, subject)))).flat();
    const denials = calls.filter(({ allowed }) => !allowed);
    expect(denials.length).toBeGreaterThan(0);
    // A reported time is late by up to the duration of its request.
    const lagMs = 2 + calls.reduce((most, { fromMs, toMs }) => Math.max(most, toMs - fromMs), 0);
    for (const endMs of new Set(denials.map(({ resetAt }) => resetAt))) {
      const deniedAtMs = Math.min(
        ...denials.filter(({ resetAt }) => resetAt === endMs).map(({ toMs }) => toMs),
      );
      const before = calls.filter(
        ({ fromMs, toMs }) => toMs >= endMs - windowMs - 2 * lagMs && fromMs <= deniedAtMs,
      );
      const within = calls.filter(
        ({ fromMs, toMs }) => fromMs > endMs - windowMs + 2 && toMs < endMs - lagMs,
      );
      expect(before.length).toBeGreaterThan(400);
      expect(within.filter(({ allowed }) => allowed).length).toBeLessThanOrEqual(440);
    }
  };
  await Promise.all([0, 1, 3].map(check));
});

test("each call is counted once although an owner is killed during reports and exact calls", async () => {
  const [victim, ...callers] = await fleetOf(4, 0);
  // Opens the windows. Otherwise a process's early calls could precede the window that another one starts.
  await victim!.run(
    `for (let i = 0; i < 32; i++) await cache.rateLimit("ip-" + i, { limit: 1e7, window: "1h" })`,
  );
  const counting = callers.map((child) =>
    child.run<number[]>(`
      return Promise.all(Array.from({ length: 32 }, async (_, i) => {
        const options = { limit: 1e7, window: "1h", tolerance: i % 2 === 0 ? 0 : 2e-6 };
        let calls = 0;
        while (!globalThis.isOver) {
          await cache.rateLimit("ip-" + i, options);
          if (++calls === 50) say("counting");
        }
        return calls;
      }));`),
  );
  await Promise.all(callers.map((child) => child.said("counting")));
  await victim!.kill();
  await Promise.all(callers.map((child) => child.run("globalThis.isOver = true")));
  const calls = await Promise.all(counting);
  for (const child of callers.slice(1)) await child.run("await cache.close()");
  for (const i of calls[0]!.keys()) {
    // This tolerance gives no allowance, so the call carries the process's last report.
    const options = JSON.stringify({ limit: 1e7, window: "1h", tolerance: 1e-9 });
    expect(await callers[0]!.run(`return cache.rateLimit("ip-${i}", ${options})`)).toMatchObject({
      remaining: 1e7 - 2 - sum(calls.map((counts) => counts[i]!)),
    });
  }
});

test("a process reports its calls however it ends, except by kill -9", async () => {
  const ends = [
    ["process.exit()", 10],
    ["process.stdin.destroy()", 10],
    ["setImmediate(() => { throw new Error('fatal') })", 10],
    ["process.kill(process.pid, 'SIGTERM')", 10],
    ["process.kill(process.pid, 'SIGKILL')", null],
  ] as const;
  const [survivor, ...others] = await fleetOf(4, 2);
  for (const [i, [end, count]] of ends.entries()) {
    await allowed(others[i]!, `${i}`, 10);
    others[i]!.send(JSON.stringify([0, end]));
    await others[i]!.exited;
    expect(await survivor!.run(`return cache.get("rate-limit:3600000;1000:${i}")`), end).toBe(count);
  }
});

test("local counters don't retain the strings that their keys were sliced from", async () => {
  const [child] = await fleetOf(2, 0);
  const grownBytes = await child!.run(`
    process.getBuiltinModule("node:v8").setFlagsFromString("--expose-gc");
    const collect = process.getBuiltinModule("node:vm").runInNewContext("gc");
    const heapBytes = () => (collect(), process.memoryUsage().heapUsed);
    const before = heapBytes();
    for (let i = 0; i < 300; i++) await cache.rateLimit((i + "x".repeat(300_000)).slice(0, 40), ${general});
    return heapBytes() - before;`);
  expect(grownBytes).toBeLessThan(10e6);
});

test("the rate limit recipe sends few requests for its general limit, allowed or denied, and one for each login", async () => {
  const [app] = await twoProcesses(recipe("Rate limits in Express"));
  const origin = await app.listen();
  const costOf = async (count: number, method: string, path: string, status: number): Promise<number> => {
    const before = await app.operations();
    for (let i = 0; i < count; i++) {
      const response = await fetch(origin + path, { method });
      await response.text();
      expect(response.status).toBe(status);
    }
    return (await app.operations()) - before;
  };
  expect(await costOf(1, "GET", "/", 200)).toBe(0);
  expect([await costOf(5, "POST", "/login", 200), await costOf(5, "POST", "/login", 429)]).toEqual([5, 5]);
  expect(await costOf(39, "GET", "/", 200)).toBe(0);
  expect(await costOf(950, "GET", "/", 200)).toBe(24);
  const fromMs = performance.now();
  const checks = await costOf(200, "GET", "/", 429);
  // A denial is checked every 900 ms, so the bound widens on a slow machine.
  expect(checks).toBeLessThanOrEqual(1 + Math.ceil((performance.now() - fromMs) / 900));
});
