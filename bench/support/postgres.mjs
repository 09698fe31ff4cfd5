/**
 * Starts a private PostgreSQL server with fsync enabled. Reuses the tests' launcher, which also works as
 * root.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer } from "../../tests/support/servers/postgres.ts";
import { sum } from "./compare.mjs";
import { cpuMicrosOf, threadMicrosOf } from "./cpu.mjs";

/** @type {(settings?: string[]) => Promise<PostgresServer>} `settings` are lines of postgresql.conf. */
export function startPostgres(settings = []) {
  return PostgresServer.start({ settings: ["fsync = on", ...settings] });
}

/** @type {(postgres: PostgresServer) => number} CPU time of all its processes. NaN if there is no `/proc`. */
export function postgresCpuMicros({ folder }) {
  const pid = Number.parseInt(readFileSync(join(folder, "data", "postmaster.pid"), "latin1"), 10);
  const micros = cpuMicrosOf(pid);
  if (Number.isNaN(micros)) return micros;
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").match(/\d+/g);
  return micros + sum(children.map((child) => threadMicrosOf(child, child)));
}
