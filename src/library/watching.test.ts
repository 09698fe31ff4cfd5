/** `watch` through three nodes and a client. */
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import { until } from "../../tests/support/recorder.ts";
import { type Cache, type Change, createCache, Embedded } from "../index.ts";

const settings = { partitions: 8, leaseMs: 3_000, heartbeatMs: 100 };

/** Collects the changes and counts the gaps. */
function collect(changes: AsyncIterable<Change>): { told: Change[]; gaps: number; ended: Promise<void> } {
  const seen = { told: [] as Change[], gaps: 0, ended: Promise.resolve() };
  seen.ended = (async () => {
    for await (const change of changes) {
      if (change.type === "gap") seen.gaps++;
      else seen.told.push(change);
    }
  })();
  return seen;
}

const quiet = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 150));

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  let [a, b, client]: Cache<number>[] = [];
  beforeAll(async () => {
    [a, b] = await Promise.all(["a", "b", "c"].map((node) => cluster.open<number>({ ...settings, node })));
    client = await cluster.open({ ...settings, node: "client", role: "client" });
  });

  test("a watcher receives every change in order, whichever node made it", async () => {
    const stop = new AbortController();
    const { signal } = stop;
    const all = collect(client!.namespace("w").watch({ signal }));
    const some = collect(a!.watch({ prefix: "w:ü", signal }));
    const one = collect(b!.namespace("w").watch({ key: "one", signal }));
    await until(() => all.gaps > 0 && some.gaps > 0 && one.gaps > 0, "all watches have started");
    await quiet();
    const gaps = [all.gaps, some.gaps, one.gaps];
    const [w, v] = [a!.namespace<number>("w"), b!.namespace<number>("w")];
    for (const cache of [w, v]) {
      await cache.set("one", 1);
      await cache.increment("one");
      await cache.delete("one");
      await cache.delete("one");
      await cache.set("ü", 1);
    }
    await a!.set("elsewhere", 1);
    await until(
      () => all.told.length >= 8 && some.told.length >= 2 && one.told.length >= 6,
      "all events are delivered",
    );
    await quiet();
    const ofOne = ["set", "set", "delete", "set", "set", "delete"].map((type) => ({ type, key: "one" }));
    expect(one.told).toEqual(ofOne);
    expect(all.told.filter((change) => "key" in change && change.key === "one")).toEqual(ofOne);
    expect(all.told).toHaveLength(8);
    const ofUmlaut = { type: "set", key: "w:ü" };
    expect(some.told).toEqual([ofUmlaut, ofUmlaut]);
    expect([all.gaps, some.gaps, one.gaps]).toEqual(gaps);
    stop.abort();
    for (const { ended } of [all, some, one]) await expect(ended).rejects.toMatchObject({ code: "ABORTED" });
  });

  test("watch reports expiry, tag invalidation and clear with their own event types", async () => {
    const entries = a!.namespace<number>("ends");
    await entries.set("tagged", 1, { tags: ["t"] });
    await entries.set("stale", 1, { tags: ["s"], stale: "1h" });
    await entries.set("kept", 1, { stale: "1h" });
    const stop = new AbortController();
    const { signal } = stop;
    const all = collect(client!.namespace("ends").watch({ signal }));
    const keys = ["tagged", "stale", "other"];
    const each = keys.map((key) => collect(client!.namespace("ends").watch({ key, signal })));
    await until(() => [all, ...each].every(({ gaps }) => gaps > 0), "all watches have started");
    await entries.set("brief", 1, { ttl: "100ms" });
    await until(() => all.told.length === 2, "the expire event is delivered");
    expect(all.told).toEqual([
      { type: "set", key: "brief" },
      { type: "expire", key: "brief" },
    ]);
    await entries.touch("kept", "1h");
    await entries.expire("kept");
    await until(() => all.told.length === 3, "the expire event is delivered");
    expect(all.told[2]).toEqual({ type: "expire", key: "kept" });
    await b!.invalidateTag("t");
    await b!.invalidateTag("s", { mode: "expire" });
    await until(
      () => each[0]!.told.length > 0 && each[1]!.told.length > 0,
      "the tag invalidations are delivered",
    );
    expect(each.map(({ told: reported }) => reported)).toEqual([
      [{ type: "delete", key: "tagged" }],
      [{ type: "expire", key: "stale" }],
      [],
    ]);
    expect(all.told).toContainEqual({ type: "invalidate", tag: "t", mode: "delete" });
    expect(all.told).toContainEqual({ type: "invalidate", tag: "s", mode: "expire" });
    await entries.clear({ all: true });
    await until(() => all.told.some(({ type }) => type === "clear"), "the clear event is delivered");
    expect(all.told.filter(({ type }) => type === "clear")[0]).toEqual({ type: "clear", prefix: "" });
    stop.abort();
    await Promise.allSettled([all, ...each].map(({ ended }) => ended));
  });

  test("a slow watcher gets a gap instead of making owners buffer without limit", async () => {
    const changes = client!.namespace("slow").watch();
    expect(await changes.next()).toEqual({ done: false, value: { type: "gap" } });
    const slow = a!.namespace<number>("slow");
    const name = "x".repeat(1_000);
    for (let i = 0; i < 60; i++) {
      await slow.setMany(Array.from({ length: 100 }, (_, key) => [`${name} ${key}`, i] as const));
    }
    await slow.set("last", 1);
    let [gaps, count, isLast] = [0, 0, false];
    for await (const change of changes) {
      if (change.type === "gap") gaps++;
      else count++;
      isLast ||= change.type === "set" && change.key === "last";
      // Owners deliver independently, so the last key's change may arrive before another owner's gap.
      if (isLast && gaps > 0) break;
    }
    expect(gaps).toBeGreaterThan(0);
    expect(count).toBeLessThan(6_000);
    expect(await changes.next()).toEqual({ done: true, value: undefined });
  });
});

