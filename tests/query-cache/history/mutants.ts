/** Mutants of the built `ringcache/postgres`, which the history check must catch. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { onTestFinished } from "vitest";

type Patches = readonly (readonly [RegExp, string])[];

const log = "ringcache.ringcache_changes";
/** The id is appended to the snapshot's running transactions. Being above every transaction ID, it affects nothing else. */
const idMin = 1e12;

export const addSerialColumn: string = `ALTER TABLE ${log} ADD id bigint GENERATED ALWAYS AS IDENTITY (START ${idMin + 1})`;

/** The position in the change log is the highest serial id that has been seen. */
export const serialCursor: Patches = [
  [
    /pg_current_snapshot\(\) AS snapshot/g,
    `concat(pg_current_snapshot(), ',', (SELECT coalesce(max(id), ${idMin}) FROM ${log})) AS snapshot`,
  ],
  [/xid = ANY \(ARRAY\(SELECT id FROM unnest[^`]*/, `xid = '0' OR head IS NULL AND id > \${running.at(-1)}`],
];

/** A process whose budget has run out gets no hits, which would hide the fault. */
const noBudget = [/(?<=\ballows\(statementMs\) \{)/, "return true;"] as const;

/** A reading of the log counts for the signals that are read after it. The pause stands for a slow reply. */
export const signalsAfterLog: Patches = [
  noBudget,
  [
    /(?<=this\.#reportDuration\("rows", reading\);\s*await reading;)/,
    `await sleep(this.#runtime, 150);
    const before = { ...this.#suspendedAtMs };
    await this.#watcher.observe();
    Object.assign(this.#suspendedAtMs, before);`,
  ],
];

/** A write resolves without waiting for its signal, which is slow. */
export const unawaitedSignal: Patches = [
  noBudget,
  [
    /await signals\.send\(effect < .*;/,
    'setTimeout(() => signals.send(effect < Effect.catalog ? "rows" : "catalog"), 300);',
  ],
];

/** Returns the URL of the module, which exists until the test ends. */
export function buildMutant(patches: Patches): string {
  const folder = mkdtempSync(join(tmpdir(), "query-mutant-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  cpSync(new URL("../../../dist/", import.meta.url), folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
  const chunks = readdirSync(join(folder, "chunks")).filter((name) => name.endsWith(".js"));
  const files = ["adapters/postgres.js", ...chunks.map((name) => `chunks/${name}`)].map((name) =>
    join(folder, name),
  );
  for (const [pattern, replacement] of patches) {
    const file = files.find((each) => readFileSync(each, "utf8").search(pattern) !== -1);
    if (file === undefined) throw new Error(`the adapter no longer contains ${pattern}: update the mutant`);
    writeFileSync(
      file,
      readFileSync(file, "utf8").replace(pattern, () => replacement),
    );
  }
  return pathToFileURL(files[0]!).href;
}
