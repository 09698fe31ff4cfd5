import { describe, expect, test } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";

const general = { limit: 1_200, window: "1h", tolerance: 0.1 } as const;
const counterOf = (key: string): string => `rate-limit:3600000;1200:${key}`;

describe.each(entryPoints)("$name", ({ cluster }) => {
  const { open } = cluster();

  test("members and clients share a tolerance, and close() reports their calls after the counters have moved", async () => {
    const caches = [await open(), await open({ role: "client" }), await open({ role: "client" })] as const;
    const [member, client] = caches;
    for (const [i, cache] of caches.entries()) {
      await expect.poll(async () => (await cache.status()).clients).toHaveLength(2);
      for (let call = 0; call < 50; call++) await cache.rateLimit(`node-${i}`, general);
      // An allowance of 40, and the call that reports it.
      expect(await member.get(counterOf(`node-${i}`))).toBe(41);
    }
    const keys = Array.from({ length: 200 }, (_, i) => `${i}`);
    for (const _ of [1, 2]) await Promise.all(keys.map((key) => client.rateLimit(key, general)));
    const successor = await open();
    await member.close();
    await client.close();
    expect(await successor.get(counterOf("node-0"))).toBe(50);
    expect([...(await successor.getMany(keys.map(counterOf))).values()]).toEqual(keys.map(() => 2));
    await expect(client.rateLimit("0", general)).rejects.toMatchObject({ code: "CLOSED" });
  });
});
