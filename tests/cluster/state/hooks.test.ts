/** State that hooks load and save follows its partition without a loss. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import type { JoinRingOptions, Ring } from "../../../src/ring/index.ts";
import { ask } from "../../support/command.ts";
import { balanced, gate, join, keys, newCluster, Service, useNats } from "./counters.ts";

useNats();

/** A function that throws in its first `times` calls. */
function failing(times: number): () => void {
  return () => {
    if (times-- > 0) throw new Error("the database is restarting");
  };
}

test.each([
  ["handle", 200],
  ["handlers", 200],
  ["handle", 1_500],
] as const)(
  "no acknowledged increment of %s is lost while a handler awaits %i ms and a member joins and closes",
  async (api, ms) => {
    const service = new Service();
    const options = { api, beforeAdd: () => sleep(ms), ...(ms > 200 && { partitions: 8 }) };
    const first = await service.member(options);
    const stop = await service.load(64);
    await expect.poll(() => service.acknowledged).toBeGreaterThan(0);
    const second = await service.member(options);
    await balanced(first, second);
    await second.close();
    await stop();
    await first.close();
    expect(service.errors).toEqual([]);
    expect(service.saved).toBe(service.acknowledged);
  },
);

test("the last member lets its running handlers end before its onRelease", async () => {
  const service = new Service();
  let running = 0;
  const ring = await service.member({ beforeAdd: () => sleep(200, running++) });
  const client = await join({ ...service.cluster, role: "client" });
  const calls = Promise.all(keys.map((key) => client.callOwner(key, "add", key)));
  await expect.poll(() => running, { interval: 5 }).toBe(200);
  await ring.close();
  await calls;
  expect(service.saved).toBe(200);
});

describe("by default", () => {
  test.each(["beforeLoad", "beforeSave"] as const)(
    "a hook that throws once, %s, loses nothing and fails no call",
    async (step) => {
      const service = new Service();
      const options = () => ({ api: "handle", [step]: failing(1) }) as const;
      const first = await service.member(options());
      const stop = await service.load();
      const second = await service.member(options());
      await balanced(first, second);
      await second.close();
      await stop();
      await first.close();
      expect(service.errors).toEqual([]);
      expect(service.saved).toBe(service.acknowledged);
      expect(service.hookCalls.filter((call) => call.endsWith("resumed"))).toEqual([]);
    },
  );

  test("the last member repeats a failed onRelease", async () => {
    const service = new Service();
    const ring = await service.member({ beforeSave: failing(3) });
    await ring.callOwner(keys[0]!, "add", keys[0]);
    await ring.close();
    expect(service.saved).toBe(1);
  });

  test.each([1, 2])("close() of one of %i members rejects if onRelease keeps failing", async (members) => {
    const service = new Service();
    const others = members === 2 ? [await service.member()] : [];
    const ring = await service.member({ beforeSave: failing(Number.POSITIVE_INFINITY), drainTimeoutMs: 500 });
    await balanced(ring, ...others);
    await expect(ring.close()).rejects.toMatchObject({
      code: "HOOK_FAILED",
      message: `onRelease has not saved ${64 / members} partitions: the database is restarting`,
      cause: { message: "the database is restarting" },
    });
    expect(ring.state).toBe("closed");
  });

  test("a member whose onOwn keeps failing serves nothing, saves nothing, and hands its partitions over", async () => {
    const service = new Service();
    const broken = await service.member({ node: "broken", beforeLoad: failing(Number.POSITIVE_INFINITY) });
    await expect(broken.callOwner(keys[0]!, "add", keys[0], 300)).rejects.toMatchObject({
      code: "DEADLINE_EXCEEDED",
      outcome: "none",
    });
    expect(broken.inside().warnings).toEqual([
      expect.stringMatching(
        /^onOwn of broken fails for 64 partitions, and is retried: Error at .*hooks\.test\.ts/,
      ),
    ]);
    const sound = await service.member();
    await broken.close();
    await balanced(sound);
    expect(service.hookCalls.filter((call) => call.startsWith("onRelease"))).toEqual([]);
    expect(await sound.callOwner(keys[0]!, "add", keys[0])).toBe(11);
  });

  test("a partition whose data makes onOwn throw doesn't keep the others from being served", async () => {
    const beforeLoad = (partitions: number[]) => partitions.includes(5) && failing(1)();
    const ring = await new Service().member({ beforeLoad });
    await expect.poll(() => ring.ownedPartitions().length).toBe(63);
    expect(ring.serves(5)).toBe(false);
  });
});

