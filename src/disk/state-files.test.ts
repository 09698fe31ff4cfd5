import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { NodeDisk } from "./node-disk.ts";
import { StateFiles } from "./state-files.ts";

async function written(naming: "current" | "former"): Promise<StateFiles> {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-state-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const files = new StateFiles(new NodeDisk(dir));
  await files.write("identity", "identity");
  await files.write("map", "map");
  if (naming === "former") {
    await files.disk.rename("identity.state", "identity.json");
    await files.disk.rename("map.state", "table.json");
  }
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
  const writer = await written("former");
  const reader = reopened(writer);
  reader.disk.open = (path, mode) => writer.convert().then(() => writer.disk.open(path, mode));
  expect(await reader.read("identity")).toBe("identity");
});

test("a crash during the conversion leaves no identity.json, and the next start finishes it", async () => {
  const files = await written("former");
  files.disk.syncFolder = () => Promise.reject(new Error("crash"));
  await expect(files.convert()).rejects.toThrow("crash");
  expect(namesOf(files)).toEqual(["identity.state", "table.json"]);
  const next = reopened(files);
  expect([await next.read("identity"), await next.read("map")]).toEqual(["identity", "map"]);
  await next.convert();
  expect(namesOf(next)).toEqual(["identity.state", "map.state"]);
});

test("the state file of an earlier release replaces one that an interrupted first start has left", async () => {
  const files = await written("former");
  await reopened(files).write("identity", "interrupted");
  expect(await files.read("identity")).toBe("identity");
  await files.convert();
  expect(await reopened(files).read("identity")).toBe("identity");
});

test.each(["", "\r\n", "\n\n"])("a state file whose line ending has become %j is intact", async (ending) => {
  const files = await written("current");
  const path = join(files.disk.location, "map.state");
  writeFileSync(path, readFileSync(path, "utf8").trimEnd() + ending);
  expect(await files.read("map")).toBe("map");
});
