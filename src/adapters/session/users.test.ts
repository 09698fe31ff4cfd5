/** Logging a user out on all devices. Each site has its own store, as a process has. */
import { describe, expect, test } from "vitest";
import {
  addToCart,
  cacheWithClock,
  call,
  type Handler,
  type Library,
  libraries,
  logIn,
  saveEnded,
  startSite,
  userOf,
} from "../../../tests/adapters/session-site.ts";
import { adapterOptions } from "../../library/namespaces.ts";
import { RingcacheSessionStore } from "../session.ts";
import { SessionUsers } from "./users.ts";

const options = { userOf: (session: { user?: unknown }) => session.user };
const logInAs =
  (user: unknown): Handler =>
  ({ session }) =>
    Object.assign(session, { user }) && undefined;

async function twoSites(library: Library) {
  const { cache, advance } = await cacheWithClock();
  const store = new RingcacheSessionStore(cache, options);
  const elsewhere = new RingcacheSessionStore(cache, options);
  const [one, other] = [await startSite(library, store), await startSite(library, elsewhere)];
  return { cache, advance, store, elsewhere, one, other };
}

const rotate: Handler = (request) => call(request.session, "regenerate").then(() => logIn(request));

/** `@fastify/session` 11.2 reports that a session has ended. */
function ignoreEnded(error: { code?: string }): void {
  if (error.code !== "ENOENT") throw error;
}

async function usersOf(store: RingcacheSessionStore): Promise<unknown[]> {
  const sessions = await call<Record<string, { user?: unknown }>>(store, "all");
  return Object.values(sessions).flatMap(({ user }) => user ?? []);
}

test("a user's tag stays the same between releases, or a logout would miss the stored sessions", () => {
  const users = new SessionUsers(() => 7, { prefix: "session:" } as never, undefined as never);
  expect(users.tagOf({} as never)).toBe("session-user:tcG-9VzLqtlZbeP0C8_tHCtI6eoKQwgfgKpoPrgI2U0");
});

describe.each(libraries)("with %s", (library) => {
  test("destroyUser ends all sessions of one user, who can then log in again", async () => {
    const { advance, store, one, other } = await twoSites(library);
    const anonymous = await one(addToCart);
    const switched = await one(logIn, (await one(logInAs("bob"))).cookie);
    const devices = [await one(logIn), await other(logIn, anonymous.cookie), switched];
    const bob = await one(logInAs("bob"), (await one(logIn)).cookie);
    advance(3_600_000);
    await other(addToCart, devices[0]!.cookie);
    await other(userOf, devices[1]!.cookie);
    await store.destroyUser("alice");
    for (const { cookie } of devices) expect((await other(userOf, cookie)).result).toBeUndefined();
    const again = await one(logIn);
    expect([(await other(userOf, bob.cookie)).result, (await other(userOf, again.cookie)).result]).toEqual([
      "bob",
      "alice",
    ]);
  });

  test.each<[string, Handler]>([
    ["ends", userOf],
    ["changes", addToCart],
    ["saves", ({ session }) => saveEnded(session)],
  ])("a request in flight that %s its session doesn't bring it back", async (_, act) => {
    const { store, one, other } = await twoSites(library);
    const { cookie } = await one(logIn);
    await other((request) => store.destroyUser("alice").then(() => act(request)), cookie);
    expect([(await one(userOf, cookie)).result, await call(store, "length")]).toEqual([undefined, 0]);
  });

  test("a request can keep its own device logged in, by regenerating its session first", async () => {
    const { store, one, other } = await twoSites(library);
    const [phone, laptop] = [await one(logIn), await one(logIn)];
    const { cookie } = await one(async (request) => {
      await call(request.session, "regenerate");
      await store.destroyUser("alice");
      logIn(request);
    }, laptop.cookie);
    expect([(await other(userOf, cookie)).result, (await other(userOf, phone.cookie)).result]).toEqual([
      "alice",
      undefined,
    ]);
  });

  test("a request that clears the store can keep its own device logged in, also after earlier logouts", async () => {
    const { cache, store, one, other } = await twoSites(library);
    for (const _ of ["first", "second"]) {
      await store.destroyUser("alice");
      await one(logInAs("bob"));
      const { cookie } = await one(
        async (request) => {
          await call(request.session, "regenerate");
          await call(store, "clear");
          logIn(request);
        },
        (await one(logIn)).cookie,
      );
      expect((await other(userOf, (await other(rotate, cookie)).cookie)).result).toBe("alice");
      expect(await usersOf(store)).toEqual(["alice"]);
      const records = cache.namespace("session-logouts", adapterOptions({ holdsSessions: true }));
      expect(await Array.fromAsync(records.keys())).toEqual(["everyone"]);
    }
  });
});

const logouts = {
  destroyUser: (store: RingcacheSessionStore) => store.destroyUser("alice"),
  clear: (store: RingcacheSessionStore) => call(store, "clear"),
};