test('with whenHookFails: "continue", a hook that throws counts as finished', async () => {
  const ring = await join({
    ...newCluster(),
    whenHookFails: "continue",
    onOwn: failing(1),
    onRelease: failing(1),
  });
  await balanced(ring);
  await ring.close();
  expect(ring.inside().hooks.failures).toEqual({ onOwn: 1, onRelease: 1 });
});

test("hooks get the ring, one reason, and a token that rises with each owner and equals the handlers'", async () => {
  const cluster = { ...newCluster(), partitions: 1 };
  const seen: [string, string, string][] = [];
  const member = (node: string) =>
    join({
      ...cluster,
      node,
      onOwn: ([partition], { ring, reason, token }) =>
        void seen.push([`own ${ring.nodeId}`, reason, token(partition!)]),
      onRelease: ([partition], { ring, reason, token, signal }) =>
        void seen.push([
          `release ${ring.nodeId}${signal.aborted ? " aborted" : ""}`,
          reason,
          token(partition!),
        ]),
      handlers: {
        context: (_: undefined, { ring, signal, ...context }) => ({ ...context, node: ring.nodeId }),
      },
    });
  const a = await member("a");
  const b = await member("b");
  await a.close();
  const c = await member("c");
  await expect.poll(() => c.table.rows[0]!.backups).toEqual(["c"]);
  await b.stop();
  await balanced(c);
  const context = await c.callOwner(42, "context");
  await c.close();
  const tokens = [...new Set(seen.map(([, , token]) => token))];
  expect(seen.map(([hook, reason, token]) => `${hook} ${reason} ${tokens.indexOf(token)}`)).toEqual([
    ...["own a empty 0", "release a handover 0", "own b handover 1", "release b aborted lost 1"],
    ...["own c failover 2", "release c closing 2"],
  ]);
  expect(tokens.toSorted()).toEqual(tokens);
  for (const token of tokens) expect(token).toMatch(/^\d{25}$/);
  expect(context).toEqual({ from: "c", key: "42", partition: 0, token: tokens[2], node: "c" });
});

test.each([1, 3])("no call times out when onOwn takes 2 s and a member joins %i others", async (count) => {
  const service = new Service();
  let loadMs = 0;
  const member = () => service.member({ api: "handle", beforeLoad: () => sleep(loadMs) });
  const rings: Ring[] = [];
  while (rings.length < count) rings.push(await member());
  await balanced(...rings);
  const stop = await service.load(200, 100);
  loadMs = 2_000;
  await balanced(await member(), ...rings);
  await stop();
  loadMs = 0;
  expect(service.errors).toEqual([]);
});

describe("a partition's signal", () => {
  /** Members that keep one poller for each partition, and note any second one. */
  function pollers(shared: JoinRingOptions = {}) {
    const cluster = newCluster();
    const running = new Map<number, string>();
    const doubled: number[] = [];
    const member = (node: string, afterStart = () => {}) =>
      join({
        ...cluster,
        ...shared,
        node,
        onOwn(partitions, { signalFor }) {
          for (const partition of partitions) {
            if (running.has(partition)) doubled.push(partition);
            running.set(partition, node);
            signalFor(partition).addEventListener("abort", () => running.delete(partition));
          }
          afterStart();
        },
      });
    const on = (node: string) =>
      [...running].flatMap(([at, id]) => (id === node ? [at] : [])).sort((a, b) => a - b);
    return { member, doubled, on };
  }

  test.each([
    ["no onRelease", () => ({})],
    ["onRelease", () => ({ onRelease() {} })],
    ["an onRelease that fails at first", () => ({ onRelease: failing(3) })],
  ])("leaves one poller through failed loads, moves, a stop and a close, with %s", async (_, options) => {
    const { member, doubled, on } = pollers(options());
    const a = await member("a", failing(2));
    const [b, c] = [await member("b", failing(2)), await member("c")];
    await balanced(a, b, c);
    for (const ring of [a, b, c]) expect(on(ring.nodeId)).toEqual(ring.ownedPartitions());
    await c.close();
    await balanced(a, b);
    await a.waitForPartitions();
    await b.stop();
    await balanced(a);
    expect([on("a").length, on("b"), on("c")]).toEqual([64, [], []]);
    await a.close();
    expect([on("a"), doubled]).toEqual([[], []]);
  });

  test("is that of the handlers, and aborts for one that outlasts a move", async () => {
    const signals: AbortSignal[] = [];
    const options: JoinRingOptions = {
      ...newCluster(),
      partitions: 1,
      requestDeadlineMs: 500,
      onOwn: (_, { signalFor }) => signals.push(signalFor(0)),
      handlers: { poll: (_: undefined, { signal }) => signals.push(signal) && once(signal, "abort") },
    };
    const a = await join(options);
    const b = await join(options);
    const polled = b.callOwner("key", "poll", undefined, "1m").catch((error) => error);
    await expect.poll(() => signals.length).toBe(2);
    expect([signals[0] === signals[1], signals[0]!.aborted]).toEqual([true, false]);
    await a.drain();
    expect(await polled).toMatchObject({ outcome: "unknown" });
    await expect.poll(() => signals.map(({ aborted }) => aborted)).toEqual([true, true, false]);
  });
});

