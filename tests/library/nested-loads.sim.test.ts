/** What is stored of a load whose factory reads the cache. `tests/simulation/worlds/nested-world.ts` adds changes of ownership. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Code } from "../../src/engine/keyspace/operation.ts";
import { partsOf } from "../../src/engine/operations/execute.ts";
import { Lane } from "../../src/node/routing/lane.ts";
import { requestDeadlineMs } from "../simulation/cluster.ts";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";

const tagged = { ttl: "1h", tags: ["product"] } as const;

function gate() {
  let open = () => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { open, opened };
}

describe.each(placements)("with the node $name", ({ threads }) => {
  /** `n1` invalidates, `n2` owns and loads the pages, and `n3` owns the row. */
  async function start(hasNestedLoads = true) {
    const quiet = await quietCluster(3, { threads, backups: 0 });
    const { cluster, nodes, caches, settle, wait } = quiet;
    const keysOf = (id: string) =>
      Array.from({ length: 99 }, (_, i) => `key-${i}`).filter(
        (key) => nodes[0]!.cache!.ring.nodeFor(key) === id,
      );
    const [caller, cache] = caches;
    const row = keysOf("n3")[0]!;
    const pages = keysOf("n2") as [string, string, string];
    await settle(cache.set(row, "old", tagged));
    if (hasNestedLoads) await settle(cache.getOrSet("first", () => cache.get(row))).then(() => wait(100));
    /** Starts an invalidation that reaches the row only when the returned function is called. */
    const invalidateSlowly = async () => {
      cluster.network.cutOneWay("n1", "n3");
      const invalidated = caller.invalidateTag("product");
      await wait(50);
      return () => {
        cluster.network.heal();
        return settle(invalidated);
      };
    };
    return { ...quiet, caller, cache, row, pages, invalidateSlowly };
  }

  test("during an invalidation, only the nested loads that it concerns are not stored", async () => {
    const { cache, row, pages, settle, invalidateSlowly } = await start();
    const finish = await invalidateSlowly();
    expect(await settle(cache.getOrSet(pages[0], () => cache.get(row), tagged))).toBe("old");
    await settle(cache.getOrSet(pages[1], () => "from the database", tagged));
    await settle(cache.getOrSet(pages[2], () => cache.get(row), { tags: ["other"] }));
    await finish();
    expect([...(await settle(cache.getMany(pages))).keys()]).toEqual([pages[1], pages[2]]);
  });

  test("before the first nested load, a removal sends nothing besides its operations", async () => {
    const { caller, row, pages, settle, wait } = await start(false);
    const sent = vi.spyOn(Lane.prototype, "add");
    onTestFinished(() => sent.mockRestore());
    await settle(caller.deleteMany([pages[0], row]));
    await settle(caller.invalidateTag("product"));
    await wait(2_000);
    const codes = sent.mock.calls.map(([{ request }]) => partsOf(request).at(-1)!.code);
    expect(codes).toEqual([Code.delete, Code.delete, Code.invalidateTags, Code.invalidateTags]);
    expect(sent.mock.calls[0]![0].request.code).toBe(Code.delete);
  });

  test.each(["invalidateTag", "clear", "deleteMany"] as const)(
    "the first nested load isn't stored during %s, and later ones are stored despite further removals",
    async (method) => {
      const { caller, cache, cluster, row, pages, settle, wait } = await start(false);
      const remove = (): Promise<unknown> =>
        ({
          invalidateTag: () => caller.invalidateTag("product"),
          clear: () => caller.clear(),
          deleteMany: () => caller.deleteMany([pages[0], row]),
        })[method]();
      const load = () => cache.getOrSet(pages[0], () => cache.getOrSet(row, () => "new", tagged), tagged);
      cluster.network.cutOneWay("n1", "n3");
      const removed = remove();
      await wait(50);
      expect(await settle(load())).toBe("old");
      cluster.network.heal();
      await settle(removed);
      expect(await settle(cache.has(pages[0]))).toBe(false);
      for (let ms = 0; ms < requestDeadlineMs + 1_500; ms += 500)
        await settle(remove()).then(() => wait(500));
      await settle(load());
      expect(await settle(cache.get(pages[0]))).toBe("new");
    },
  );

  test("the first nested load is stored if no removal has preceded it", async () => {
    const { cache, row, pages, settle } = await start(false);
    await settle(cache.getOrSet(pages[0], () => cache.get(row), tagged));
    expect(await settle(cache.has(pages[0]))).toBe(true);
  });

  test("a removal with a long timeout doesn't delay the first nested load", async () => {
    const { caller, cache, row, pages, settle, wait } = await start(false);
    await settle(caller.clear({ timeout: "10m" }));
    await wait(100);
    await settle(cache.getOrSet(pages[0], () => cache.getOrSet(row, () => "new")));
    expect(await settle(cache.get(pages[0]))).toBe("new");
  });

  test("on a single node, the first nested load is stored directly after a removal", async () => {
    const { caches, settle } = await quietCluster(1, { threads, backups: 0 });
    const [cache] = caches;
    await settle(cache.clear());
    await settle(cache.getOrSet("page", () => cache.getOrSet("row", () => "new")));
    expect(await settle(cache.get("page"))).toBe("new");
  });

  test("every method that reads the cache makes a load nested", async () => {
    const { cache, row, pages, settle, invalidateSlowly } = await start();
    const reads = [
      () => cache.peek(row),
      () => cache.has(row),
      () => cache.entry(row),
      () => cache.getMany([row]),
      () => cache.getOrSetMany([row], () => []),
      () => cache.entries().next(),
      () => cache.update(row, () => undefined),
    ];
    const finish = await invalidateSlowly();
    await settle(
      Promise.all(reads.map((read, i) => cache.getOrSet(pages[i]!, async () => `${await read()}`, tagged))),
    );
    await finish();
    expect((await settle(cache.getMany(pages))).size).toBe(0);
  });

  test("a nested load that directly follows a removal is stored", async () => {
    const { caller, row, pages, settle } = await start();
    const removals = [
      () => caller.invalidateTag("product"),
      () => caller.clear(),
      () => caller.deleteMany([pages[0], row]),
    ];
    for (const remove of removals) {
      const reload = () => caller.getOrSet(pages[0], () => caller.getOrSet(row, () => "new", tagged), tagged);
      await settle(remove().then(reload));
      expect(await settle(caller.get(pages[0]))).toBe("new");
    }
  });

  test("a window closes although its caller sends nothing more", async () => {
    const { caller, cache, row, pages, settle, wait } = await start();
    await settle(caller.invalidateTag("product"));
    await wait(100);
    await settle(cache.getOrSet(pages[0], () => cache.getOrSet(row, () => "new"), tagged));
    expect(await settle(cache.has(pages[0]))).toBe(true);
  });

  test.each([
    ["value", () => "old"],
    ["undefined", () => undefined],
    ["error", () => Promise.reject(new Error("not found"))],
  ])("callers that follow the invalidation don't get a nested load's %s", async (_, result) => {
    const { caller, cache, row, pages, settle, wait, invalidateSlowly } = await start();
    const finish = await invalidateSlowly();
    const { open, opened } = gate();
    cache
      .getOrSet(
        pages[0],
        () => Promise.all([cache.get(row), opened]).then<string | undefined>(result),
        tagged,
      )
      .catch(() => {});
    await wait(50);
    await finish();
    const later = [caller, cache].map((one) => one.getOrSet(pages[0], () => "new", tagged));
    await wait(50);
    open();
    expect(await settle(Promise.all(later))).toEqual(["new", "new"]);
  });

  test("callers still share nested loads that can't be stored", async () => {
    const { caller, cache, row, pages, settle, cluster, invalidateSlowly } = await start();
    const finish = await invalidateSlowly();
    const factory = vi.fn(async () => {
      await new Promise<void>((resolve) => cluster.sim.schedule(50, resolve));
      return cache.get(row);
    });
    const calls = Array.from({ length: 40 }, (_, i) =>
      (i % 2 ? caller : cache).getOrSet(pages[0], factory, tagged),
    );
    expect(new Set(await settle(Promise.all(calls)))).toEqual(new Set(["old"]));
    expect(factory).toHaveBeenCalledTimes(2);
    await finish();
  });

  test("the window of a caller that has crashed closes after its deadline", async () => {
    const { cache, row, pages, settle, wait, cluster, nodes, invalidateSlowly } = await start();
    await invalidateSlowly();
    cluster.kill(nodes[0]!);
    await wait(requestDeadlineMs + 1_500);
    await settle(cache.getOrSet(pages[0], () => cache.get(row), tagged));
    expect(await settle(cache.has(pages[0]))).toBe(true);
  });

  test("a removal that lasts longer than one deadline keeps its window open", async () => {
    const { caller, cache, row, pages, settle, wait, cluster } = await start();
    let isSlow = true;
    function* keys() {
      yield pages[0];
      while (isSlow) yield `{${row}}other`;
      yield row;
    }
    const deleted = caller.deleteMany(keys());
    for (let ms = 0; ms < 2 * requestDeadlineMs; ms += 500) {
      cluster.network.cutOneWay("n1", "n3");
      await wait(499);
      cluster.network.heal();
      await wait(1);
    }
    expect(await settle(cache.getOrSet(pages[0], () => cache.get(row)))).toBe("old");
    isSlow = false;
    expect((await settle(deleted)).errors.size).toBe(0);
    expect(await settle(cache.has(pages[0]))).toBe(false);
  });

  test("a result that was built from a stale value is stale too, at any depth", async () => {
    const { cache, settle, wait } = await start();
    const options = { ...tagged, stale: "1h" } as const;
    let value = "old";
    const row = () => cache.getOrSet("row", () => value, { ...options, revalidate: "background" });
    const site = () => cache.getOrSet("site", () => cache.getOrSet("page", row, options), tagged);
    await settle(site());
    value = "new";
    await settle(cache.invalidateTag("product", { mode: "expire" }));
    expect(await settle(site())).toBe("old");
    await wait(50);
    expect(await settle(cache.entry("page"))).toMatchObject({ value: "old", isStale: true });
    expect(await settle(site())).toBe("new");
    expect(await settle(cache.get("site"))).toBe("new");
  });

  test("clearing a namespace voids the load of a very long key", async () => {
    const { cache, settle, wait } = await start();
    const [rows, key, { open, opened }] = [cache.namespace("rows"), "k".repeat(20_000), gate()];
    const loaded = rows.getOrSet(key, () => opened.then(() => "old"));
    await wait(50);
    await settle(rows.clear());
    open();
    await settle(loaded);
    expect(await settle(rows.has(key))).toBe(false);
  });
});

test("a factory doesn't read an eventual near cache", async () => {
  const { caches, settle, wait } = await quietCluster(2, { near: "eventual" });
  const [cache] = caches;
  await settle(cache.set("row", "value"));
  for (let i = 0; i < 3; i++) await settle(cache.get("row")).then(() => wait(20));
  expect(cache.peek("row")).toBe("value");
  const factory = async () => `${cache.peek("row")} ${await cache.get("row")}`;
  expect(await settle(cache.getOrSet("page", factory))).toBe("undefined value");
});
