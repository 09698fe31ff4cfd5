import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { NodeDisk } from "./node-disk.ts";

test.each([
  ["darwin", "synced", 1],
  ["darwin", "write", 0],
  ["linux", "synced", 0],
] as const)(
  "on %s, a write in mode %s is followed by %i explicit syncs",
  async (clusterName, mode, syncs) => {
    const folder = await mkdtemp(join(tmpdir(), "ringcache-disk-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    const actual = process.platform;
    Object.defineProperty(process, "platform", { value: clusterName });
    const opening = new NodeDisk(folder).open("journal", mode);
    Object.defineProperty(process, "platform", { value: actual });
    const file = await opening;
    const sync = vi.spyOn(file, "sync");
    await file.write(Buffer.from("entry"), 0);
    expect(sync).toHaveResolvedTimes(syncs);
    await file.close();
  },
);
