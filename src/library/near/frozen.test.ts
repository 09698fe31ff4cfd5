import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { aliasedFolder } from "../../../tests/support/entry-points.ts";
import { until } from "../../../tests/support/recorder.ts";
import { LazyCache } from "../../adapters/shared/lazy-cache.ts";
import { type Cache, createCache, Embedded, type NearOptions, sharedCache } from "../../index.ts";

const folder = aliasedFolder();
afterAll(folder.remove);

const openers: Record<string, (near: NearOptions) => Promise<Cache>> = {
  sharedCache: async (near) => sharedCache({ coordination: folder.next(), partitions: 4, near }),
  "an embedded sharedCache": async (near) => sharedCache({ coordination: new Embedded(), near }),
  createCache: (near) => createCache({ coordination: new Embedded(), near }),
  "an adapter": (near) => new LazyCache({ coordination: new Embedded(), near }).open(),
};

async function fill(cache: Cache): Promise<void> {
  onTestFinished(() => cache.close());
  await cache.whenJoined();
  await cache.set("user", { roles: ["admin"] }, { ttl: "10m" });
  await until(() => cache.get("user").then(() => cache.peek("user") !== undefined), "the key is near-cached");
}

describe.each(Object.entries(openers))("the near cache of %s", (_, open) => {
  test.each([{ frozen: false }, {}])("gives each caller its own object with %j", async (options) => {
    const cache = await open({ maxMemory: "2mb", ...options });
    await fill(cache);
    (await cache.get<{ roles: string[] }>("user"))!.roles.push("changed");
    expect(await cache.get("user")).toEqual({ roles: ["admin"] });
  });

  test("shares a deeply frozen object with frozen: true", async () => {
    const cache = await open({ maxMemory: "2mb", frozen: true });
    await fill(cache);
    await until(async () => (await cache.get("user")) === cache.peek("user"), "two reads share an object");
    await expect
      .poll(async () => Object.isFrozen((await cache.get<{ roles: string[] }>("user"))!.roles))
      .toBe(true);
  });

  test.each(["false", 0, null])("rejects frozen: %j", async (frozen) => {
    await expect(open({ maxMemory: "2mb", frozen: frozen as never })).rejects.toMatchObject({
      code: "OPTION_INVALID",
      message: `near.frozen must be true or false, not ${JSON.stringify(frozen)}`,
    });
  });
});
