/** Installs and seeds an application in `.artefacts`, where its packages and a dump are kept for the next run. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFileSync, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { installProject } from "../../tests/support/upstream.ts";
import { startPostgres } from "../support/postgres.mjs";
import { say } from "../support/progress.mjs";

/** The number of products or posts. Their IDs start at 1. */
export const itemCount = 1_000;

/** @type {(name: string) => Promise<{ program: string, dump: string }>} `name` is a folder beside this file. */
export async function install(name) {
  // npm's summary would go to stdout, which is reserved for results.
  const folder = installProject(`bench/applications/${name}`, `bench-${name}`, [
    "--ignore-scripts",
    "--silent",
  ]);
  const hash = createHash("sha256").update(String(itemCount));
  for (const file of ["package.json", "config.mjs", "seed.mjs"])
    hash.update(readFileSync(join(folder, file)));
  const dump = join(folder, `${hash.digest("hex").slice(0, 12)}.dump`);
  if (!existsSync(dump)) {
    say(`Seeding ${name} ...`);
    await seed(folder, dump);
  }
  return { program: join(folder, "server.mjs"), dump };
}

/** @type {(folder: string, dump: string) => Promise<void>} */
async function seed(folder, dump) {
  const postgres = await startPostgres(["synchronous_commit = off", "autovacuum_naptime = 5s"]);
  try {
    // Payload creates its tables only in development.
    const env = { ...process.env, NODE_ENV: "development", DATABASE_URL: postgres.url };
    await promisify(execFile)(process.execPath, ["seed.mjs", String(itemCount)], { cwd: folder, env });
    await postgres.run("pg_dump", "--format=custom", "--file=seed.dump", postgres.url);
    copyFileSync(join(postgres.folder, "seed.dump"), dump);
  } finally {
    await postgres.stop();
  }
}

/** @type {(postgres: import("../../tests/support/servers/postgres.ts").PostgresServer, dump: string) => Promise<void>} */
export async function restore(postgres, dump) {
  // The server's user may have no access to the checkout.
  copyFileSync(dump, join(postgres.folder, "seed.dump"));
  await postgres.run("pg_restore", "--single-transaction", `--dbname=${postgres.url}`, "seed.dump");
  await postgres.sql("VACUUM ANALYZE");
}
