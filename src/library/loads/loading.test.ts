/** Tests the guarantees of `getOrSet` and tags on a three-node cluster. */

import { beforeAll, describe, expect, test } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import type { Cache } from "../../index.ts";
import { settledBatch } from "../encoding/results.ts";

/** A factory that blocks until `open` is called. */
function held(value: string | undefined): {
  count: number;
  open(): void;
  factory(): Promise<string | undefined>;
} {
  let release: () => void = () => {};
  const gate = new Promise<void>((resolve) => (release = resolve));
  return {
    count: 0,
    open: () => release(),
    async factory() {
      this.count++;
      await gate;
      return value;
    },
  };
}

const until = async (holds: () => boolean): Promise<void> => {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 1));
};

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  const caches: Cache<string>[] = [];
  beforeAll(async () => {
    const open = (node: string) => cluster.open<string>({ node, partitions: 8, requestDeadlineMs: 60_000 });
    caches.push(...(await Promise.all(["a", "b", "c"].map(open))));
  });
  const [a, b, c] = [0, 1, 2].map((i) => (): Cache<string> => caches[i]!) as [
    () => Cache<string>,
    () => Cache<string>,
    () => Cache<string>,
  ];

  test("300 concurrent getOrSet calls on three nodes run the factory once", async () => {
    for (let key = 0; key < 4; key++) {
      const made = held("value");
      const answers = Promise.all(
        caches.flatMap((cache) =>
          Array.from({ length: 100 }, () => cache.getOrSet(`once ${key}`, () => made.factory())),
        ),
      );
      await until(() => made.count > 0);
      made.open();
      expect(new Set(await answers)).toEqual(new Set(["value"]));
      expect(made.count).toBe(1);
      expect(await b().getOrSet(`once ${key}`, () => "another")).toBe("value");
    }
  });

  test("a slow factory doesn't restore a key that was deleted meanwhile, and later callers load a new value", async () => {
    const old = held("old");
    const first = a().getOrSet("slow", () => old.factory());
    await until(() => old.count > 0);
    await b().delete("slow");
    expect(await c().getOrSet("slow", () => "new")).toBe("new");
    old.open();
    expect(await first).toBe("old");
    expect(await a().get("slow")).toBe("new");
  });

  test("invalidating a tag removes its entries on all nodes, and a load in progress isn't stored", async () => {
    const tagged = { tags: ["org:1"] };
    for (let i = 0; i < 20; i++) await a().set(`tagged ${i}`, "v", tagged);
    const made = held("late");
    const late = b().getOrSet("tagged late", () => made.factory(), tagged);
    await until(() => made.count > 0);
    await c().invalidateTag("org:1");
    made.open();
    expect(await late).toBe("late");
    const all = [...Array.from({ length: 20 }, (_, i) => `tagged ${i}`), "tagged late"];
    for (const cache of caches) for (const key of all) expect(await cache.get(key)).toBeUndefined();
  });

  test("a getOrSet that starts after an invalidation doesn't join an earlier load, on any node", async () => {
    const tagged = { tags: ["org:2"] };
    const made = held("old");
    const first = a().getOrSet("late", () => made.factory(), tagged);
    await until(() => made.count > 0);
    const early = a().getOrSet("late", () => "never", tagged);
    for (let i = 0; i < 5; i++) await a().get("late");
    await b().invalidateTag("org:2");
    const later = [a(), b(), c()].map((cache) => cache.getOrSet("late", () => "new", tagged));
    for (let i = 0; i < 5; i++) for (const cache of caches) await cache.get("late");
    made.open();
    expect([await first, await early]).toEqual(["old", "old"]);
    expect(await Promise.all(later)).toEqual(["new", "new", "new"]);
  });

  test("expiring an entry changes its version", async () => {
    const kept = { stale: "1h", idle: "1h", tags: ["org:3"] } as const;
    const ends = [(): unknown => a().expire("kept"), () => a().invalidateTag("org:3", { mode: "expire" })];
    for (const end of ends) {
      await a().set("kept", "v", kept);
      const { version } = (await b().entry("kept"))!;
      await end();
      expect((await b().set("kept", "old", { if: { version } })).stored).toBe(false);
      const stale = (await c().entry("kept"))!;
      expect([stale.isStale, stale.version > version]).toEqual([true, true]);
      expect((await b().set("kept", "new", { if: { version: stale.version } })).stored).toBe(true);
    }
  });

  test("clearing a namespace leaves other keys intact", async () => {
    await a().namespace<string>("n").set("k", "v");
    await a().set("n", "v");
    await b().namespace("n").clear();
    expect([await c().get("n:k"), await c().get("n")]).toEqual([undefined, "v"]);
  });

  test("a stale value is served during a refresh, and when the refresh fails", async () => {
    const options = { ttl: "1ms", stale: "1h" } as const;
    expect(await a().getOrSet("stale", () => "one", options)).toBe("one");
    await new Promise((resolve) => setTimeout(resolve, 5));
    const next = held("two");
    const background = { ...options, ttl: "1h", revalidate: "background" } as const;
    expect(await b().getOrSet("stale", () => next.factory(), background)).toBe("one");
    expect(await c().getOrSet("stale", () => "never", background)).toBe("one");
    expect(await a().getOrSet("stale", () => "never", { ...options, softTimeout: "1ms" })).toBe("one");
    next.open();
    await until(() => next.count === 1);
    while ((await c().get("stale")) !== "two") await new Promise((resolve) => setTimeout(resolve, 1));
    await b().expire("stale");
    const fails = (): never => {
      throw new Error("no database");
    };
    expect(await a().getOrSet("stale", fails, options)).toBe("two");
    // No node retries the factory until `retryAfter` has passed.
    expect(await b().getOrSet("stale", () => "three", options)).toBe("two");
  });

  test("without a stale value, a factory's failure rejects the waiters of its process, and the next caller retries", async () => {
    const gate = held(undefined);
    const failing = async (): Promise<string> => {
      await gate.factory();
      throw new Error("no database");
    };
    const first = a().getOrSet("fails", failing);
    await until(() => gate.count > 0);
    const second = a().getOrSet("fails", () => "not asked");
    const failed = { code: "FACTORY_FAILED", message: expect.stringContaining("no database") };
    const both = Promise.all([
      expect(first).rejects.toMatchObject({ ...failed, cause: new Error("no database") }),
      expect(second).rejects.toMatchObject(failed),
    ]);
    // Requests between two nodes are handled in order, so after these reads the second caller is waiting.
    for (let i = 0; i < 5; i++) await a().get("fails");
    gate.open();
    await both;
    expect(await b().getOrSet("fails", () => "now")).toBe("now");
  });

  test("getOrSet rejects if its factory times out or requests its own key", async () => {
    const slow = a().getOrSet("long", () => new Promise<string>(() => {}), { hardTimeout: "20ms" });
    await expect(slow).rejects.toMatchObject({ code: "FACTORY_TIMEOUT" });
    const own = a().getOrSet("own", () => b().getOrSet("own", () => "v"));
    await expect(own).rejects.toMatchObject({ code: "FACTORY_FAILED", cause: { code: "FACTORY_FAILED" } });
  });

  test("two factories that wait for each other's key load it themselves before they time out", async () => {
    /** Returns a function that resolves once it has been called twice. */
    const meeting = () => {
      const arrived: (() => void)[] = [];
      return () =>
        new Promise<void>((resolve) => {
          if (arrived.push(resolve) === 2) for (const go of arrived) go();
        });
    };
    // Without the second meeting, the first factory to finish could pass its result to the other.
    const [outer, inner] = [meeting(), meeting()];
    const crossing = (cache: Cache<string>, mine: string, other: string) =>
      cache.getOrSet(
        mine,
        async () => {
          await outer();
          return `${mine} with ${await cache.getOrSet(other, () => inner().then(() => other))}`;
        },
        { hardTimeout: "2s" },
      );
    const made = [crossing(a(), "left", "right"), crossing(b(), "right", "left")];
    expect(await Promise.all(made)).toEqual(["left with right", "right with left"]);
  });

  test("work started by a factory may load the same key once the factory has finished", async () => {
    let later: Promise<string | undefined> | undefined;
    const made = held("later");
    await a().getOrSet("started", () => {
      later = made.factory().then(() => a().getOrSet("started", () => "by another"));
      return "at first";
    });
    await a().delete("started");
    made.open();
    expect(await later).toBe("by another");
  });

  test("a factory's undefined result, skip, ttl and tags control what is stored", async () => {
    let count = 0;
    const nothing = (): undefined => void count++;
    for (let i = 0; i < 3; i++) expect(await a().getOrSet("none", nothing)).toBeUndefined();
    expect(count).toBe(3);
    for (let i = 0; i < 3; i++) await a().getOrSet("none", nothing, { negativeTtl: "1h" });
    expect([count, await b().has("none")]).toEqual([4, false]);
    expect(await a().getOrSet("skipped", ({ skip }) => skip("v"))).toBe("v");
    expect(await a().get("skipped")).toBeUndefined();
    await a().getOrSet("own ttl", ({ ttl, tags }) => {
      ttl("1h");
      tags("t");
      return "v";
    });
    expect(await b().entry("own ttl")).toMatchObject({ tags: ["t"], expiresAt: expect.any(Number) });
  });

  test("a caller's abort or timeout does not cancel the factory", async () => {
    const made = held("v");
    const caller = new AbortController();
    const first = a().getOrSet("wait", () => made.factory(), { signal: caller.signal });
    await until(() => made.count > 0);
    caller.abort();
    await expect(first).rejects.toMatchObject({ code: "ABORTED" });
    const late = a().getOrSet("wait", () => "another", { timeout: "5ms", whenUnavailable: "throw" });
    await expect(late).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
    made.open();
    expect(await b().getOrSet("wait", () => "another")).toBe("v");
  });

  test("getOrSetMany loads the missing keys in one factory call, and waits for keys that others are loading", async () => {
    await a().set("many 0", "there", { tags: ["many"] });
    const other = held("by another");
    const first = b().getOrSet("many 1", () => other.factory(), { tags: ["many"] });
    await until(() => other.count > 0);
    const asked: (readonly string[])[] = [];
    const names = Array.from({ length: 30 }, (_, i) => `many ${i}`);
    const all = c().getOrSetMany(
      [...names, "many 29"],
      async ({ keys, of }) => {
        asked.push(keys);
        of("many 5").skip();
        other.open();
        return keys.filter((key) => key !== "many 7").map((key) => [key, `made ${key}`]);
      },
      { tags: ["many"] },
    );
    const made = names.slice(2);
    const values = new Map(made.map((key) => [key, `made ${key}`]));
    values.delete("many 7");
    expect([...(await all)]).toEqual([["many 0", "there"], ["many 1", "by another"], ...values]);
    expect([await first, asked.length, asked[0]!.toSorted()]).toEqual(["by another", 1, made.toSorted()]);
    values.delete("many 5");
    expect([...(await b().getMany(made))]).toEqual([...values]);
    await a().invalidateTag("many");
    expect((await b().getMany(made)).size).toBe(0);
  });

  test("when its factory fails, getOrSetMany still returns fresh and stale values, and reports errors for the other keys", async () => {
    await a().set("fail 0", "there");
    await a().set("fail 1", "stale", { ttl: "1h", stale: "1h" });
    await a().expire("fail 1");
    const fails = (): never => {
      throw new Error("no database");
    };
    const got = await settledBatch(b().getOrSetMany(["fail 0", "fail 1", "fail 2", ""], fails));
    expect([...got]).toEqual([
      ["fail 0", "there"],
      ["fail 1", "stale"],
    ]);
    expect([...got.errors]).toMatchObject([
      ["fail 2", { code: "FACTORY_FAILED", cause: new Error("no database") }],
      ["", { code: "KEY_MISSING" }],
    ]);
    const wrong = await settledBatch(b().getOrSetMany(["fail 2"], (() => "text") as never));
    expect(wrong.errors.get("fail 2")).toMatchObject({ message: expect.stringContaining("pairs of keys") });
    const own = await settledBatch(
      b().getOrSetMany(["fail 3"], async () => [["fail 3", await b().getOrSet("fail 3", () => "v")]]),
    );
    expect(own.errors.get("fail 3")).toMatchObject({ message: expect.stringContaining("its own key") });
    const late = await settledBatch(
      b().getOrSetMany(["fail 0", "fail 4"], () => new Promise(() => {}), {
        // The stored key must be read within this time, even on a busy machine.
        timeout: "2s",
      }),
    );
    expect([late.get("fail 0"), late.errors.get("fail 4")]).toMatchObject([
      "there",
      { code: "DEADLINE_EXCEEDED" },
    ]);
  });
});