describe("a hook that hangs", () => {
  test.each(["onOwn", "onRelease"])("is named by `ringcache status`: %s", async (hook) => {
    const cluster = newCluster();
    const hooks = { onOwn() {}, onRelease() {} };
    const hung = gate();
    await join({
      ...cluster,
      node: "a",
      ...hooks,
      ...(hook === "onRelease" && { onRelease: () => hung.opened }),
    });
    await join({ ...cluster, node: "b", ...hooks, ...(hook === "onOwn" && { onOwn: () => hung.opened }) });
    const status = async () =>
      (await ask(["status", "--coordination", cluster.coordination, "--platform", cluster.platform])).stdout;
    await expect
      .poll(status, { interval: 1_000 })
      .toMatch(new RegExp(`${hook} of . has been running for \\d+ s, and blocks 8 partitions`));
    expect(await status()).not.toContain("healthy");
    hung.open();
  });

  test("keeps its node from being ready", async () => {
    const loaded = gate();
    const ring = await join({ ...newCluster(), onOwn: () => loaded.opened });
    const ready = ring.bindToProcess().then(() => "ready");
    await ring.waitForPartitions();
    expect(await Promise.race([ready, sleep(300, "waiting")])).toBe("waiting");
    loaded.open();
    expect(await ready).toBe("ready");
  });

  test.each([
    ["onOwn", "continue", "closed"],
    ["onOwn", "retry", "closed"],
    ["onRelease", "continue", "closed"],
    ["onRelease", "retry", "HOOK_FAILED"],
  ] as const)("doesn't keep close() from ending: %s with %s", async (hook, whenHookFails, outcome) => {
    const never = () => new Promise<void>(() => {});
    const options = { whenHookFails, drainTimeoutMs: 200, onOwn() {}, onRelease() {}, [hook]: never };
    const ring = await join({ ...newCluster(), ...options });
    expect(
      await ring.close().then(
        () => "closed",
        ({ code }) => code,
      ),
    ).toBe(outcome);
    expect(ring.state).toBe("closed");
  });

  test("makes close() reject, even if its partitions have been lost meanwhile", async () => {
    const onRelease = () => new Promise<void>(() => {});
    const ring = await join({ ...newCluster(), drainTimeoutMs: 200, onRelease });
    const stopped = ring.stop();
    await expect(ring.close()).rejects.toMatchObject({ code: "HOOK_FAILED" });
    await stopped;
  });

  test("delays stop() only until drainTimeoutMs, although stop() waits for an onRelease that ends", async () => {
    let hasEnded = false;
    const slow = await join({ ...newCluster(), onRelease: async () => (hasEnded = await sleep(200, true)) });
    await slow.stop();
    expect(hasEnded).toBe(true);
    const hung = await join({ ...newCluster(), drainTimeoutMs: 200, onRelease: () => new Promise(() => {}) });
    await hung.stop();
  });
});

test("members with and without onOwn warn of each other", async () => {
  const cluster = newCluster();
  const a = await join({ ...cluster, node: "a", onOwn() {} });
  await join({ ...cluster, node: "b" });
  await expect
    .poll(() => a.inside().warnings)
    .toEqual([expect.stringContaining("hooks differs: none on b, onOwn on a")]);
});