describe.each(
  libraries.flatMap((library) => Object.entries(logouts).map((logout) => [library, ...logout] as const)),
)("with %s and %s", (library, _, logOut) => {
  test.each([
    ["before it regenerates", 0],
    ["after it has regenerated", 1],
    ["after it has saved the new session", 2],
    ["after it has regenerated again", 3],
  ])("a request doesn't carry its login into a new session if the user is logged out %s", async (_, at) => {
    const { store, elsewhere, one, other } = await twoSites(library);
    const steps = ["regenerate", "save", "regenerate"];
    const { cookie } = await one(
      async (request) => {
        for (const step of steps.slice(0, at)) await call(request.session, step);
        await logOut(elsewhere);
        if (at === 0) await call(request.session, "regenerate").catch(ignoreEnded);
        logIn(request);
      },
      (await one(logIn)).cookie,
    );
    expect((await other(userOf, cookie)).result).toBeUndefined();
    expect(await usersOf(store)).toEqual([]);
  });

  test("no login survives the logout, however its steps interleave with those of regenerating requests", async () => {
    const { store, one } = await twoSites(library);
    for (let ticks = 0; ticks < 60; ticks++) {
      const started = Promise.withResolvers<void>();
      const wait = async (count: number) => {
        await started.promise;
        for (let i = 0; i < count; i++) await undefined;
      };
      const loggedOut = wait(30).then(() => logOut(store));
      await one(
        async (request) => {
          started.resolve();
          await wait(ticks);
          await call(request.session, "regenerate").catch(ignoreEnded);
          logIn(request);
          await call(request.session, "save").catch(ignoreEnded);
        },
        (await one(logIn)).cookie,
      );
      await loggedOut;
      expect(await usersOf(store), `after ${ticks} ticks`).toEqual([]);
    }
  });
});

describe.each(libraries)("with %s", (library) => {
  test("a login that follows destroyUser can regenerate its session, and a request can switch to another user", async () => {
    const { store, elsewhere, one, other } = await twoSites(library);
    await store.destroyUser("alice");
    const rotated = await one(rotate, (await one(logIn)).cookie);
    expect((await other(userOf, rotated.cookie)).result).toBe("alice");
    const switched = await one(async (request) => {
      await call(request.session, "regenerate");
      await elsewhere.destroyUser("alice");
      logInAs("bob")(request);
    }, rotated.cookie);
    expect((await other(userOf, switched.cookie)).result).toBe("bob");
  });

  test("a request's own destroyUser doesn't undo another request's", async () => {
    const { store, elsewhere, one } = await twoSites(library);
    await one(
      async (request) => {
        await call(request.session, "regenerate");
        await elsewhere.destroyUser("alice");
        await store.destroyUser("alice");
        logIn(request);
      },
      (await one(logIn)).cookie,
    );
    expect(await usersOf(store)).toEqual([]);
  });

  test("destroyUser also ends the sessions that a release without userOf has stored", async () => {
    const { cache, store, one } = await twoSites(library);
    const previous = await startSite(library, new RingcacheSessionStore(cache));
    const [active, dormant, bob] = [
      await previous(logIn),
      await previous(logIn),
      await previous(logInAs("bob")),
    ];
    expect((await one(userOf, active.cookie)).result).toBe("alice");
    await one((request) => store.destroyUser("alice").then(() => addToCart(request)), active.cookie);
    const users = [];
    for (const { cookie } of [active, dormant, bob]) users.push((await one(userOf, cookie)).result);
    expect([users, await call(store, "length")]).toEqual([[undefined, undefined, "bob"], 1]);
  });

  test("sessions survive a new version of the cache", async () => {
    const { cache } = await cacheWithClock();
    const siteOf = (version: number) =>
      startSite(library, new RingcacheSessionStore(cache.namespace("app", { version })));
    const { cookie } = await (await siteOf(1))(logIn);
    expect((await (await siteOf(2))(userOf, cookie)).result).toBe("alice");
  });
});

describe.each(["express-session", "fastify-session-11.1"] as const)("with %s", (library) => {
  test("a request can keep its own device logged in, by regenerating its session after destroyUser", async () => {
    const { store, one, other } = await twoSites(library);
    const { cookie } = await one(
      (request) => store.destroyUser("alice").then(() => rotate(request)),
      (await one(logIn)).cookie,
    );
    expect((await other(userOf, cookie)).result).toBe("alice");
  });

  test("parallel requests can regenerate one session, although its user was once logged out", async () => {
    const { advance, store, one, other } = await twoSites(library);
    await store.destroyUser("alice");
    advance(3_600_000);
    const { cookie } = await one(logIn);
    const slow = await one((request) => other(rotate, cookie).then(() => rotate(request)), cookie);
    expect((await other(userOf, slow.cookie)).result).toBe("alice");
  });
});

test.each([
  [7, "7"],
  ["7", 7],
  [0, 0],
  [{ toJSON: () => "5f2b" }, "5f2b"],
  ["é".repeat(1_000), "é".repeat(1_000)],
])("the user %o is logged out, but only in its own store", async (stored, given) => {
  const { cache } = await cacheWithClock();
  const stores = ["a", "b"].map((tenant) => new RingcacheSessionStore(cache.namespace(tenant), options));
  for (const store of stores) await call(store, "set", "id", { user: stored });
  await stores[0]!.destroyUser(given);
  expect(await Promise.all(stores.map((store) => call(store, "length")))).toEqual([0, 1]);
});

test("a missing userOf, and a user that isn't an ID, are errors", async () => {
  const { cache } = await cacheWithClock();
  await expect(new RingcacheSessionStore(cache).destroyUser("alice")).rejects.toThrow(
    "needs the option userOf",
  );
  const store = new RingcacheSessionStore(cache, options);
  await expect(store.destroyUser(undefined as never)).rejects.toMatchObject({ code: "KEY_INVALID" });
  await expect(call(store, "set", "id", { user: { id: 1 } })).rejects.toThrow("must be an ID");
});
