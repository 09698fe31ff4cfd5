import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readPassword, readService } from "./libpq-files.ts";

test.each([
  ["utf8", "\r"],
  ["utf8", "\r\n"],
  ["utf16le", "\r\n"],
] as const)("files in %s with a byte order mark and the line ending %j are read", (encoding, ending) => {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-libpq-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "file");
  const save = (...lines: string[]) =>
    writeFileSync(path, `\ufeff${lines.join(ending)}`, { encoding, mode: 0o600 });
  save("[main]", "host=db", "sslmode=require");
  expect(readService("main", { PGSERVICEFILE: path })).toEqual(["host=db", "sslmode=require"]);
  save("db:5432:app:app:secret ", "*:*:*:*:other");
  expect(readPassword(path, ["db", "5432", "app", "app"])).toBe("secret ");
});
