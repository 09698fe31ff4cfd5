/** The versions and the order of saves, bad rows, and what saving costs. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { backedCache, postgresTable } from "../../../src/adapters/store.ts";
import { backedCluster, codeOf, keysOf } from "./backed-cluster.ts";

const start = backedCluster.bind(undefined, false);
const hourMs = 3_600_000;

describe("versions", () => {
  test("a renamed backed cache saves all its increments", async () => {
    const { rows, apps, open, database, settle } = await start();
    const renamed = open(apps[1]!, 1, "rows-v2");
    for (const cache of [rows, renamed]) {
      for (const key of keysOf(100)) await settle(cache.increment(key));
      await settle(cache.flush());
    }
    expect(Array.from(database.rows.values(), ({ value }) => value)).toEqual(Array(100).fill(2));
  });

  test.each([0, 1])(
    "they keep rising with %i replicas when clocks are set back, entries are dropped, and all nodes are replaced",
    async (backups) => {
      const quiet = await start({ delay: "1h" }, { backups, wallSkewMs: 0 });
      const { cluster, nodes, database, settle, wait } = quiet;
      const setAll = async (node: (typeof nodes)[0], value: number) => {
        const rows = backedCache(node.library!.namespace<number>("app", { serializer: "json" }), "rows", {
          load: () => new Map(),
          save: (changes) => void database.saves.push(changes),
        });
        await settle(Promise.all(keysOf(40).map((key) => rows.set(key, value, { timeout: 60 }))));
        await settle(rows.flush({ timeout: 60 }));
        await settle(rows.clear());
      };
      const { runtime } = nodes[0]!.process;
      const { wallMs } = runtime;
      const ahead = vi.spyOn(runtime, "wallMs").mockImplementation(() => wallMs() + hourMs);
      await wait(10_000);
      await setAll(nodes[0]!, 1);
      cluster.kill(nodes[0]!);
      ahead.mockRestore();
      await setAll(nodes[1]!, 2);
      const later = ["n4", "n5"].map((id) => cluster.start(id));
      await wait(10_000);
      for (const node of nodes.slice(1)) await settle(node.library!.close());
      await setAll(later[0]!, 3);
      const ofKey = (key: string) => database.saves.flat().filter((change) => change.key === key);
      for (const key of keysOf(40)) {
        const byVersion = ofKey(key).toSorted((a, b) => (a.version < b.version ? -1 : 1));
        expect(byVersion.map(({ value }) => value)).toEqual([1, 2, 3]);
      }
    },
  );
});

describe("a row that the database rejects", () => {
  test("fails no flush of another key", async () => {
    const { rows, other, database, settle } = await start({ delay: "1h" });
    database.rejects = (key) => key === "bad";
    await settle(Promise.all([rows.set("bad", 1), rows.set(7, 2), rows.set("later", 3)]));
    const flushes = [other.flush(7), other.flush("none"), other.flush(undefined, {})];
    expect(await settle(Promise.all(flushes.map(codeOf)))).toEqual(["ok", "ok", "KEY_MISSING"]);
    expect([...database.rows.keys()]).toEqual(["7"]);
    await expect(settle(other.flush("bad", { timeout: "1s" }))).rejects.toThrow('could not save "bad"');
  });

  test("is discarded on request, by forget and by clear", async () => {
    const { rows, other, apps, caches, open, database, insert, settle, wait, status } = await start();
    const neighbour = open(apps[0]!, 0, "rows2");
    const changes: unknown[] = [];
    void (async () => {
      for await (const change of caches[0].watch()) changes.push(change);
    })();
    database.rejects = () => true;
    for (const key of ["a", "b", "c", "n"]) insert(key, "row");
    await settle(Promise.all([rows.set("a", "bad"), rows.set("b", "bad"), neighbour.get("n")]));
    const read = async () => [...(await settle(other.getMany(["a", "b", "c"]))).values()];
    // Repeated reads fill the near cache.
    for (let i = 0; i < 3; i++) expect(await read().finally(() => wait(200))).toEqual(["bad", "bad", "row"]);
    for (const key of ["c", "n"]) insert(key, "new");
    await settle(rows.clear());
    expect(await read()).toEqual(["bad", "bad", "new"]);
    expect(await settle(rows.forget("a", { discard: true }))).toBe(true);
    expect(await read()).toEqual(["row", "bad", "new"]);
    await settle(rows.clear({ discard: true }));
    expect([await read(), await settle(neighbour.get("n"))]).toEqual([["row", "row", "new"], "row"]);
    await settle(rows.flush());
    expect([await status(), changes]).toMatchObject([{ unsaved_entries: 0 }, [{ type: "gap" }]]);
  });

  test.each(["a write", "the database"])(
    "is saved soon after %s corrects it, beside 300 others",
    async (by) => {
      const { rows, other, database, settle, wait } = await start();
      const corrected = new Set<string>();
      database.rejects = (key) => !corrected.has(key);
      for (const key of keysOf(320)) await settle(rows.set(key, "bad"));
      await wait(20_000);
      for (const key of keysOf(20)) corrected.add(`${16 * Number(key) + 5}`);
      if (by === "a write") for (const key of corrected) await settle(other.set(key, "good"));
      await wait(by === "a write" ? 7_000 : 15_000);
      expect(database.rows.size).toBe(20);
    },
  );

  test("holds up no later write, even beside thousands of others", async () => {
    const { rows, database, settle, wait } = await start();
    database.rejects = (key) => key !== "good";
    await settle(Promise.all(keysOf(5_000).map((key) => rows.set(key, "bad"))));
    await wait(20_000);
    await settle(rows.set("good", 1));
    await wait(8_000);
    expect([...database.rows.keys()]).toEqual(["good"]);
  });
});

describe("rows that reference earlier ones", () => {
  test.each([
    { count: 1_000, delay: "1h", end: "flush" },
    { count: 1_000, delay: "1h", end: "close" },
    { count: 6_000, delay: "1h", end: "flush" },
    { count: 1_000, delay: "100ms", end: "flush" },
  ] as const)(
    "$count are saved in order, with a delay of $delay and a $end",
    async ({ count, delay, end }) => {
      const { rows, caches, database, settle } = await start({ delay });
      database.hasForeignKey = true;
      await settle(
        (async () => {
          for (let i = 0; i < count; i++) await rows.set(i, { parent: i === 0 ? undefined : `${i - 1}` });
        })(),
      );
      await settle(end === "flush" ? rows.flush() : caches[0].close());
      expect(database.rows.size).toBe(count);
      expect(database.saves.length).toBeLessThan(count / 5);
      for (const keys of database.saves.map((changes) => changes.map(({ key }) => key)))
        expect(keys).toEqual(keys.toSorted());
    },
  );

  test("the flush of one key saves the rows that it needs", async () => {
    const { rows, other, database, settle } = await start({ delay: "1h" });
    database.hasForeignKey = true;
    await settle(rows.set("post", {}).then(() => rows.set("reply", { parent: "post" })));
    await settle(other.flush("reply"));
    expect(database.rows.has("reply")).toBe(true);
  });
});

test("close doesn't wait forever for a write whose database never answers", async () => {
  const { apps, caches, settle } = await start();
  const pool = { ending: false, options: {}, connect: () => new Promise(() => {}), end: async () => {} };
  onTestFinished(() => void Object.assign(pool, { ending: true }));
  void codeOf(backedCache(apps[0]!, "table", postgresTable(pool, "rows")).set(1, {}));
  expect(await settle(codeOf(caches[0].close()))).toBe("ok");
});

test("50 concurrent flushes save each entry once", async () => {
  const { rows, database, settle } = await start({ delay: "1h" });
  await settle(Promise.all(keysOf(50).map((key) => rows.set(key, 1).then(() => rows.flush()))));
  expect(database.saves.flat()).toHaveLength(50);
});

test("500 backed caches share one search for overdue entries", async () => {
  const { apps, nodes, open, settle, wait } = await start({ delay: "1h" });
  await settle(Promise.all(keysOf(500).map((name) => open(apps[0]!, 0, name).set("a", 1))));
  const searches = vi.spyOn(nodes[0]!.handle!, "unsaved");
  await wait(10_000);
  expect(searches.mock.calls.length).toBeLessThanOrEqual(10);
});

test("a write that waits for room doesn't undo a later one", async () => {
  const { rows, database, settle, wait } = await start({}, { memoryBytes: 2 ** 20 });
  database.rejects = () => true;
  await settle(rows.set("a", "small"));
  await settle(Promise.all(keysOf(200).map((key) => codeOf(rows.set(key, "x".repeat(4_000))))));
  const writes = Promise.all([rows.set("a", "x".repeat(200_000), { timeout: 60 }), rows.set("a", "last")]);
  await wait(1_000);
  database.rejects = () => false;
  await settle(writes);
  expect(await settle(rows.get("a"))).toBe("last");
});
