/** Type-level tests. The type checker verifies the `expectTypeOf` assertions. */
import { expect, expectTypeOf, onTestFinished, test } from "vitest";
import type { Cache, Factory, Results } from "../index.ts";
import { createTestCache } from "../testing.ts";

interface User {
  name: string;
}

const select = async (): Promise<User> => ({ name: "Alice" });
const selectIfAny = async (): Promise<User | undefined> => undefined;

test("getOrSet infers its result from the factory, and reads take a type argument", async () => {
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  expect((await cache.getOrSet("a", select)).name).toBe("Alice");
  expectTypeOf(await cache.getOrSet("b", selectIfAny)).toEqualTypeOf<User | undefined>();
  expectTypeOf(await cache.getOrSet("c", ({ key }) => key.length)).toEqualTypeOf<number>();
  expectTypeOf(await cache.getOrSet<User>("a", select)).toEqualTypeOf<User>();
  expectTypeOf(await cache.getOrSet<User>("a", selectIfAny)).toEqualTypeOf<User | undefined>();
  expectTypeOf(await cache.getOrSetMany(["d"], () => new Map([["d", 1]]))).toEqualTypeOf<Results<number>>();
  expectTypeOf(await cache.get("a")).toEqualTypeOf<unknown>();
  expectTypeOf(await cache.get<User>("a")).toEqualTypeOf<User | undefined>();
  expectTypeOf(await cache.getMany<User>(["a"])).toEqualTypeOf<Results<User>>();

  const orSkipped = await cache.getOrSet("e", async ({ skip }) => (await selectIfAny()) ?? skip());
  expectTypeOf(orSkipped).toEqualTypeOf<User | undefined>();
  const wrap = <T>(load: () => Promise<T>): Promise<T> => cache.getOrSet("a", load);
  expect((await wrap(select)).name).toBe("Alice");

  const users = cache.namespace<User>("users");
  expectTypeOf(await users.getOrSet("a", select)).toEqualTypeOf<User>();
  expectTypeOf(await users.getOrSet("a", () => ({ name: "Bob", age: 1 }))).toEqualTypeOf<User>();
  expectTypeOf(await users.getOrSet("b", selectIfAny)).toEqualTypeOf<User | undefined>();
  expectTypeOf(await users.getOrSet("b", ({ skip }) => skip())).toEqualTypeOf<User | undefined>();
  const typed = await createTestCache<User>();
  onTestFinished(() => typed.close());
  expectTypeOf(await typed.getOrSet("a", select)).toEqualTypeOf<User>();
  expectTypeOf(await Promise.all(["a"].map(users.get, users))).toEqualTypeOf<(User | undefined)[]>();
});

test("wrappers, mocks and subclasses that were written against 0.3.0 still compile", async () => {
  const through = <V>(cache: Pick<Cache<V>, "getOrSet">, factory: Factory<V>): Promise<V | undefined> =>
    cache.getOrSet("key", factory);
  const mock: Pick<Cache<User>, "get" | "getOrSet"> = {
    get: async () => ({ name: "Alice" }),
    getOrSet: async (_key: string, _factory: Factory<User>): Promise<User | undefined> => undefined,
  };
  const wrapperOf = (
    cache: Cache<User>,
  ): Pick<Cache<User>, "get" | "getMany" | "getOrSet" | "getOrSetMany"> => ({
    get: (key) => cache.get(key),
    getMany: (keys) => cache.getMany(keys),
    getOrSet: (key, factory, options) => cache.getOrSet(key, factory, options),
    getOrSetMany: (keys, factory) => cache.getOrSetMany(keys, factory),
  });
  expectTypeOf(wrapperOf).toBeFunction();
  expect(await through(mock, select)).toBeUndefined();
  expectTypeOf<ReturnType<Cache<User>["get"]>>().toEqualTypeOf<Promise<User | undefined>>();
  expectTypeOf<ReturnType<Cache<User>["getOrSet"]>>().toEqualTypeOf<Promise<User | undefined>>();
  const widened = (cache: Cache<User>): Cache => cache;
  const narrowed = (cache: Cache<never>): Cache<User> => cache;
  expectTypeOf(widened).returns.not.toEqualTypeOf<ReturnType<typeof narrowed>>();
});
