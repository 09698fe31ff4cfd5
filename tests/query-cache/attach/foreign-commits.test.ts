/** A process that the database has told of another's commit gets no hit from before it. */
import { once } from "node:events";
import { expect, test } from "vitest";
import { seven, useServer } from "../shop.ts";
import { attach, bySeven, copyOfPg } from "./application.ts";

const { empty } = useServer();
const update = "UPDATE products SET price = 11 WHERE id = 7";

test("the loser of two concurrent inserts finds the winner's row", async () => {
  const shop = await empty();
  const apps = [await attach(shop), await attach(shop)];
  for (let id = 100; id < 140; id++) {
    const find = { text: "SELECT id FROM products WHERE id = $1", values: [id] };
    for (const app of apps) expect(await app.cached(find)).toEqual([]);
    const found = await Promise.all(
      apps.map(async (app) => {
        await app.rows(`INSERT INTO products VALUES (${id})`).catch(({ code }) => expect(code).toBe("23505"));
        return await app.rows(find);
      }),
    );
    expect(found).toEqual([[{ id }], [{ id }]]);
  }
});

test.for([
  ["an update", update, true],
  ["an update, on a client that listened before attach", update, false],
  ["DDL", "ALTER TABLE products ALTER price TYPE int USING 11", true],
] as const)("a worker that NOTIFY wakes sees %s", async ([, change, isAttachedFirst]) => {
  const shop = await empty();
  const pg = copyOfPg();
  const early = isAttachedFirst ? await attach(shop, {}, pg) : undefined;
  const listener = new pg.Client(shop.urlFor());
  await listener.connect();
  await listener.query("LISTEN jobs");
  const app = early ?? (await attach(shop, {}, pg));
  for (let price = 11; price < 31; price++) {
    await app.cached(bySeven);
    const read = new Promise((resolve) => listener.once("notification", () => resolve(app.rows(bySeven))));
    await shop.sql(`${change.replace("11", String(price))}; NOTIFY jobs`);
    expect(await read).toEqual([{ price }]);
  }
  await listener.end();
});

test.for([
  ["a failed insert", "INSERT INTO products VALUES (7)"],
  ["a failed insert in a transaction", "BEGIN; INSERT INTO products VALUES (7)"],
  ["a write that finds no row", "BEGIN; UPDATE products SET price = 0 WHERE price = 10"],
  ["a write that is rolled back", "BEGIN; INSERT INTO products VALUES (7) ON CONFLICT DO NOTHING; ROLLBACK"],
  ["a failed read", "SELECT 1 / (price - 11) FROM products"],
  ["a locking read", "SELECT FROM categories FOR UPDATE SKIP LOCKED"],
  ["a locking read in a transaction", "BEGIN; SELECT FROM categories FOR KEY SHARE"],
  ["a view that locks rows", "TABLE locking"],
  ["a table lock", "BEGIN; LOCK categories"],
  ["an advisory lock", "SELECT pg_advisory_lock(1)"],
  ["an advisory lock of a transaction", "SELECT pg_try_advisory_xact_lock_shared(1)"],
])("all connections and getOrSet see an earlier commit after %s, and hits resume", async ([, sql]) => {
  const shop = await empty();
  await shop.sql("CREATE VIEW locking AS SELECT FROM (SELECT FROM categories FOR SHARE) rows");
  const app = await attach(shop);
  const computed = () => app.queries.getOrSet("seven", () => shop.sql(bySeven), { ttl: "1h", reads: seven });
  for (const read of [() => app.rows(bySeven), computed]) {
    await app.rows("UPDATE products SET price = 10");
    await computed();
    await app.cached(bySeven);
    await shop.sql(update);
    const told = await app.connect();
    await told.query(sql!).catch(({ code }) => expect(["23505", "22012"]).toContain(code));
    expect(await read()).toEqual([{ price: 11 }]);
    expect(await app.cached(bySeven)).toEqual([{ price: 11 }]);
    await told.end();
  }
});

test("the first row of a locking cursor, and an error that reveals DDL, count as well", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const { default: Cursor } = await import("pg-cursor" as string);
  await app.cached(bySeven);
  await shop.sql(update);
  const cursor = (await app.connect()).query(new Cursor("TABLE categories FOR UPDATE"));
  await Promise.all([cursor.read(1), once(cursor, "row")]);
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
  await cursor.close();
  await app.cached(bySeven);
  await shop.sql("ALTER TABLE products RENAME price TO cost");
  await expect(app.rows("SELECT max(price) FROM products")).rejects.toThrow("does not exist");
  for (let i = 0; i < 20; i++) await expect(app.rows(bySeven)).rejects.toThrow("does not exist");
});
