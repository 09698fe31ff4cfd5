/** Counts the requests that sessions cost, with two workers that each have a node and a near cache. */
import { beforeAll, describe, expect, test } from "vitest";
import {
  addToCart,
  call,
  type Handler,
  libraries,
  logIn,
  type SiteOptions,
  saveEnded,
  sessionEntriesOf,
  startSite,
  userOf,
} from "../../../tests/adapters/session-site.ts";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { requestsDuring, untilSilent } from "../../../tests/support/library-requests.ts";
import type { Cache } from "../../library/cache.ts";
import { RingcacheSessionStore } from "../session.ts";

const dayMs = 86_400_000;
const recipeCookie = { secure: "auto", sameSite: "lax" };
const cookies = [recipeCookie, { maxAge: dayMs }, { expires: new Date(Date.now() + dayMs) }];
const destroy: Handler = ({ session }) => call(session, "destroy");

describe.each(entryPoints)("with $name", ({ name, cluster }) => {
  const { open } = cluster();
  let caches: Cache[];
  beforeAll(async () => {
    const options = name === "createCache" ? { near: { maxMemory: "1mb" } } : {};
    caches = [await open(options), await open(options)];
  });

  describe.each([...libraries, "fastify-session-11.0"] as const)("and %s", (library) => {
    /** Returns once both workers serve the session without a request. */
    async function warmedUp(options: SiteOptions = {}, first = logIn, evict = false) {
      const start = (cache: Cache) =>
        startSite(library, new RingcacheSessionStore(cache, { evict }), options);
      const [one, other] = [await start(caches[0]!), await start(caches[1]!)];
      const { cookie, result } = await one(first);
      const visitBoth = async () => {
        for (const site of [one, other, one, other])
          expect(await site(userOf, cookie)).toEqual({ cookie, result });
      };
      await untilSilent(visitBoth, JSON.stringify(options));
      return { one, other, cookie, visitBoth };
    }

    test.each([false, true])(
      "a repeated request sends nothing for any cookie, with rolling: %s",
      async (rolling) => {
        for (const cookie of cookies) {
          for (const resave of library === "express-session" ? [false, true] : [false]) {
            await warmedUp({ cookie, rolling, resave });
            for (const evict of [false, true])
              await warmedUp({ cookie, rolling, resave, saveUninitialized: true }, userOf, evict);
          }
        }
      },
    );

    test("a request that changes its session writes once, and the other worker sees the change", async () => {
      const { one, other, cookie } = await warmedUp({ cookie: recipeCookie });
      expect((await requestsDuring(() => one(addToCart, cookie))).writes).toBe(1);
      expect((await other(addToCart, cookie)).result).toBe("bookbook");
    });

    test("a logout holds at once in a worker that has the session in its near cache", async () => {
      const { one, other, cookie } = await warmedUp();
      await one(async ({ session }) => {
        await other(destroy, cookie);
        expect((await one(userOf, cookie)).result).toBeUndefined();
        await saveEnded(session);
      }, cookie);
      for (const site of [one, other]) expect((await site(userOf, cookie)).result).toBeUndefined();
    });

    test("each request has its own session object, whose nested changes are saved", async () => {
      const { one, other, cookie, visitBoth } = await warmedUp();
      const listOf = ({ session }: { session: object }): number[] => Reflect.get(session, "list");
      await one(({ session }) => Reflect.set(session, "list", []), cookie);
      await untilSilent(visitBoth);
      await one(async (request) => {
        listOf(request).push(1);
        expect((await one(listOf, cookie)).result).toEqual([]);
      }, cookie);
      expect((await other(listOf, cookie)).result).toEqual([1]);
    });

    test("a save is compared with the current entry, including the cookie's settings", async () => {
      const { one, other, cookie } = await warmedUp({ resave: true, rolling: true });
      await one(() => other(addToCart, cookie), cookie);
      expect((await other(({ session }) => session.cart, cookie)).result).toBeUndefined();
      await one(({ session }) => Reflect.set(session.cookie, "httpOnly", false), cookie);
      expect((await other(({ session }) => Reflect.get(session.cookie, "httpOnly"), cookie)).result).toBe(
        false,
      );
    });
  });

  test("sessions, entry and has never use an eventual near cache", async () => {
    const cache = await open({ near: { maxMemory: "1mb", consistency: "eventual" } });
    const store = new RingcacheSessionStore(cache);
    const sessions = sessionEntriesOf(cache);
    await call(store, "set", "id", { user: "alice" });
    await untilSilent(() => sessions.get("id"));
    for (const read of [
      () => call(store, "get", "id"),
      () => sessions.entry("id"),
      () => sessions.has("id"),
    ]) {
      for (let i = 0; i < 3; i++) expect((await requestsDuring(read)).all).toBeGreaterThan(0);
    }
  });
});
