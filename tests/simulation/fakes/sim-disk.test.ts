/**
 * Tests what the simulated disk loses in a power failure. The simulator can find durability bugs only if
 * unsynced data is really lost.
 */
import { expect, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import type { Disk } from "../../../src/disk/disk.ts";
import { Random } from "../random.ts";
import { calmDisk, SimDisk } from "./sim-disk.ts";

async function read(disk: Disk, path: string): Promise<string> {
  const file = await disk.open(path, "read");
  const bytes = Buffer.alloc(100_000);
  return bytes.toString("latin1", 0, await file.read(bytes, 0));
}

test("a power loss keeps synced data and directory entries, and discards the rest", async () => {
  const disk = new SimDisk(new Random(1));
  const before = disk.mount(systemRuntime);
  const file = await before.open("a", "write");
  await file.write(Buffer.from("synced"), 0);
  await file.sync();
  await before.syncFolder("");
  await file.write(Buffer.from(" not"), 6);
  const nameless = await before.open("b", "write");
  await nameless.write(Buffer.from("b"), 0);
  await nameless.sync();
  disk.cutPower(0);
  const after = disk.mount(systemRuntime);
  expect(await read(after, "a")).toBe("synced");
  expect(await after.list("")).toHaveLength(1);
});

test("a process crash loses no unsynced data", async () => {
  const disk = new SimDisk(new Random(1));
  const before = disk.mount(systemRuntime);
  const file = await before.open("a", "write");
  file.writeNow(Buffer.from("not synced"), 0);
  before.kill();
  expect(await read(disk.mount(systemRuntime), "a")).toBe("not synced");
});

test("a power loss keeps some unsynced sectors, loses some and tears others", async () => {
  const disk = new SimDisk(new Random(7));
  const before = disk.mount(systemRuntime);
  const file = await before.open("a", "write");
  await before.syncFolder("");
  await file.write(Buffer.alloc(100 * 512, "x"), 0);
  await file.sync();
  await file.write(Buffer.alloc(100 * 512, "y"), 0);
  disk.cutPower(0.5);
  const bytes = await read(disk.mount(systemRuntime), "a");
  const sectors = Array.from({ length: 100 }, (_, i) => new Set(bytes.slice(i * 512, (i + 1) * 512)));
  const of = (letters: string): number =>
    sectors.filter((sector) => [...sector].sort().join("") === letters).length;
  expect(of("x")).toBeGreaterThan(20);
  expect(of("y")).toBeGreaterThan(20);
  expect(of("xy")).toBeGreaterThan(2);
});

test("a rename that wasn't synced leaves the old file or the new one, whole", async () => {
  const found = new Set<string>();
  for (let seed = 1; seed < 20; seed++) {
    const disk = new SimDisk(new Random(seed));
    const before = disk.mount(systemRuntime);
    for (const name of ["old", "new"]) {
      const file = await before.open(name, "write");
      await file.write(Buffer.from(name), 0);
      await file.sync();
      await before.syncFolder("");
    }
    await before.rename("new", "old");
    disk.cutPower(0.5);
    found.add(await read(disk.mount(systemRuntime), "old"));
  }
  expect([...found].sort()).toEqual(["new", "old"]);
});

test("a sync after a failed sync succeeds without writing the sectors that were lost", async () => {
  const disk = new SimDisk(new Random(3), { ...calmDisk, failedSync: 1 });
  const before = disk.mount(systemRuntime);
  const file = await before.open("a", "write");
  await before.syncFolder("");
  await file.write(Buffer.alloc(20 * 512, "x"), 0);
  await expect(file.sync()).rejects.toMatchObject({ code: "EIO" });
  disk.faults = calmDisk;
  await file.sync();
  disk.cutPower(0);
  const bytes = await read(disk.mount(systemRuntime), "a");
  expect(bytes).toContain("x");
  expect(bytes.length).toBeLessThan(20 * 512 + 1);
  expect(bytes.replaceAll("\0", "").length).toBeLessThan(20 * 512);
});

test("a full disk writes the bytes that fit and fails with ENOSPC", async () => {
  const disk = new SimDisk(new Random(1));
  disk.capacityBytes = 1_000;
  const process = disk.mount(systemRuntime);
  const file = await process.open("a", "write");
  file.writeNow(Buffer.alloc(900, "x"), 0);
  expect(() => file.writeNow(Buffer.alloc(200, "y"), 900)).toThrow("ENOSPC");
  expect(await process.freeBytes()).toBe(0);
  process.removeNow("a");
  expect(await process.freeBytes()).toBe(1_000);
});
