import { describe, expect, onTestFinished, test, vi } from "vitest";
import {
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
import { createCache, Embedded } from "../../index.ts";
import { MemoryPressure } from "../../node/memory/pressure.ts";
import { RingcacheSessionStore } from "../session.ts";

async function smallSite(library: Library, options: SiteOptions = {}) {
  const cache = await createCache({ coordination: new Embedded(), maxMemory: "8mb", partitions: 1 });
  onTestFinished(() => cache.close());
  const store = new RingcacheSessionStore(cache);
  return {
    cache,
    site: await startSite(library, store, { cookie: { maxAge: 3_600_000 }, ...options }),
    exemptBytes: async () =>
      Number(/^ringcache_memory_exempt_bytes\S* (\d+)/m.exec(await cache.metrics())![1]),
    async cachePages() {
      for (let i = 0; i < 2_000; i++) await cache.set(`page ${i}`, "x".repeat(10_000));
    },
  };
}

const regenerate: Handler = ({ session }) => call(session, "regenerate");
const destroy: Handler = ({ session }) => call(session, "destroy");

describe.each(libraries)("with %s", (library) => {
  test.each([false, true])(
    "anonymous visits, logouts and regenerations use no exempt memory, with saveUninitialized: %s",
    async (saveUninitialized) => {
      const { site, exemptBytes } = await smallSite(library, { saveUninitialized });
      for (const handler of [userOf, destroy, regenerate]) await site(handler);
      await site((request) => call(request.session, "regenerate").then(() => call(request.session, "save")));
      expect(await exemptBytes()).toBe(0);
    },
  );

  test("a visitor can log out while the disk is full", async () => {
    const { cache, site } = await smallSite(library, { cookie: {} });
    const { cookie } = await site(logIn);
    const isFull = vi.spyOn(MemoryPressure.prototype, "isDiskFull").mockReturnValue(true);
    onTestFinished(() => isFull.mockRestore());
    await expect(cache.set("page", "x")).rejects.toMatchObject({ code: "DISK_FULL" });
    await site(destroy, cookie);
    expect((await cache.keys()[Symbol.asyncIterator]().next()).done).toBe(true);
  });

  test("an empty session becomes exempt when its visitor returns", async () => {
    const { site, exemptBytes } = await smallSite(library, { saveUninitialized: true });
    await site(userOf, (await site(userOf)).cookie);
    expect(await exemptBytes()).toBeGreaterThan(0);
  });

  test("a burst of cached pages undoes neither a login nor a logout", async () => {
    const { site, cachePages } = await smallSite(library);
    const { cookie } = await site(async (request) => {
      await regenerate(request);
      await cachePages();
      logIn(request);
    });
    await cachePages();
    expect((await site(userOf, cookie)).result).toBe("alice");
    await site(
      ({ session }) =>
        site(destroy, cookie)
          .then(cachePages)
          .then(() => saveEnded(session)),
      cookie,
    );
    expect((await site(userOf, cookie)).result).toBeUndefined();
  });

  test.each([{ logOut: destroy }, { logOut: regenerate }])(
    "when the exempt memory is full, logins fail, but visits and $logOut.name succeed",
    async ({ logOut }) => {
      const { site, cache } = await smallSite(library, { saveUninitialized: true });
      const { cookie } = await site(logIn);
      const exempt = cache.namespace("exempt", { evict: false });
      let key = 0;
      for (const size of [100_000, 1_000, 1]) {
        await expect(async () => {
          for (;;) await exempt.set(String(key++), "x".repeat(size));
        }).rejects.toMatchObject({ code: "MEMORY_FULL" });
      }
      await expect(site(logIn)).rejects.toMatchObject({ code: "MEMORY_FULL" });
      await site(userOf, (await site(userOf)).cookie);
      expect((await site(userOf, cookie)).result).toBe("alice");
      await site(logOut, cookie);
      expect((await site(userOf, cookie)).result).toBeUndefined();
    },
  );
});
