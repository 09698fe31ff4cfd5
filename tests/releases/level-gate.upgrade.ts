/** A cluster of the last release that is still at the level before it, because its own upgrade was never finished. */
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf, lastRelease, prebuild, programOf, tooOldRelease } from "./releases.ts";
import { startSlowMapProxy } from "./slow-map.ts";

prebuild(lastRelease.commit, tooOldRelease.commit);

const keys = Array.from({ length: 16 }, (_, i) => `key:${i}`);
const list = JSON.stringify(keys);
const each = (value: unknown) => keys.map(() => value);
/** Evaluates `code`, which sees `key`, for all keys. */
const forAll = <R>(child: SharedProcess, code: string) =>
  child.run<R[]>(`return Promise.all(${list}.map(async (key) => ${code}))`);

/** The founder is a member of the release that is too old. The test replaces it. */
async function outdatedCluster(common: object = {}) {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "8"]);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const start = (role: string, release?: { commit: string }, own: object = {}) => {
    const options = { coordination: nats.url, partitions: 8, role, ...common, ...own };
    return cluster.add(new SharedProcess(options, undefined, release && folderOf(release.commit))).ready();
  };
  return { cluster, url: nats.url, start, founder: await start("member", tooOldRelease) };
}

const levelAt = (child: SharedProcess) => child.run<number>("return (await cache.status()).feature_level");
const close = (child: SharedProcess) => child.run("await cache.close()");

async function settle(child: SharedProcess): Promise<void> {
  const unsettled =
    "const s = await cache.status(); return s.moving_partitions + s.under_replicated_partitions";
  await expect.poll(() => child.run(unsettled), { timeout: 30_000 }).toBe(0);
}

const defineRows = `
  const { backedCache } = await import("ringcache/store");
  globalThis.saved = [];
  globalThis.rows = backedCache(cache, "rows", { load: () => new Map(), save: (changes) => saved.push(...changes), delay: "1h" });`;

/** Writes and saves all rows, and returns their versions. */
function saveRows(child: SharedProcess): Promise<string[]> {
  return child.run(`
    if (globalThis.rows === undefined) { ${defineRows} }
    saved.length = 0;
    await Promise.all(${list}.map((key) => rows.set(key, 1)));
    await rows.flush();
    return ${list}.map((key) => saved.find((change) => change.key === key).version)`);
}

function expectRising(rounds: readonly string[][]): void {
  for (const [i] of keys.entries()) {
    const versions = rounds.map((round) => round[i]!);
    expect([...new Set(versions)].sort()).toEqual(versions);
  }
}

/** Each process in turn changes the entries that all have read. */
async function expectSharedEntries(all: readonly SharedProcess[], round: string): Promise<void> {
  for (const [i, writer] of all.entries()) {
    for (const reader of all) await reader.readRepeatedly(keys);
    await forAll(writer, `cache.set(key, { at: new Date(${i}), image: Buffer.alloc(2_000, ${i}) })`);
    for (const reader of all) {
      const read = "cache.get(key).then(({ at, image }) => [at.getTime(), image.length, image[0]])";
      expect(await forAll(reader, read), round).toEqual(each([i, 2_000, i]));
    }
  }
  const swap = `cache.get(key).then((value) => cache.compareAndSet(key, value, { ...value, at: new Date() }))`;
  for (const child of all) expect(await forAll(child, swap), round).toEqual(each(true));
  const limit = `cache.rateLimit(key, { name: "${round}", limit: ${all.length - 1}, window: "1h" })`;
  for (const child of all)
    expect(await forAll(child, `(await ${limit}).allowed`), round).toEqual(each(child !== all.at(-1)));
  const add = `cache.update("${round} " + key, (n = 0) => n + 1)`;
  await Promise.all(all.map((child) => forAll(child, add)));
  expect(await forAll(all[0]!, `cache.get("${round} " + key)`)).toEqual(each(all.length));
}

test("applications keep their entries and the order of their saves through an upgrade that raises the level", async () => {
  const { start, founder } = await outdatedCluster();
  const rounds = [await saveRows(founder)];
  await founder.fill(200);
  await founder.run('await cache.set("typed", { at: new Date(0) })');
  const old = [await start("member", lastRelease), await start("member", lastRelease)];
  const caller = await start("client", lastRelease);
  await close(founder);
  await caller.run('await cache.set("image", Buffer.alloc(2_000, 7))');
  rounds.push(await saveRows(caller));
  expect(await levelAt(caller)).toBe(tooOldRelease.level);
  await caller.run(`globalThis.calling = (async () => {
    for (let count = 1; !globalThis.isOver; count++) {
      const sums = await Promise.all(${list}.map((key) => cache.increment("count " + key)));
      const read = await Promise.all(${list}.map((key) => cache.get("count " + key)));
      if ([...sums, ...read].some((n) => n !== count)) return [count, sums, read];
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    return "consistent";
  })().catch(String)`);

  let member!: SharedProcess;
  for (const leaver of old) {
    member = await start("member");
    expect(await levelAt(member)).toBe(lastRelease.level);
    rounds.push(await saveRows(leaver), await saveRows(member));
    await close(leaver);
  }
  expect(await caller.run("globalThis.isOver = true; return calling")).toBe("consistent");
  expectRising([...rounds, await saveRows(caller)]);
  expect(await member.count(200)).toBe(200);
  expect(await member.run('return typeof (await cache.get("typed")).at')).toBe("string");
  expect(await member.run('return cache.compareAndSet("image", Buffer.alloc(2_000, 7), 1)')).toBe(true);
});

