import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readJson, writeJson } from "./json-file.ts";
import { NodeDisk } from "./node-disk.ts";

test.each([1, 1_000])(
  "a file that is replaced by one of %i characters during a read is not reported as damaged",
  async (length) => {
    const dir = mkdtempSync(join(tmpdir(), "ringcache-json-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    const [reader, writer] = [new NodeDisk(dir), new NodeDisk(dir)];
    await writeJson(writer, "a.json", "x".repeat(100));
    reader.open = (path, mode) =>
      writeJson(writer, path, "y".repeat(length)).then(() => writer.open(path, mode));
    expect(await readJson(reader, "a.json")).toBe("y".repeat(length));
  },
);
