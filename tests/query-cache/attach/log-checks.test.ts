/** A write to a table without triggers keeps its process's hits, unless a commit precedes it that they lack. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { text as textOf } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import type { Client } from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { LogChecks } from "../../../src/query-cache/attach/log-checks.ts";
import { Follower } from "../../../src/query-cache/follower.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer, startPgBouncer } from "../../support/servers/postgres.ts";
import { log, openShop, type Shop, seven, useServer } from "../shop.ts";
import { attach, bySeven, copyOfPg } from "./application.ts";

const { empty } = useServer();
const update = "UPDATE products SET price = 11 WHERE id = 7";
const renew = { text: "UPDATE sessions SET n = n + 1 WHERE id = $1", values: [1] };
const ready = Buffer.from("Z\0\0\0\x05I");

async function withSessions(shop?: Shop, pg = copyOfPg()) {
  shop ??= await empty();
  await shop.sql("CREATE TABLE sessions (id int PRIMARY KEY, n int); INSERT INTO sessions VALUES (1, 0)");
  const app = await attach(shop, { tables: "auto", except: ["sessions"] }, pg);
  const spy = vi.spyOn(Follower.prototype, "catchUpOnRows");
  onTestFinished(() => spy.mockRestore());
  /** Whether a read after the write hits without a reading of the log. */
  const keepsHits = async (write: () => Promise<unknown> = () => app.rows(renew)) => {
    await app.cached(bySeven);
    spy.mockClear();
    await write();
    return (await app.isHit(bySeven)) && spy.mock.calls.length === 0;
  };
  const untilChecked = (on?: Client) =>
    expect.poll(() => keepsHits(() => app.rows(renew, on)), { interval: 5, timeout: 30_000 }).toBe(true);
  await untilChecked();
  return { shop, app, keepsHits, untilChecked, readings: spy.mock.calls };
}

test("with sessions in except, reads of another table hit between their writes, also if those have their own pool", async () => {
  const { shop, app, readings } = await withSessions();
  const pool = new app.pg.Pool({ connectionString: shop.urlFor(), max: 4 });
  onTestFinished(() => pool.end());
  const request = () => app.rows(renew, pool).then(() => app.rows(bySeven));
  for (let i = 0; i < 5; i++) await Promise.all([request(), app.rows(renew, pool), app.rows(renew, pool)]);
  const hits = app.hits();
  readings.length = 0;
  for (let i = 0; i < 200; i++) await request();
  // A check that is late on a busy machine suspends the hits.
  expect(app.hits() - hits).toBeGreaterThan(180);
  expect(readings.length).toBeLessThan(20);
  expect(shop.warnings).toEqual([]);
});

test("a write that is checked has its own result, whether it is simple, extended or named", async () => {
  const { app, keepsHits } = await withSessions();
  const text = "UPDATE sessions SET n = $1 RETURNING n";
  for (const query of [
    { text: text.replace("$1", "5") },
    { text, values: [5] },
    { name: "renew", text, values: [5] },
  ]) {
    const write = async () =>
      expect(await app.client.query(query)).toMatchObject({
        command: "UPDATE",
        rowCount: 1,
        rows: [{ n: 5 }],
      });
    await expect.poll(() => keepsHits(write)).toBe(true);
  }
});

test("upserts, and writes with DEFAULT or a list of columns, keep hits too", async () => {
  const { app, keepsHits } = await withSessions();
  for (const sql of [
    "INSERT INTO sessions SELECT 1, 2 ON CONFLICT (id) DO UPDATE SET n = excluded.n RETURNING id",
    "INSERT INTO sessions VALUES (1, DEFAULT) ON CONFLICT DO NOTHING",
    "UPDATE sessions SET (id, n) = (1, 3)",
  ])
    await expect.poll(() => keepsHits(() => app.rows(sql)), { message: sql }).toBe(true);
});

test.for([
  ["an update", update],
  [
    "an update whose row has been pruned",
    `${update}; COMMIT; ${"SELECT ringcache.ringcache_prune('0 s', 1000); COMMIT;".repeat(3)}`,
  ],
  ["an update, after which the log was emptied", `${update}; TRUNCATE ${log}`],
  ["an update, after which the log was dropped", `${update}; DROP TABLE ${log}`],
])("attach and getOrSet see %s once a later write has resolved", async ([, change]) => {
  for (const api of ["attach", "getOrSet"]) {
    const { shop, app, untilChecked } = await withSessions();
    const computed = () =>
      app.queries.getOrSet("seven", () => shop.sql(bySeven), { ttl: "1h", reads: seven });
    await computed();
    await untilChecked();
    await computed();
    await shop.sql(change!);
    await app.rows(renew);
    expect(await (api === "attach" ? app.rows(bySeven) : computed()), api).toEqual([{ price: 11 }]);
  }
});

