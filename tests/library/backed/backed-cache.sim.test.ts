import { describe, expect, test } from "vitest";
import { placements } from "../../simulation/quiet-cluster.ts";
import { backedCluster, codeOf, keysOf } from "./backed-cluster.ts";

describe.each(placements)("a backed cache with a node $name", ({ threads }) => {
  const start = backedCluster.bind(undefined, threads);

  test("a miss is loaded once in the cluster, even that of a missing row, and getMany loads its misses together", async () => {
    const { all, rows, database, insert, settle } = await start();
    for (const key of ["a", "b", "c"]) insert(key, [key]);
    const reads = all.flatMap((one) => ["a", "none", "a", "none"].map((key) => one.get(key)));
    expect(await settle(Promise.all(reads))).toEqual(all.flatMap(() => [["a"], undefined, ["a"], undefined]));
    expect([...(await settle(rows.getMany(["c", "a", "none", "b", "d", "c"])))]).toEqual([
      ["c", ["c"]],
      ["a", ["a"]],
      ["b", ["b"]],
    ]);
    expect(database.loads.sort()).toEqual([["a"], ["c", "b", "d"], ["none"]]);
  });

  test("writes are saved together after the delay of the first, a delete without a value", async () => {
    const { rows, other, database, insert, settle, wait, status } = await start();
    insert("n", 40);
    await settle(rows.set("b", 1));
    await wait(900);
    await settle(Promise.all([rows.set("b", null), rows.delete("a"), rows.increment("n", 2)]));
    expect(await status()).toMatchObject({
      name: "app:rows",
      unsaved_entries: 3,
      oldest_unsaved_seconds: expect.closeTo(0.9, 1),
    });
    expect([...(await settle(other.getMany(["a", "b", "n"]))).values()]).toEqual([null, 42]);
    expect(database.saves).toEqual([]);
    await wait(150);
    const version = expect.stringMatching(/^\d{25}$/);
    expect(database.saves).toStrictEqual([
      [
        { key: "a", version },
        { key: "b", value: null, version },
        { key: "n", value: 42, version },
      ],
    ]);
    expect(await status()).toMatchObject({ unsaved_entries: 0, unsaved_bytes: 0, oldest_unsaved_seconds: 0 });
  });

  test("a key that keeps changing is saved once per delay, never looks overdue, and doesn't keep flush from ending", async () => {
    const { rows, other, database, settle, wait, status } = await start();
    let [isOver, count] = [false, 0];
    const writing = (async () => {
      while (!isOver) count = await rows.increment("n");
    })();
    await wait(3_500);
    expect(database.saves).toHaveLength(3);
    expect((await status()).oldest_unsaved_seconds).toBeLessThan(1.1);
    const acknowledged = count;
    await settle(other.flush());
    expect(database.rows.get("n")!.value).toBeGreaterThanOrEqual(acknowledged);
    isOver = true;
    await settle(writing);
  });

  test("the ttl starts when an entry is saved, and forget drops only a saved entry", async () => {
    const { rows, other, database, settle, wait } = await start({ ttl: "1s", delay: "5s" });
    await settle(rows.set("a", 1));
    await wait(4_000);
    expect([await settle(other.forget("a")), await settle(other.get("a"))]).toEqual([false, 1]);
    await wait(1_500);
    database.rows.set("a", { ...database.rows.get("a")!, value: 2 });
    expect(await settle(other.get("a"))).toBe(1);
    await wait(1_000);
    expect(await settle(other.get("a"))).toBe(2);
    database.rows.set("a", { ...database.rows.get("a")!, value: 3 });
    expect([await settle(rows.forget("a")), await settle(other.get("a"))]).toEqual([true, 3]);
  });

  test("a save fails no update, invalidates no near cache at the owner, and no watcher or scan sees an entry", async () => {
    const { rows, all, caches, nodes, settle, wait, ownerOf } = await start({ delay: "1h" }, { backups: 0 });
    const changes: unknown[] = [];
    void (async () => {
      for await (const change of caches[0].watch()) changes.push(change);
    })();
    await wait(100);
    await settle(rows.set("a", 1));
    const reader = nodes.findIndex(({ id }) => id !== ownerOf("a"));
    for (let i = 0; i < 3; i++) await settle(all[reader]!.get("a")).then(() => wait(200));
    const nearHits = () => nodes[reader]!.handle!.namespaces.of("app:rows").nearHits;
    let runs = 0;
    const update = rows.update("a", async () => {
      runs++;
      await rows.flush();
      const before = nearHits();
      expect([await all[reader]!.get("a"), nearHits()]).toEqual([1, before + 1]);
      return 2;
    });
    await settle(update);
    await wait(100);
    expect([runs, changes]).toEqual([1, [{ type: "gap" }]]);
    expect(await settle(caches[0].keys().next())).toMatchObject({ done: true });
  });

  test("an update conflicts with a write that was saved and dropped while its callback ran", async () => {
    const { rows, other, caches, settle } = await start();
    let runs = 0;
    const update = rows.update("a", async (value) => {
      if (runs++ > 0) return [value, "second"];
      await other.set("a", "first");
      await other.flush();
      await caches[0].clear();
      return [value, "second"];
    });
    expect(await settle(update)).toEqual(["first", "second"]);
  });

  test("a slow load neither replaces a newer write nor is used by later reads", async () => {
    const { rows, other, all, database, insert, settle, wait } = await start({ delay: "1h" });
    insert("a", "old");
    database.loadMs = 3_000;
    const slow = rows.get("a");
    await wait(100);
    await settle(other.set("a", "new"));
    expect(await settle(rows.get("a"))).toBe("new");
    await settle(slow);
    expect(await settle(all[2]!.get("a"))).toBe("new");
    database.loadMs = 11_000;
    expect(await settle(codeOf(rows.get("b", { timeout: "1s" })))).toBe("DEADLINE_EXCEEDED");
    expect(await settle(codeOf(rows.get("c")))).toBe("FACTORY_TIMEOUT");
  });

  test("a read fails instead of loading while its owner is unavailable", async () => {
    const { all, nodes, database, settle, ownerOf } = await start({ delay: "1h" }, { backups: 0 });
    const owner = nodes.findIndex(({ id }) => id === ownerOf("a"));
    const rows = all[(owner + 1) % 3]!;
    await settle(rows.set("a", 1));
    nodes[owner]!.process.pause();
    expect(await settle(codeOf(rows.get("a", { timeout: "2s" })))).toBe("DEADLINE_EXCEEDED");
    expect(await settle(codeOf(rows.flush({ timeout: "1s" })))).toBe("DEADLINE_EXCEEDED");
    expect(database.loads).toEqual([]);
  });

  test("an entry that a process can't decode stays unsaved, and is reported, until one can", async () => {
    const { rows, caches, open, database, settle, status } = await start({ delay: "1h" });
    const texts = open(caches[1].namespace("app", { serializer: "string" }), 1);
    await settle(Promise.all([texts.set("text", "not JSON"), rows.set("json", 1)]));
    expect(await settle(Promise.all([rows.get("text"), rows.increment("text")].map(codeOf)))).toEqual([
      "VALUE_UNDECODABLE",
      "VALUE_UNDECODABLE",
    ]);
    await expect(settle(rows.flush({ timeout: "1s" }))).rejects.toMatchObject({ code: "SAVE_FAILED" });
    expect(await status()).toMatchObject({ unsaved_entries: 1, last_error: { key: "text" } });
    await settle(texts.flush());
    expect(database.rows.get("text")!.value).toBe("not JSON");
  });

  test.each([1, 40])(
    "%i rejected rows among 2,000 hold up no other, and cost few statements",
    async (count) => {
      const { rows, database, settle, wait, status } = await start();
      database.rejects = (key) => Number(key) < count;
      await settle(Promise.all(keysOf(2_000).map((key) => rows.set(key, 1))));
      await wait(1_500 + 30 * count);
      expect(database.rows.size).toBe(2_000 - count);
      expect(database.saves.length).toBeLessThan(10 + 20 * count);
      expect(Math.max(...database.saves.map(({ length }) => length))).toBe(500);
      const failed = await status();
      expect(failed).toMatchObject({
        unsaved_entries: count,
        failing_entries: count,
        last_error: { message: "rejected" },
      });
      expect(Number(failed.last_error!.key)).toBeLessThan(count);
      await expect(settle(rows.flush({ timeout: "1s" }))).rejects.toThrow(
        /^could not save "\d\d?" of "app:rows": rejected$/,
      );
      database.rejects = () => false;
      await wait(8_000);
      expect(database.rows.size).toBe(2_000);
      expect(await status()).not.toHaveProperty("last_error");
    },
  );

  test("in an outage, unsaved entries fill a quarter of the memory at most, while sessions and cached values keep working", async () => {
    const { rows, caches, nodes, database, settle, wait } = await start({}, { memoryBytes: 2 ** 22 });
    database.rejects = () => true;
    const page = "x".repeat(4_000);
    const written: string[] = [];
    const refusals = new Set<string>();
    for (const key of keysOf(800)) {
      await settle(
        rows.set(key, page, { timeout: "50ms" }).then(
          () => written.push(key),
          ({ code, message }) => refusals.add(`${code}: ${message}`),
        ),
      );
      await wait(2);
    }
    expect([...refusals]).toEqual([
      expect.stringMatching(/^MEMORY_FULL: .*"app:rows": unsaved entries .* 25% of max memory/),
    ]);
    expect(written.length).toBeGreaterThan(250);
    for (const { memory } of nodes) expect(memory!.unsavedBytes).toBeLessThan(1.1 * 2 ** 20);
    await settle(rows.set(written[0]!, page));
    const sessions = caches[1].namespace("sessions", { evict: false });
    expect((await settle(sessions.setMany(keysOf(200).map((key) => [key, page])))).errors.size).toBe(0);
    for (const key of keysOf(2_000)) await settle(caches[1].set(key, page));
    const before = database.saves.length;
    await wait(10_000);
    expect(database.saves.length - before).toBeLessThan(10 * 3 * 16);
    database.rejects = () => false;
    await wait(8_000);
    expect([...database.rows.keys()].sort()).toEqual(written.sort());
    expect(nodes.map(({ memory }) => memory!.unsavedBytes)).toEqual([0, 0, 0]);
    await settle(rows.set("next", page));
  });

  test("on full memory a read still returns the row, and an update fails", async () => {
    const { rows, caches, insert, settle } = await start({}, { memoryBytes: 2 ** 20, eviction: "none" });
    insert("a", 1);
    for (const key of keysOf(1_500)) await settle(codeOf(caches[0].set(key, "x".repeat(2_000))));
    expect([await settle(rows.get("a")), await settle(codeOf(rows.increment("a")))]).toEqual([
      1,
      "MEMORY_FULL",
    ]);
  });

  test("a client's write is saved before it is acknowledged once all members are stopping", async () => {
    const { cluster, nodes, open, database, settle, wait } = await start({ delay: "1h" });
    const client = cluster.start("c1", "client");
    await wait(2_000);
    const rows = open(client.library!.namespace("app", { serializer: "json" }), 0);
    await settle(nodes[0]!.cache!.standBy());
    await settle(rows.set("a", 1));
    expect(database.rows.size).toBe(0);
    await settle(Promise.all(nodes.map(({ cache }) => cache!.standBy())));
    await wait(500);
    await settle(rows.set("b", 1));
    expect([...database.rows.keys()]).toEqual(["b"]);
    database.rejects = () => true;
    await expect(settle(rows.set("c", 1))).rejects.toMatchObject({ code: "SAVE_FAILED", outcome: "unknown" });
  });
});