test("nodes that haven't learned of the raised level yet share entries with those that have", async () => {
  const { url, start, founder } = await outdatedCluster({ leaseMs: 120_000 });
  const proxy = await startSlowMapProxy(url);
  const behindProxy = { coordination: proxy.url };
  const informed = await start("member", lastRelease);
  const lagging = [
    await start("member", lastRelease, behindProxy),
    await start("client", lastRelease, behindProxy),
  ];
  await close(founder);
  await settle(informed);
  const rounds = [await saveRows(lagging[0]!)];

  proxy.hold();
  const client = await start("client");
  const all = [client, informed, ...lagging];
  await expect.poll(() => levelAt(informed)).toBe(lastRelease.level);
  await expectSharedEntries(all, "lagging");
  for (const child of all) rounds.push(await saveRows(child));
  const cost = 'cache.rateLimit(key, { limit: 3, window: "1h", cost: 2 })';
  expect(await forAll(client, `[(await ${cost}).allowed, (await ${cost}).allowed]`)).toEqual(
    each([true, false]),
  );
  await client.cacheNear(keys);
  await forAll(lagging[0]!, "cache.delete(key)");
  expect(await client.run(`return (await cache.getMany(${list})).size`)).toBe(0);
  expect(await Promise.all(lagging.map(levelAt))).toEqual([tooOldRelease.level, tooOldRelease.level]);

  proxy.release();
  for (const child of lagging) await expect.poll(() => levelAt(child)).toBe(lastRelease.level);
  await expectSharedEntries(all, "informed");
  expectRising([...rounds, await saveRows(client)]);
});

test.each(["member", "client"])(
  "a running %s that is too old is named, and the level rises only once it has left",
  async (role) => {
    const { cluster, url, start, founder } = await outdatedCluster();
    const last = await start("member", lastRelease);
    const old = await start(role, tooOldRelease, { node: "old" });
    await close(founder);
    await old.fill(200);
    const refusal = `old runs ringcache ${tooOldRelease.version}, and ringcache ${thisRelease.release} runs only beside ${lastRelease.version} or later`;
    const server = cluster.spawn("server");
    expect([(await server.exited).code, server.stderr]).toEqual([1, expect.stringContaining(refusal)]);
    expect(await ringcache("status", "--coordination", url)).toEqual({
      code: 1,
      text: expect.stringContaining(refusal),
    });
    for (const newRole of ["member", "client"])
      await expect(start(newRole)).rejects.toMatchObject({
        code: "RELEASE_REFUSED",
        message: expect.stringContaining(refusal),
      });
    for (const child of [last, old])
      expect([await levelAt(child), await child.count(200)]).toEqual([tooOldRelease.level, 200]);

    await close(old);
    const member = await start("member");
    expect([await levelAt(member), await member.count(200)]).toEqual([lastRelease.level, 200]);
    const late = cluster.spawn("late", { script: programOf(tooOldRelease.commit), args: ["--role", role] });
    expect([(await late.exited).code, late.stderr]).toEqual([
      1,
      expect.stringContaining("but the cluster requires"),
    ]);
  },
);

test.each(["member", "client"])(
  "a %s that is too old, and was paused while the level rose, neither reads nor changes entries",
  async (role) => {
    const { start, founder } = await outdatedCluster();
    const last = await start("member", lastRelease);
    const old = await start(role, tooOldRelease, { node: "old", requestDeadlineMs: 2_000 });
    await close(founder);
    await settle(last);
    await old.fill(200);
    await old.readRepeatedly(keys);
    old.signal("SIGSTOP");
    const member = await start("member");
    await close(last);
    await forAll(member, "cache.set(key, Buffer.alloc(2_000, 7))");
    old.signal("SIGCONT");

    const warnings = () =>
      member.run<string[]>(
        'return seen.lines.flatMap(([{ event }, text]) => event === "peer-outdated" ? text : [])',
      );
    const isServed = (call: string) => forAll<boolean>(old, `${call}.then(() => true, () => false)`);
    do {
      const served = await Promise.all(["cache.get(key)", "cache.set(key, 0)"].map(isServed));
      expect(served).toEqual([each(false), each(false)]);
    } while ((await warnings()).length === 0);
    expect(await warnings()).toEqual([
      expect.stringContaining(`old, because its ringcache ${tooOldRelease.version}`),
    ]);
    expect(await forAll(member, "(await cache.get(key)).length")).toEqual(each(2_000));
    expect(await member.count(200)).toBe(200);
  },
);
