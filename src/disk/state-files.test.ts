import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { NodeDisk } from "./node-disk.ts";
import { type Naming, StateFiles } from "./state-files.ts";

async function written(naming: Naming): Promise<StateFiles> {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-state-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const files = new StateFiles(new NodeDisk(dir));
  await files.write("identity", "identity");
  await files.write("map", "map");
  await files.rename(naming);
  return files;
}

const reopened = ({ disk }: StateFiles): StateFiles => new StateFiles(new NodeDisk(disk.location));
const namesOf = ({ disk }: StateFiles): string[] => readdirSync(disk.location).sort();

test.each([1, 1_000])(
  "a file that is replaced by one of %i characters during a read is not reported as damaged",
  async (length) => {
    const writer = await written("current");
    const reader = reopened(writer);
    reader.disk.open = (path, mode) =>
      writer.write("map", "y".repeat(length)).then(() => writer.disk.open(path, mode));
    expect(await reader.read("map")).toBe("y".repeat(length));
  },
);

test("a state file that is renamed during a read is found", async () => {
  const writer = await written("legacy");
  const reader = reopened(writer);
  reader.disk.open = (path, mode) => writer.rename("current").then(() => writer.disk.open(path, mode));
  expect(await reader.read("identity")).toBe("identity");
});

test("a write during a rename doesn't bring the state file's old name back", async () => {
  const files = await written("legacy");
  await Promise.all([files.write("identity", 1), files.rename("current"), files.write("identity", 2)]);
  expect(namesOf(files)).toEqual(["identity.state", "map.state"]);
  expect(await reopened(files).read("identity")).toBe(2);
});

test.each([
  ["legacy", "current", ["identity.state", "map.state"]],
  ["current", "legacy", ["identity.json", "table.json"]],
] as const)(
  "a crash between %s and %s names leaves no identity.json, and the next start finishes",
  async (from, to, names) => {
    const files = await written(from);
    files.disk.syncFolder = () => Promise.reject(new Error("crash"));
    await expect(files.rename(to)).rejects.toThrow("crash");
    expect(namesOf(files)).toEqual(["identity.state", "table.json"]);
    const next = reopened(files);
    expect([await next.read("identity"), await next.read("map")]).toEqual(["identity", "map"]);
    await next.rename(to);
    expect(namesOf(next)).toEqual(names);
  },
);

test("the state file of an earlier release replaces one that an interrupted first start has left", async () => {
  const files = await written("legacy");
  await reopened(files).write("identity", "interrupted");
  expect(await files.read("identity")).toBe("identity");
  await files.rename("current");
  expect(await reopened(files).read("identity")).toBe("identity");
});

test.each(["", "\r\n", "\n\n"])("a state file whose line ending has become %j is intact", async (ending) => {
  const files = await written("current");
  const path = join(files.disk.location, "map.state");
  writeFileSync(path, readFileSync(path, "utf8").trimEnd() + ending);
  expect(await files.read("map")).toBe("map");
});
