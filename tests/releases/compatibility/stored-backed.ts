/** Writes a backed cache with a release, and checks that this tree loses none of its saved rows and unsaved entries. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { SharedProcess } from "../../support/shared-process.ts";
import { killPool, startWorker } from "./stored-pool.ts";

type Rows = Record<string, { value?: unknown; version: string }>;

const rowsFile = (home: string): string => join(home, "rows.json");
const rowsIn = (home: string): Rows => JSON.parse(readFileSync(rowsFile(home), "utf8"));

/** Starts a worker with the backed cache `carts`. Its database is a file, and compares versions as the guide's does. */
async function start(home: string, release?: string): Promise<SharedProcess> {
  const worker = await startWorker(home, release);
  await worker.run(`
    const { readFileSync, writeFileSync } = await import("node:fs");
    const { backedCache } = await import("ringcache/store");
    const file = ${JSON.stringify(rowsFile(home))};
    const read = () => JSON.parse(readFileSync(file, "utf8"));
    globalThis.carts = backedCache(cache, "carts", {
      load: (ids) => new Map(ids.map((id) => [id, read()[id]?.value]).filter(([, value]) => value !== undefined)),
      save(changes) {
        if (globalThis.isDown) throw new Error("the database is down");
        const rows = read();
        for (const { key, value, version } of changes)
          if (BigInt(version) > BigInt(rows[key]?.version ?? 0)) rows[key] = { value, version };
        writeFileSync(file, JSON.stringify(rows));
      },
    });`);
  return worker;
}

/** The worker crashes while its database is down. */
export async function writeBacked(release: string, home: string): Promise<void> {
  writeFileSync(rowsFile(home), "{}");
  const worker = await start(home, release);
  await worker.run(`
    for (const key of ["saved", "changed", "deleted"]) await carts.set(key, ["book"]);
    await carts.increment("count", 2);
    await carts.flush();
    globalThis.isDown = true;
    await carts.update("changed", (items) => [...items, "grüße"]);
    await carts.set("new", ["pen"]);
    await carts.delete("deleted");
    await carts.increment("count", 3);`);
  await killPool([worker]);
}

export async function expectBacked(home: string): Promise<void> {
  const values = () => Object.fromEntries(Object.entries(rowsIn(home)).map(([key, row]) => [key, row.value]));
  expect(values()).toEqual({ saved: ["book"], changed: ["book"], deleted: ["book"], count: 2 });
  const worker = await start(home);
  const expected = { saved: ["book"], changed: ["book", "grüße"], count: 5, new: ["pen"] };
  const keys = JSON.stringify([...Object.keys(expected), "deleted"]);
  expect(await worker.run(`return Object.fromEntries(await carts.getMany(${keys}))`)).toEqual(expected);
  await worker.run("await carts.flush()");
  expect(values()).toEqual(expected);
  // The database takes these only if their versions exceed those of the release.
  await worker.run(`for (const key of ${keys}) await carts.set(key, "later"); await carts.flush()`);
  expect(new Set(Object.values(values()))).toEqual(new Set(["later"]));
}
