/** A process of the `applications` benchmark's catch-up cases. It only uses `pg`, which a preload may have attached. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

/** @typedef {{ tableCount: number, rowCount: number, seed: number, seconds: number }} Load */

const pauseMs = 5;
const readsPerSecond = 200;
const commitsPerSecond = 10;
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, idleTimeoutMillis: 0 });
const select = (table) => `SELECT * FROM ${table} WHERE id = $1`;
const update = (table) => `UPDATE ${table} SET stock = stock + 1 WHERE id = $1`;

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

/**
 * Queries the tables in turn, at fixed intervals. Queries don't overlap, because the backlog of a cold process would
 * delay its catch-ups and so keep it from getting hits.
 *
 * @type {(load: Pick<Load, "tableCount" | "seconds">, perSecond: number, sqlFor: (table: string) => string, id: number) => Promise<void>}
 */
async function queryPaced({ tableCount, seconds }, perSecond, sqlFor, id) {
  const startMs = performance.now();
  for (let i = 0; i < seconds * perSecond && performance.now() < startMs + seconds * 1000; i++) {
    const earlyMs = startMs + (1000 * (i + 0.5)) / perSecond - performance.now();
    if (earlyMs > 0) await sleep(earlyMs);
    await pool.query(sqlFor(`items_${i % tableCount}`), [id]);
  }
}

serve({
  read: (load) => queryRows(load, select),
  write: (load) => queryRows(load, update),
  readFirstRows: (load) => queryPaced(load, readsPerSecond, select, 0),
  writeOtherRows: (load) => queryPaced(load, commitsPerSecond, update, 1),
});
console.log("ready");
