import * as fs from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ask } from "../../../tests/support/command.ts";
import { beginReplacement, replaceFile } from "./replace-file.ts";

let folder: string;
let file: string;
let link: string;
beforeEach(async () => {
  folder = await fs.mkdtemp(join(tmpdir(), "ringcache-replace-"));
  [file, link] = [join(folder, "file"), join(folder, "link")];
  await fs.symlink("file", link);
});
afterEach(() => fs.rm(folder, { recursive: true }));

test("user remove through a symlink edits the real file and preserves its owner and mode", async () => {
  await fs.writeFile(file, "ops admin hash\nreader read hash\n");
  await fs.chmod(file, 0o660);
  if (process.getuid?.() === 0) await fs.chown(file, 1234, 5678);
  const { uid, gid, mode } = await fs.stat(file);
  expect((await ask(["user", "remove", "reader", "--users", link])).code).toBe(0);
  expect(await fs.readFile(file, "utf8")).toBe("ops admin hash\n");
  expect(await fs.stat(file)).toMatchObject({ uid, gid, mode });
  expect(await fs.readlink(link)).toBe("file");
});

test("the target of a dangling symlink is created as a private file", async () => {
  await replaceFile(link, "new");
  expect((await fs.stat(file)).mode & 0o777).toBe(0o600);
});

test("concurrent replacements don't mix, and an aborted one leaves nothing", async () => {
  const [first, second] = [await beginReplacement(file), await beginReplacement(file)];
  await first.write("one ");
  await second.write("something else");
  await first.write("two");
  await second.abort();
  await first.commit();
  expect(await fs.readFile(file, "utf8")).toBe("one two");
  expect(await fs.readdir(folder)).toEqual(["file", "link"]);
});

test("a folder and a symlink loop are rejected", async () => {
  await expect(replaceFile(folder, "")).rejects.toThrow("not a regular file");
  await fs.symlink("link", file);
  await expect(replaceFile(link, "")).rejects.toThrow("ELOOP");
});
