/** Refreshes, forced refreshes and failures of `getOrSet`, across nodes. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { type Cache, createCache, Embedded, type LoadOptions } from "../../index.ts";

let coordination: Embedded;
let one: Cache;
let other: Cache;
const open = (node: string, more = {}) =>
  createCache({ coordination, node, partitions: 8, requestDeadlineMs: 60_000, ...more });

beforeAll(async () => {
  coordination = new Embedded();
  [one, other] = [await open("one"), await open("other", { near: { maxMemory: "1mb" } })];
  await other.node.whenReady();
});
afterAll(async () => {
  await one.close();
  await other.close();
});

/** Starts a `getOrSet` whose factory blocks until the test finishes or fails it. */
async function start(cache: Cache, key: string, options: LoadOptions = { forceFresh: true }) {
  let result!: Promise<unknown>;
  const ends = await new Promise<{ resolve(value: unknown): void; reject(error: unknown): void }>(
    (started) => {
      result = cache.getOrSet(
        key,
        () => new Promise((resolve, reject) => started({ resolve, reject })),
        options,
      );
    },
  );
  return {
    finish(value: unknown) {
      ends.resolve(value);
      return result;
    },
    fail(error: unknown) {
      ends.reject(error);
      return result;
    },
  };
}

const fails = (): never => {
  throw new Error("no database");
};

test.each<[string, LoadOptions, "stale" | "fresh"]>([
  ["an awaited", {}, "stale"],
  ["a background", { revalidate: "background" }, "stale"],
  ["a soft-timed-out", { softTimeout: "1ms" }, "stale"],
  ["an eager", { eager: 0.001 }, "fresh"],
  ["a forced", { forceFresh: true }, "fresh"],
  ["a forced", { forceFresh: true }, "stale"],
])("%s refresh that returns undefined removes the entry (%o, %s)", async (name, options, state) => {
  const key = name + state;
  await one.getOrSet(key, () => "row", { ttl: 60, stale: "1h" });
  if (state === "stale") await one.expire(key);
  const deleted = vi.fn(() => new Promise((resolve) => setTimeout(resolve, 5)));
  await expect
    .poll(() => other.getOrSet(key, deleted, options).then(() => deleted.mock.calls.length))
    .not.toBe(0);
  await expect.poll(() => one.entry(key)).toBeUndefined();
  await expect(one.getOrSet(key, fails)).rejects.toMatchObject({ code: "FACTORY_FAILED" });
});

test("a batch refresh removes the entries that it leaves out, and watchers see a delete", async () => {
  await one.setMany(
    [
      ["kept", 1],
      ["omitted", 1],
    ],
    { stale: "1h" },
  );
  await Promise.all([one.expire("kept"), one.expire("omitted")]);
  const changes = one.watch({ key: "omitted" });
  await changes.next();
  expect([...(await other.getOrSetMany(["kept", "omitted"], () => [["kept", 2]]))]).toEqual([["kept", 2]]);
  expect(await one.entry("omitted")).toBeUndefined();
  expect((await changes.next()).value).toEqual({ type: "delete", key: "omitted" });
  await changes.return!();
});

test("a refresh that returns undefined keeps a value that was set meanwhile", async () => {
  await one.set("raced", "old", { stale: "1h" });
  await one.expire("raced");
  const refresh = await start(one, "raced", {});
  await other.set("raced", "new");
  await refresh.finish(undefined);
  expect(await one.get("raced")).toBe("new");
});

test("the value of each of 15 overlapping forced refreshes is visible once it returns, even if the last one fails", async () => {
  await one.set("forced", 0);
  const calls = [];
  for (let i = 0; i < 15; i++) calls.push(await start(i % 2 === 0 ? one : other, "forced"));
  for (const [i, call] of calls.slice(0, -1).entries()) {
    expect([await call.finish(i + 1), await one.get("forced"), await other.get("forced")]).toEqual([
      i + 1,
      i + 1,
      i + 1,
    ]);
  }
  await expect(calls.at(-1)!.fail(new Error("no database"))).rejects.toThrow("no database");
  expect(await other.get("forced")).toBe(14);
});

