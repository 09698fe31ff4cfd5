/** A mutant of the built `ringcache/postgres`, whose position in the change log is the highest serial id that it has seen. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { onTestFinished } from "vitest";

const dist = new URL("../../../dist/", import.meta.url);
const log = "ringcache.ringcache_changes";
/** The id is appended to the snapshot's running transactions. Being above every transaction ID, it affects nothing else. */
const idMin = 1e12;

export const addSerialColumn: string = `ALTER TABLE ${log} ADD id bigint GENERATED ALWAYS AS IDENTITY (START ${idMin + 1})`;

const patches: readonly [RegExp, string][] = [
  [
    /pg_current_snapshot\(\) AS snapshot/g,
    `concat(pg_current_snapshot(), ',', (SELECT coalesce(max(id), ${idMin}) FROM ${log})) AS snapshot`,
  ],
  [/xid >= '\$\{xmax\}' OR .*(?=`;)/, `head IS NULL AND id > \${running.at(-1)}`],
  [/"\.\.\/chunks\//g, `"${dist}chunks/`],
];

/** Returns the URL of the module, which exists until the test ends. */
export function buildSerialCursorMutant(): string {
  let source = readFileSync(new URL("adapters/postgres.js", dist), "utf8");
  for (const [pattern, replacement] of patches) {
    if (source.search(pattern) === -1)
      throw new Error(`the adapter no longer contains ${pattern}: update the mutant`);
    source = source.replace(pattern, () => replacement);
  }
  const folder = mkdtempSync(join(tmpdir(), "serial-cursor-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "postgres.mjs");
  writeFileSync(file, source);
  return pathToFileURL(file).href;
}
