/** A process of the `applications` benchmark's catch-up case. It only uses `pg`, which a preload may have attached. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

/** @typedef {{ tableCount: number, rowCount: number, seed: number, seconds: number }} Load */

const pauseMs = 5;
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, idleTimeoutMillis: 0 });

/** @type {(load: Load, sqlFor: (table: string) => string) => Promise<number[]>} Returns latencies in milliseconds. */
async function queryRows({ tableCount, rowCount, seed, seconds }, sqlFor) {
  const nextKey = zipfKeys(1, tableCount * rowCount, seed);
  const latencies = [];
  const endMs = performance.now() + seconds * 1000;
  while (performance.now() < endMs) {
    const key = nextKey();
    const startMs = performance.now();
    await pool.query(sqlFor(`items_${key % tableCount}`), [Math.floor(key / tableCount)]);
    latencies.push(performance.now() - startMs);
    await sleep(pauseMs);
  }
  return latencies;
}

serve({
  read: (load) => queryRows(load, (table) => `SELECT * FROM ${table} WHERE id = $1`),
  write: (load) => queryRows(load, (table) => `UPDATE ${table} SET stock = stock + 1 WHERE id = $1`),
});
console.log("ready");
