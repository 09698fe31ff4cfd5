/** Fencing tokens and versions after the coordination store was replaced. */
import { cpSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Cache, createCache, type NodeOptions } from "../../src/index.ts";
import { ownershipTokenOf } from "../../src/ring/partition-map/tokens.ts";
import { useServer } from "../query-cache/shop.ts";
import { temporaryFolder } from "../releases/compatibility/stored-cluster.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { type Backend, backends, folder, nats } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

const { empty } = useServer();

async function startStore(backend: Backend) {
  const store = await backend.start();
  onTestFinished(() => store.stop());
  return store;
}

async function open(options: NodeOptions): Promise<Cache> {
  const cache = await createCache({ partitions: 4, node: "a", ...options });
  onTestFinished(() => cache.close());
  return cache;
}

async function start(coordination: string, node?: string): Promise<SharedProcess> {
  const child = new SharedProcess({ coordination, partitions: 4, ...(node && { node }) });
  onTestFinished(async () => void (await child.kill()));
  return await child.ready();
}

const takeToken = `const lock = await cache.lock("invoices", { ttl: "1h" }); await lock.release(); return lock.token`;

/** Runs a cluster of one node. Returns a lock's token, a version and an ownership token, after `writes` writes. */
async function tokensOf(options: NodeOptions, writes = 1): Promise<string[]> {
  const cache = await open(options);
  for (let i = 0; i < writes; i++) await cache.set("{invoices}", i);
  const lock = (await cache.lock("{invoices}", { ttl: "1h" }))!;
  await lock.release();
  const { map } = cache.node.ring;
  const { version } = (await cache.entry("{invoices}"))!;
  await cache.close();
  return [lock.token, version, ownershipTokenOf(map, map.assignments[0]!.ownershipEpoch)];
}

function expectRising(...rounds: readonly string[][]): void {
  for (const kind of rounds[0]!.keys()) {
    const tokens = rounds.map((round) => round[kind]!);
    expect(tokens).toEqual([...new Set(tokens)].sort());
    for (const token of tokens) expect(token).toMatch(/^\d{25}$/);
  }
}

test.for(backends)(
  "the lock guide's UPDATE accepts the next holder after $name is replaced",
  async (backend) => {
    const { sql } = await empty();
    await sql("CREATE TABLE invoices AS SELECT '' AS as_text, 0::numeric AS as_number");
    const update = async (token: string): Promise<number> =>
      (
        await sql(`UPDATE invoices SET as_text = '${token}', as_number = ${token}
        WHERE as_text <= '${token}' AND as_number <= ${token} RETURNING 1`)
      ).length;
    const store = await startStore(backend);
    const old = await start(store.url);
    await old.run(takeToken);
    const oldToken = await old.run<string>(takeToken);
    expect(await update(oldToken)).toBe(1);
    await old.kill();
    await store.destroy();
    await store.restart();
    expect(await update(await (await start(store.url)).run(takeToken))).toBe(1);
    expect(await update(oldToken)).toBe(0);
  },
);

test("tokens and versions rise through stores that replace each other without a pause", async () => {
  const rounds = [];
  for (let writes = 10; writes > 0; writes--)
    rounds.push(await tokensOf({ coordination: temporaryFolder() }, writes));
  expectRising(...rounds);
});

test("a version from before the store was replaced doesn't match the same write of the new cluster", async () => {
  const [, version] = await tokensOf({ coordination: temporaryFolder() });
  const cache = await open({ coordination: temporaryFolder() });
  const first = await cache.set("{invoices}", "new", { if: "absent" });
  expect(await cache.set("{invoices}", "lost", { if: { version: version! } })).toEqual({
    ...first,
    stored: false,
  });
  expect(await cache.set("{invoices}", "next", { if: { version: first.version! } })).toMatchObject({
    stored: true,
  });
});

test("a cluster that returns from its data folder to a new store exceeds one that ran meanwhile", async () => {
  const data = { dir: temporaryFolder() };
  expectRising(
    await tokensOf({ coordination: temporaryFolder(), data }),
    await tokensOf({ coordination: temporaryFolder() }),
    await tokensOf({ coordination: temporaryFolder(), data }),
  );
});

test.for([false, true])(
  "a cluster that returns to its store exceeds one that ran meanwhile; with a data folder: %s",
  async (hasData) => {
    const options = () => ({
      coordination: temporaryFolder(),
      ...(hasData && { data: { dir: temporaryFolder() } }),
    });
    const [one, other] = [options(), options()];
    const rounds = [];
    for (const each of [one, other, one, other]) rounds.push(await tokensOf(each));
    expectRising(...rounds);
  },
);