test("getOrSet sees a commit that only the results of attach have caught up with", async () => {
  const { shop, app, untilChecked } = await withSessions();
  const computed = () => app.queries.getOrSet("seven", () => shop.sql(bySeven), { ttl: "1h", reads: seven });
  await computed();
  await untilChecked();
  await computed();
  await shop.sql(update);
  // Any factory makes only attach read the log.
  await app.queries.getOrSet("other", () => 1, { ttl: "1h", reads: { products: { id: 8 } } });
  expect(await app.cached(bySeven)).toEqual([{ price: 11 }]);
  await app.rows(renew);
  expect(await computed()).toEqual([{ price: 11 }]);
});

test("a transaction that was open at the last reading keeps no hit from working, and shows once it has committed", async () => {
  const { shop, app, untilChecked } = await withSessions();
  const other = await shop.connect();
  await other.query(`BEGIN; ${update}`);
  await app.rows(renew);
  await app.queries.sync();
  await untilChecked();
  await other.query("COMMIT");
  await app.rows(renew);
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
});

test("a writer that was open while the log was replaced shows once it has committed, although it has left no row", async () => {
  const { shop, app } = await withSessions();
  const other = await shop.connect();
  await other.query(`BEGIN; ${update}; DELETE FROM ${log} WHERE xid = pg_current_xact_id()`);
  await shop.sql(`DELETE FROM ${log} WHERE xid = '0'`);
  await app.queries.sync();
  for (let i = 0; i < 5; i++) await app.rows(renew).then(() => app.cached(bySeven));
  await other.query("COMMIT");
  await app.rows(renew);
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
});

test("no read after a write lacks an earlier commit, while others commit and write all the time", async () => {
  const { shop, app } = await withSessions();
  const pool = new app.pg.Pool({ connectionString: shop.urlFor(), max: 4 });
  onTestFinished(() => pool.end());
  let committed = 10;
  const request = async (i: number) => {
    if (i % 20 === 0)
      committed = (await shop.sql("UPDATE products SET price = price + 1 WHERE id = 7 RETURNING price"))[0]
        .price;
    const least = committed;
    await app.rows(renew, pool);
    expect((await app.rows(bySeven, pool))[0].price).toBeGreaterThanOrEqual(least);
  };
  const hits = app.hits();
  await Promise.all(
    [0, 1, 2, 3].map(async (lane) => {
      for (let i = lane; i < 2_000; i += 4) await request(i);
    }),
  );
  expect(app.hits() - hits).toBeGreaterThan(200);
});

test("COPY TO can follow a write that has failed, although the reply to that write's check is late", async () => {
  const { app, untilChecked } = await withSessions();
  const { to: copyTo } = await import("pg-copy-streams" as string);
  for (let i = 0; i < 20; i++) {
    await expect(app.rows("INSERT INTO sessions VALUES (1)")).rejects.toThrow("duplicate");
    const stream = app.client.query(copyTo("COPY (SELECT id FROM sessions) TO STDOUT"));
    expect(await textOf(stream as never)).toBe("1\n");
    await untilChecked();
  }
});

test("errors, locks, streams, transactions and serializable sessions suspend hits, and leave the connection usable", async () => {
  const { app, keepsHits, untilChecked } = await withSessions();
  const { from: copyFrom } = await import("pg-copy-streams" as string);
  const run = async (...all: string[]) => {
    for (const sql of all) await app.rows(sql);
  };
  const write = "UPDATE sessions SET n = 1";
  const cases: Record<string, () => Promise<unknown>> = {
    error: () => expect(run("INSERT INTO sessions VALUES (1)")).rejects.toThrow("duplicate"),
    lock: () => run(`WITH locked AS (SELECT FROM categories FOR SHARE) ${write}`),
    transaction: () => run("BEGIN", write, "COMMIT"),
    "transaction in one query": () => run(`BEGIN; ${write}; COMMIT`),
    "row events": () => once(app.client.query(new app.pg.Query(`${write} RETURNING n`)), "end"),
    copy: () => pipeline(["2\t2\n"], app.client.query(copyFrom("COPY sessions FROM STDIN")) as never),
    "copy without a stream": () => expect(run("COPY sessions FROM STDIN")).rejects.toThrow("COPY"),
    serializable: () =>
      run("SET default_transaction_isolation = serializable", write, "RESET default_transaction_isolation"),
  };
  for (const [name, work] of Object.entries(cases)) {
    expect(await keepsHits(work), name).toBe(false);
    await untilChecked();
  }
  const invalid = { toPostgres: () => assertNever() };
  const assertNever = () => expect.fail("can't be serialized");
  await expect(app.rows({ ...renew, values: [invalid] })).rejects.toThrow("can't be serialized");
  expect(await app.rows("SELECT n FROM sessions WHERE id = 2")).toEqual([{ n: 1 }]);
});

