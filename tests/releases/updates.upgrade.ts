/** Turns and backed caches must wait for level 9, because earlier owners don't know their operations. */
import { expect, test } from "vitest";
import type { SharedProcess } from "../support/shared-process.ts";
import { clusterWith } from "./compatibility/mixed-cluster.ts";

const keys = JSON.stringify(Array.from({ length: 16 }, (_, i) => `count-${i}`));

/** Each process adds 10 to every key, with two callers per key. */
const count = (children: SharedProcess[]) =>
  Promise.all(
    children.map((child) =>
      child.run(`
        await Promise.all([...${keys}, ...${keys}].map(async (key) => {
          for (let i = 0; i < 5; i++) await cache.update(key, (n = 0) => n + 1);
        }));`),
    ),
  );

const counts = (child: SharedProcess) =>
  child.run(`return [...new Set(await Promise.all(${keys}.map((key) => cache.get(key))))]`);

const save = (child: SharedProcess) =>
  child.run(`
    const { backedCache } = await import("ringcache/store");
    const saved = [];
    const rows = backedCache(cache, "rows", {
      load: async () => new Map([["a", 1]]),
      save: async (changes) => void saved.push(...changes.map(({ value }) => value)),
    });
    return rows.increment("a").then(() => rows.flush()).then(() => saved, ({ code }) => code);`);

test.each(["cfa4e1a4", "9beead67"] as const)(
  "contended updates all count beside %s, and backed caches work after the upgrade",
  async (release) => {
    const { old, member, client, upgrade } = await clusterWith(release);
    await count([old, member, client]);
    expect([await counts(old), await counts(client)]).toEqual([[30], [30]]);
    expect(await save(client)).toBe("UPGRADE_INCOMPLETE");
    await upgrade();
    await count([member, client]);
    expect(await counts(member)).toEqual([50]);
    expect(await save(client)).toEqual([2]);
  },
);