test("tokens and versions rise when a cluster starts on an older copy of its store", async () => {
  const [coordination, copy] = [temporaryFolder(), temporaryFolder()];
  const first = await tokensOf({ coordination });
  cpSync(coordination, copy, { recursive: true });
  expectRising(first, await tokensOf({ coordination }, 5), await tokensOf({ coordination: copy }));
});

test.for(backends)(
  "a cluster that was killed in $name exceeds one that ran before its restart",
  async (backend) => {
    const { url } = await startStore(backend);
    const killed = [await start(url, "a"), await start(url, "b")];
    await killed[0]!.run(takeToken);
    await Promise.all(killed.map((member) => member.kill()));
    const [between] = await tokensOf({ coordination: temporaryFolder() });
    for (const member of await Promise.all([start(url, "a"), start(url, "b")]))
      expectRising([between!], [await member.run<string>(takeToken)]);
  },
);

test("a rolling restart and a failover keep the versions", async () => {
  const coordination = temporaryFolder();
  const first = await start(coordination);
  await first.fill(1);
  const versionAt = (child: SharedProcess) =>
    child.run<string>('return (await cache.entry("key:0")).version');
  const version = await versionAt(first);
  const second = await start(coordination);
  await first.run("await cache.close()");
  const third = await start(coordination);
  await expect.poll(() => third.run("return cache.status()")).toMatchObject({ unsettled_partitions: 0 });
  await second.kill();
  expect(await versionAt(third)).toBe(version);
});

test("after recover --cluster, tokens exceed those of the replaced cluster, whose clock was ahead", async () => {
  const data = { dir: temporaryFolder() };
  const original = await open({ coordination: temporaryFolder(), data });
  const cluster = original.node.ring.map.history!.id;
  await original.close();
  const { url } = await startStore(folder);
  const { now } = Date;
  const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + 3_600_000);
  const replaced = await tokensOf({ coordination: url }).finally(() => clock.mockRestore());
  // The limit of the guarantee: to a new cluster, the clock has gone back.
  expectRising(await tokensOf({ coordination: temporaryFolder() }), replaced);
  const recovery = await ringcache("recover", "--cluster", cluster, "--force", "--coordination", url);
  expect(recovery).toMatchObject({ code: 0 });
  expectRising(replaced, await tokensOf({ coordination: url, data }));
});

test("members that restore an emptied store keep their versions, unless another cluster has used it meanwhile", async () => {
  const store = await startStore(nats);
  const members = [await start(store.url), await start(store.url)];
  const keys = Array.from({ length: 8 }, (_, i) => `key:${i}`);
  const versionsAt = (child: SharedProcess) =>
    child.run<string[]>(
      `return Promise.all(${JSON.stringify(keys)}.map(async (key) => (await cache.entry(key)).version))`,
    );
  const epochAt = (child: SharedProcess) => child.run<number>("return (await cache.status()).epoch");
  await members[0]!.fill(keys.length);
  await members[0]!.run(`globalThis.held = await cache.lock("held", { ttl: "1h" })`);
  const before = await versionsAt(members[0]!);

  await store.destroy();
  await store.restart();
  for (const member of members) await expect.poll(() => epochAt(member)).toBeGreaterThan(1_000);
  for (const member of members) expect(await versionsAt(member)).toEqual(before);

  for (const member of members) await member.cacheNear(keys);
  for (const member of members) member.signal("SIGSTOP");
  await store.destroy();
  await store.restart();
  const stranger = await start(store.url);
  const token = await stranger.run<string>(takeToken);
  await stranger.kill();
  for (const member of members) member.signal("SIGCONT");
  for (const member of members) await expect.poll(() => epochAt(member)).toBeGreaterThan(2_000);
  for (const member of members) {
    expectRising([token], [await member.run<string>(takeToken)]);
    for (const version of await versionsAt(member)) expectRising([token], [version]);
  }
  const [version] = await versionsAt(members[1]!);
  const write = `return cache.set("key:0", 1, { if: { version: "${version}" } })`;
  expect(await members[0]!.run(write)).toMatchObject({ stored: true });
  expect(await members[0]!.run("return [await held.renew(), await held.release()]")).toEqual([true, true]);
});
