/** The contract test suite that every implementation of {@link Disk} must pass. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Disk } from "../../src/disk/disk.ts";

export interface DiskSetup {
  /** Opens the same, initially empty folder as a new process would. */
  mount(): Promise<Disk>;
  end(): Promise<void>;
}

const text = (words: string): Buffer => Buffer.from(words);

export function diskContract(name: string, setUp: () => Promise<DiskSetup>): void {
  describe(`disk contract: ${name}`, () => {
    let setup: DiskSetup;
    let disk: Disk;

    beforeEach(async () => {
      setup = await setUp();
      disk = await setup.mount();
    });
    afterEach(() => setup.end());

    async function written(path: string, words: string): Promise<void> {
      const file = await disk.open(path, "write");
      await file.write(text(words), 0);
      await file.close();
    }

    async function readAt(path: string, at = 0, length = 100): Promise<string> {
      const file = await disk.open(path, "read");
      const bytes = Buffer.alloc(length);
      const have = await file.read(bytes, at);
      await file.close();
      return bytes.toString("latin1", 0, have);
    }

    it.each(["write", "synced"] as const)("reads back data written at any offset (%s)", async (mode) => {
      const file = await disk.open("a", mode);
      await file.write(text("0123456789"), 0);
      file.writeNow(text("abc"), 8);
      await file.write(text("x"), 13);
      await file.sync();
      await file.close();
      expect(await readAt("a")).toBe("01234567abc\0\0x");
      expect(await readAt("a", 6, 4)).toBe("67ab");
      expect(await readAt("a", 14)).toBe("");
    });

    it("creates a file exclusively, and leaves an existing one alone", async () => {
      await (await disk.open("a", "create")).close();
      await written("a", "kept");
      await expect(disk.open("a", "create")).rejects.toMatchObject({ code: "EEXIST" });
      expect(await readAt("a")).toBe("kept");
    });

    it("shows another process what was written, synced or not", async () => {
      const file = await disk.open("a", "write");
      file.writeNow(text("now"), 0);
      disk = await setup.mount();
      expect(await readAt("a")).toBe("now");
    });

    it("replaces a file opened for writing, and fails with ENOENT for a missing file or folder", async () => {
      await written("a", "long ago");
      await written("a", "new");
      expect(await readAt("a")).toBe("new");
      await expect(disk.open("b", "read")).rejects.toMatchObject({ code: "ENOENT" });
      await expect(disk.open("folder/b", "write")).rejects.toMatchObject({ code: "ENOENT" });
    });

    it("modifies part of an existing file", async () => {
      await expect(disk.open("a", "change")).rejects.toMatchObject({ code: "ENOENT" });
      await written("a", "0123456789");
      const file = await disk.open("a", "change");
      const bytes = Buffer.alloc(3);
      expect(await file.read(bytes, 2)).toBe(3);
      await file.write(bytes, 5);
      await file.close();
      expect(await readAt("a")).toBe("0123423489");
    });

    it("lists the files of one folder with their sizes", async () => {
      await expect(disk.list("folder")).rejects.toMatchObject({ code: "ENOENT" });
      await disk.makeFolder("folder");
      await disk.makeFolder("folder");
      await written("top", "12");
      await written("folder/one", "1");
      await written("folder/none", "");
      await disk.syncFolder("folder");
      expect((await disk.list("folder")).sort((a, b) => b.sizeBytes - a.sizeBytes)).toEqual([
        { name: "one", sizeBytes: 1 },
        { name: "none", sizeBytes: 0 },
      ]);
      expect(await disk.list("")).toEqual([{ name: "top", sizeBytes: 2 }]);
    });

    it("renames over an existing file", async () => {
      await disk.makeFolder("folder");
      await written("folder/old", "old");
      await written("new", "new");
      await disk.rename("new", "folder/old");
      expect(await readAt("folder/old")).toBe("new");
      expect(await disk.list("")).toEqual([]);
      await expect(disk.rename("new", "other")).rejects.toMatchObject({ code: "ENOENT" });
    });

    it("removes files, ignores missing ones, and keeps open files readable", async () => {
      await written("a", "still");
      await written("b", "b");
      const file = await disk.open("a", "read");
      await disk.remove("a");
      await disk.remove("a");
      disk.removeNow("b");
      disk.removeNow("b");
      expect(await disk.list("")).toEqual([]);
      const bytes = Buffer.alloc(5);
      expect(await file.read(bytes, 0)).toBe(5);
      expect(bytes.toString()).toBe("still");
      await file.close();
    });

    it("reports free space", async () => {
      expect(await disk.freeBytes()).toBeGreaterThan(0);
    });

    it("can be claimed by one process at a time, and returns the same location to each", async () => {
      const other = await setup.mount();
      const place = await disk.claim();
      expect(place).not.toBeUndefined();
      expect(await other.claim()).toBeUndefined();
      await disk.unclaim();
      expect(await other.claim()).toBe(place);
      await other.unclaim();
    });
  });
}
