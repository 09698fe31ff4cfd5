/** Each site has its own store, as a process has. A handler that awaits another request is the slow request. */
import { describe, expect, test, vi } from "vitest";
import {
  addToCart,
  cacheWithClock,
  call,
  type Handler,
  type Library,
  libraries,
  logIn,
  type SiteOptions,
  saveEnded,
  startSite,
  userOf,
} from "../../../tests/adapters/session-site.ts";
import { RingcacheError } from "../../base/errors.ts";
import { RingcacheSessionStore } from "../session.ts";
import { generationOf } from "./data.ts";

const hour = 3_600_000;

async function twoSites(library: Library, options: SiteOptions = {}, evict = false) {
  const { cache, advance } = await cacheWithClock();
  const newStore = () => new RingcacheSessionStore(cache, { evict });
  const store = newStore();
  const [one, other] = [
    await startSite(library, store, options),
    await startSite(library, newStore(), options),
  ];
  const ids = async () =>
    Object.entries(await call<object>(store, "all")).map(([id, data]) => generationOf(data) ?? id);
  return { cache, advance, store, one, other, ids };
}

const fieldsOf = (session: object) =>
  Object.entries(session).filter(([name]) => !name.startsWith("__fastify"));

const endings: Record<string, Handler> = {
  destroy: ({ session }) => call(session, "destroy"),
  regenerate: ({ session }) => call(session, "regenerate"),
  clear: (request) => call(Reflect.get(request, "sessionStore"), "clear"),
};
const lateActions: Record<string, Handler> = {
  ends: userOf,
  changes: addToCart,
  saves: ({ session }) => saveEnded(session),
  "changes maxAge": ({ session }) => (session.cookie.maxAge = 2 * hour),
  async reloads(request) {
    // express-session fails here, while `@fastify/session` 11.1 continues with an empty session of the same id.
    await call(request.session, "reload").catch(() => {});
    logIn(request);
  },
};

describe.each(libraries)("with %s", (library) => {
  test.each([
    [{ rolling: false }, false],
    [{ rolling: true, cookie: { maxAge: hour } }, false],
    [{ resave: true, saveUninitialized: true }, false],
    [{}, true],
  ])("a slow request doesn't restore an ended session, with %j and evict: %s", async (options, evict) => {
    const { store, one, other, ids } = await twoSites(library, options, evict);
    for (const [ending, end] of Object.entries(endings)) {
      for (const [action, act] of Object.entries(lateActions)) {
        await call(store, "clear");
        const { cookie } = await other(logIn);
        const [id] = await ids();
        expect((await one(userOf, cookie)).result).toBe("alice");
        await one((request) => other(end, cookie).then(() => act(request)), cookie);
        expect(await ids(), `after ${ending}, the request ${action}`).not.toContain(id);
        expect((await other(userOf, cookie)).result).toBeUndefined();
      }
    }
  });

  test.each(Object.keys(lateActions))(
    "a session destroyed during its first request stays gone when that %s",
    async (action) => {
      const { cache, one, ids } = await twoSites(library);
      await one(async (request) => {
        logIn(request);
        await call(request.session, "save");
        await call(new RingcacheSessionStore(cache), "destroy", (await ids())[0]);
        await lateActions[action]!(request);
      });
      expect(await ids()).toEqual([]);
    },
  );

  test("a save that overlaps the first save and a logout doesn't restore the session", async () => {
    const { one, ids } = await twoSites(library);
    await one((request) => {
      const { session } = request;
      logIn(request);
      return Promise.all(["save", "destroy", "save"].map((method) => call(session, method)));
    });
    expect(await ids()).toEqual([]);
  });

  test("a connection that saves a year after the logout doesn't restore the session", async () => {
    const { one, other, advance, store, cache } = await twoSites(library);
    const { cookie } = await one(logIn);
    let kept = {};
    await one(({ session }) => (kept = session), cookie);
    await other(endings.destroy!, cookie);
    expect((await cache.keys().next()).done, "a logout leaves no key").toBe(true);
    advance(365 * 24 * hour);
    await saveEnded(kept);
    expect(await call(store, "length")).toBe(0);
  });

  test("a live session can be reloaded, saved and copied to its successor, and gains no field", async () => {
    const { one, other } = await twoSites(library);
    const { cookie } = await one(
      async (request) => {
        await call(request.session, "reload");
        addToCart(request);
        await call(request.session, "save");
        await call(request.session, "reload");
        const fields = Object.fromEntries(fieldsOf(request.session));
        await call(request.session, "regenerate");
        Object.assign(request.session, fields);
      },
      (await other(logIn)).cookie,
    );
    expect((await other(({ session }) => fieldsOf(session).map(([name]) => name), cookie)).result).toEqual([
      "cookie",
      "user",
      "cart",
    ]);
  });

  test("parallel requests of one session all save it", async () => {
    const { one, other } = await twoSites(library);
    const { cookie } = await one(logIn);
    const visits = await Promise.all(
      Array.from({ length: 120 }, (_, i) => (i % 2 ? one : other)(addToCart, cookie)),
    );
    expect(new Set(visits.map((visit) => visit.cookie))).toEqual(new Set([cookie]));
  });

  test("a first save that failed can be repeated", async () => {
    const { one, cache } = await twoSites(library);
    vi.spyOn(cache.node, "execute").mockImplementationOnce((_, done) =>
      done(new RingcacheError("MEMORY_FULL", "full"), null, ""),
    );
    const { cookie } = await one(async (request) => {
      logIn(request);
      await expect(call(request.session, "save")).rejects.toThrow("full");
      await call(request.session, "save");
    });
    expect((await one(userOf, cookie)).result).toBe("alice");
  });

  test.each(["destroy", "regenerate"])("an id generator may repeat an id after %s", async (ending) => {
    const { one } = await twoSites(library, { genid: () => "id", idGenerator: () => "id" });
    const { cookie } = await one(logIn);
    await one(endings[ending]!, cookie);
    await one(logIn, cookie);
    expect((await one(userOf, cookie)).result).toBe("alice");
    await one((request) => call(request.session, "regenerate").then(() => addToCart(request)), cookie);
    expect((await one(({ session }) => session.cart, cookie)).result).toBe("book");
  });
});