test("a mirror that reloads at each gap converges while nodes join, leave and crash", async () => {
  const coordination = new Embedded();
  const open = async (node: string, role: "member" | "client" = "member"): Promise<Cache<number>> => {
    const cache = await createCache<number>({ ...settings, coordination, node, role });
    onTestFinished(async () => {
      await cache.node.close();
      await cache.close();
    });
    return cache;
  };
  const [a] = await Promise.all(["a", "b", "c"].map((node) => open(node)));
  await a!.node.ring.waitForNodes(3);
  await a!.node.whenReady();
  const source = (await open("client", "client")).namespace<number>("mirror");
  const mirror = new Map<string, number>();
  const changes = source.watch();
  let gaps = 0;
  const mirroring = (async () => {
    for await (const change of changes) {
      if (change.type === "gap") {
        gaps++;
        mirror.clear();
        for await (const [key, value] of source.entries()) mirror.set(key, value);
      } else if ("key" in change) {
        const value = await source.get(change.key);
        if (value === undefined) mirror.delete(change.key);
        else mirror.set(change.key, value);
      }
    }
  })();
  let isOver = false;
  const keys = Array.from({ length: 40 }, (_, i) => `key ${i}`);
  const writing = (async () => {
    for (let i = 0; !isOver; i++) {
      const key = keys[(i * 7) % keys.length]!;
      if (i % 5 === 0) await source.delete(key);
      else await source.set(key, i);
    }
  })();
  for (let round = 0; round < 2; round++) {
    const before = gaps;
    const guest = await open(`leaves ${round}`.replace(" ", "-"));
    await a!.node.whenReady();
    await until(() => gaps > before, "its partitions have moved");
    await guest.close();
    const victim = await open(`dies-${round}`);
    await victim.node.whenReady();
    await victim.node.close();
    await a!.node.ring.waitForPartitions();
  }
  isOver = true;
  await writing;
  const wanted = new Map<string, number>();
  for await (const [key, value] of source.entries()) wanted.set(key, value);
  const sorted = (map: Map<string, number>): unknown => [...map].sort();
  await until(
    () => JSON.stringify(sorted(mirror)) === JSON.stringify(sorted(wanted)),
    "the mirror matches the cache",
  );
  await changes.return!();
  await mirroring;
});
