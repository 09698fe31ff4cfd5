/** Runs in each application process: reads the cached queries, and records each read in a file, which survives a kill. */
import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { cachedQueries, nowMs, tables } from "./queries.mjs";

/**
 * @typedef {import("./queries.mjs").Query} Query
 * @typedef {{ url: string, file: string, isBusy: boolean, draws: number[] }} Settings `draws`: seeded numbers in [0, 1).
 */

export class Reader {
  #settings;
  #pool;
  #file;
  #drawn = 0;
  #isReading = false;
  #isAttached = false;
  /** @type {Promise<void>[]} */
  #loops = [];

  /**
   * @param {(options: object) => import("ringcache/postgres").QueryCache} openQueries
   * @param {Settings} settings
   */
  constructor(openQueries, settings) {
    this.#settings = settings;
    this.#file = openSync(settings.file, "a");
    // PgBouncer makes queries wait while the server is down.
    this.#pool = new pg.Pool({
      connectionString: settings.url,
      max: 4,
      query_timeout: 2_000,
      connectionTimeoutMillis: 2_000,
    }).on("error", () => {});
    this.#pool.on("connect", (client) => client.on("error", () => {}));
    this.queries = openQueries({ url: settings.url, tables });
  }

  async attach() {
    await this.queries.attach(pg);
    this.#isAttached = true;
  }

  /** @param {string[]} script */
  async write(script) {
    const client = new pg.Client(this.#settings.url);
    await client.connect();
    for (const sql of script) await client.query(sql);
    void client.end();
  }

  /** Reads random queries in the background. */
  resume() {
    this.#isReading = true;
    this.#loops = [this.#readRandomly(), this.#readRandomly()];
  }

  async pause() {
    this.#isReading = false;
    await Promise.all(this.#loops);
  }

  /** Reads every query once. */
  async readAll() {
    await Promise.all(cachedQueries.map((query) => this.#read(query)));
  }

  /** Reads every query until it is a hit. */
  async cacheAll() {
    await Promise.all(
      cachedQueries.map(async (query) => {
        while (!(await this.#read(query))) await sleep(10);
      }),
    );
  }

  /** Retries during an outage, and returns the times of the call that succeeded. */
  async sync() {
    for (;;) {
      const startMs = nowMs();
      try {
        await this.queries.sync();
        return { startMs, endMs: nowMs() };
      } catch (error) {
        if (error.code !== "DATABASE_UNAVAILABLE") throw error;
        await sleep(50);
      }
    }
  }

  async #readRandomly() {
    while (this.#isReading) {
      const read = this.#read(cachedQueries[Math.floor(this.#draw() * cachedQueries.length)]);
      // Blocks the event loop with a read in flight, without taking the CPU from other tests.
      if (this.#settings.isBusy && this.#draw() < 0.1)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, this.#draw() * 60);
      await read;
      await sleep(this.#draw() * 40);
    }
  }

  /**
   * Returns whether it was a hit. Only the query itself may fail.
   *
   * @param {Query} query
   */
  async #read(query) {
    const startMs = nowMs();
    const read = await (this.#isAttached ? this.#query(query) : this.#getOrSet(query, startMs));
    if (read)
      writeSync(this.#file, `${JSON.stringify({ key: query.key, ...read, startMs, endMs: nowMs() })}\n`);
    return read?.isHit;
  }

  /** @param {Query} query */
  async #query({ sql }) {
    const client = await this.#pool.connect().catch(() => undefined);
    if (client === undefined) return undefined;
    const { stream } = client.connection;
    const { bytesWritten } = stream;
    const result = await client.query(sql).catch(() => undefined);
    const isHit = stream.bytesWritten === bytesWritten;
    client.release(result === undefined);
    return result && { rows: result.rows[0].rows, isHit };
  }

  /**
   * @param {Query} query
   * @param {number} startMs
   */
  async #getOrSet({ key, sql, reads }, startMs) {
    try {
      const { rows, loadedMs } = await this.queries.getOrSet(key, () => this.#load(sql), {
        ttl: "1h",
        reads,
      });
      return { rows, isHit: loadedMs < startMs };
    } catch (error) {
      if (error.code === "FACTORY_FAILED") return undefined;
      throw error;
    }
  }

  /** @param {string} sql */
  async #load(sql) {
    const result = await this.#pool.query(sql);
    // Lets a commit and its invalidation overtake the result.
    if (this.#draw() < 0.2) await sleep(this.#draw() * 60);
    return { rows: result.rows[0].rows, loadedMs: nowMs() };
  }

  #draw() {
    const { draws } = this.#settings;
    return draws[this.#drawn++ % draws.length];
  }
}