test("after destroy, set ignores data that the store returned for that id, and stores any other", async () => {
  const { store, cache, ids } = await twoSites("express-session");
  const fresh = { user: "alice", cookie: {} };
  await call(store, "set", "id", fresh);
  const [read, all] = [await call(store, "get", "id"), await call<{ id: object }>(store, "all")];
  const loaded = await call(store, "load", "id");
  await call(store, "destroy", "id");
  for (const data of [read, all.id, loaded]) await call(store, "set", "id", data);
  expect(await ids()).toEqual([]);
  await call(store, "set", "copy", read);
  await call(store, "set", "id", fresh);
  expect((await ids()).sort()).toEqual(["copy", "id"]);
  await call(new RingcacheSessionStore(cache, { namespace: "moved" }), "set", "id", read);
  expect(await call(new RingcacheSessionStore(cache, { namespace: "moved" }), "get", "id")).toEqual(fresh);
});

test("with @fastify/session 11.0, a slow request doesn't undo a logout, and the next login works", async () => {
  const { one, other, ids } = await twoSites("fastify-session-11.0");
  const { cookie } = await other(logIn);
  await one((request) => other(endings.destroy!, cookie).then(() => addToCart(request)), cookie);
  expect(await ids()).toEqual([]);
  const next = await one((request) => call(request.session, "regenerate").then(() => logIn(request)), cookie);
  expect((await other(userOf, next.cookie)).result).toBe("alice");
});

test("of concurrent regenerations by compareAndSet, exactly one succeeds", async () => {
  const { store, cache } = await twoSites("@fastify/session");
  await call(store, "set", "id", { user: "alice" });
  const outcomes = ["a", "b", "c"].map((generation) =>
    call(new RingcacheSessionStore(cache), "compareAndSet", "id", "id", {
      __fastifySessionMetadata: { generation },
    }).then(
      () => "saved",
      ({ code }) => code,
    ),
  );
  expect((await Promise.all(outcomes)).sort()).toEqual(["ENOENT", "ENOENT", "saved"]);
});