test("DISCARD ALL, and a role that may not read the log, cause no error in the server's log", async () => {
  const { shop, app, keepsHits, untilChecked } = await withSessions();
  const start = shop.server.output.length;
  for (const sql of ["DISCARD ALL", "DEALLOCATE ALL"]) await app.rows(sql).then(() => untilChecked());
  await shop.sql("GRANT ALL ON sessions TO other");
  const other = await app.connect({ connectionString: shop.urlFor("other") });
  for (let i = 0; i < 5; i++) expect(await keepsHits(() => app.rows(renew, other))).toBe(false);
  expect(shop.server.output.slice(start)).not.toMatch(/ERROR|WARNING/);
});

test("while the log is locked, a write neither waits for that nor fails, and the next read is current", async () => {
  const { shop, app } = await withSessions();
  await shop.sql(update);
  await shop.sql(`BEGIN; LOCK ${log}`);
  for (let i = 0; i < 3; i++) await app.rows(renew);
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
  await shop.sql("COMMIT");
});

test.for(["arrives", "is lost with its connection"])(
  "a write resolves without its check's reply, and suspends hits, if that %s later",
  async (outcome) => {
    const { shop, app, untilChecked } = await withSessions();
    let isHolding = false;
    let release = () => {};
    const proxy = createServer((client) => {
      const server = connect(shop.server.port, "127.0.0.1").on("error", () => {});
      client.on("error", () => {}).pipe(server);
      server.on("data", (data: Buffer) => {
        const end = isHolding && data.includes(ready) ? data.indexOf(ready) + ready.length : undefined;
        client.write(data.subarray(0, end));
        if (end === undefined) return;
        isHolding = false;
        server.pause();
        release = () =>
          outcome === "arrives" ? client.write(data.subarray(end), () => server.resume()) : client.destroy();
      });
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void proxy.close());
    const { port } = proxy.address() as AddressInfo;
    const slow = await app.connect({
      connectionString: shop.urlFor().replace(`:${shop.server.port}`, `:${port}`),
    });
    await untilChecked(slow);
    await shop.sql(update);
    isHolding = true;
    await app.rows(renew, slow);
    expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
    const next = app.rows("UPDATE sessions SET n = 42 RETURNING n", slow);
    release();
    if (outcome === "arrives") expect(await next).toEqual([{ n: 42 }]);
    else await expect(next).rejects.toThrow();
  },
);

test("behind a pooler, and beside a second query cache, a write suspends hits", async (context) => {
  needsPrograms(context, "pgbouncer");
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  const { shop, app, keepsHits } = await withSessions(await openShop(server));
  const bouncer = await startPgBouncer(server, "transaction");
  onTestFinished(() => bouncer.stop());
  const pooled = await app.connect({ connectionString: bouncer.url });
  for (let i = 0; i < 5; i++) expect(await keepsHits(() => app.rows(renew, pooled))).toBe(false);
  expect((await pooled.query("TABLE pg_prepared_statements")).rows).toEqual([]);

  const second = await attach(shop, { tables: "auto" }, app.pg);
  for (let price = 11; price < 20; price++) {
    await shop.sql(`UPDATE products SET price = ${price}`);
    for (const { rows } of [app, second]) {
      expect(await rows("UPDATE sessions SET n = 3 RETURNING n")).toEqual([{ n: 3 }]);
      expect([await rows(bySeven), await rows(bySeven)]).toEqual([[{ price }], [{ price }]]);
    }
  }
});

test("a checked write shows at once if its table has just been given triggers", async () => {
  const { shop, app } = await withSessions();
  const [reader, sessions] = [await attach(shop, { tables: ["sessions"] }), "SELECT n FROM sessions"];
  for (let i = 0; i < 3; i++) {
    const [{ n }] = await reader.cached(sessions);
    await app.rows(renew);
    expect(await reader.rows(sessions)).toEqual([{ n: n + 1 }]);
  }
});

test("a MERGE keeps hits if its target has no triggers, and otherwise shows at once in another process", async () => {
  const { shop, app, keepsHits } = await withSessions();
  const merge = (table: string, source: string, change: string) =>
    app.rows(
      `MERGE INTO ${table} USING (SELECT FROM ${source} LIMIT 1) s ON true WHEN MATCHED THEN UPDATE SET ${change}`,
    );
  await expect.poll(() => keepsHits(() => merge("sessions", "products", "n = 1"))).toBe(true);
  const reader = await attach(shop, { tables: "auto" });
  await reader.cached(bySeven);
  await merge("products", "sessions", "price = 11");
  expect(await reader.rows(bySeven)).toEqual([{ price: 11 }]);
});

test("a process without hits stops sending checks", async () => {
  const { app } = await withSessions();
  const conclude = vi.spyOn(LogChecks.prototype, "conclude");
  onTestFinished(() => conclude.mockRestore());
  for (let i = 0; i < 200; i++) await app.rows(renew);
  expect(conclude.mock.calls.length).toBeLessThanOrEqual(32);
});