test("a touch doesn't keep a forced refresh from replacing the value", async () => {
  await one.set("touched", "old", { idle: 60 });
  const refresh = await start(one, "touched");
  await other.touch("touched", 100);
  expect([await refresh.finish("new"), await other.get("touched")]).toEqual(["new", "new"]);
});

test("a forced refresh that ends late doesn't replace the value of a later one", async () => {
  const [earlier, later] = [await start(one, "late"), await start(other, "late")];
  expect([await later.finish(2), await earlier.finish(1), await one.get("late")]).toEqual([2, 1, 2]);
});

test.each<[string, unknown, (key: string) => Promise<unknown>]>([
  ["its new tag is invalidated", 1, () => other.invalidateTag("new")],
  ["the key is expired", 1, (key) => other.expire(key)],
  ["its value can't be serialized", /a/, async () => {}],
])("a forced refresh removes the older value if %s", async (key, value, meanwhile) => {
  await one.set(key, 0, { stale: "1h" });
  const refresh = await start(one, key, { forceFresh: true, tags: ["new"] });
  await meanwhile(key);
  expect([await refresh.finish(value), await other.entry(key)]).toEqual([value, undefined]);
});

test("refreshes whose partition moves meanwhile leave no older value", async () => {
  const leaving = await open("leaving");
  await leaving.node.whenReady();
  const all = Array.from({ length: 100 }, (_, i) => `moved ${i}`);
  const [forced, emptied] = all.filter((key) => leaving.node.ring.nodeFor(key) === "leaving") as [
    string,
    string,
  ];
  await one.setMany(
    [
      [forced, 0],
      [emptied, 0],
    ],
    { stale: "1h" },
  );
  await one.expire(emptied);
  const refreshes = [await start(one, forced), await start(one, emptied, {})] as const;
  await leaving.close();
  await Promise.all([refreshes[0].finish(1), refreshes[1].finish(undefined)]);
  expect([await other.entry(forced), await other.entry(emptied)]).toEqual([undefined, undefined]);
});

test("forced refreshes and batches reject during an outage", async () => {
  const own = new Embedded();
  const first = await createCache({ coordination: own, partitions: 1, requestDeadlineMs: 200 });
  let resume!: () => void;
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  const second = await createCache({
    coordination: own,
    partitions: 1,
    requestDeadlineMs: 200,
    onOwn: () => resumed,
  });
  onTestFinished(() => second.close());
  await second.node.whenReady();
  await first.set("key", 0, { timeout: 60 });
  await first.node.close();
  await first.close();
  const refresh = second.getOrSet("key", () => 1, { forceFresh: true });
  await expect(refresh).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  await expect(second.getOrSetMany(["key"], () => [["key", 1]], { forceFresh: true })).rejects.toMatchObject({
    code: "BATCH_FAILED",
  });
  for (const batch of [() => second.deleteMany(["key"]), () => second.setMany([["key", 2]])])
    await expect(batch()).rejects.toMatchObject({
      code: "BATCH_FAILED",
      cause: { code: "DEADLINE_EXCEEDED" },
    });
  resume();
});

test.each([[new RangeError("too far")], [{ statusCode: 403, message: "no" }], ["text"]])(
  "with rethrow the caller gets %o itself",
  async (thrown) => {
    const call = await start(one, `rethrow ${String(thrown)}`, { rethrow: true });
    await expect(call.fail(thrown)).rejects.toBe(thrown);
  },
);

test("rethrow works as a default and for batches, and leaves timeouts as they are", async () => {
  const strict = one.namespace("rethrow", { defaults: { rethrow: true } });
  await expect(strict.getOrSetMany(["a"], fails)).rejects.toEqual(new Error("no database"));
  const slow = strict.getOrSet("slow", () => new Promise(() => {}), { hardTimeout: "5ms" });
  await expect(slow).rejects.toMatchObject({ code: "FACTORY_TIMEOUT" });
});
