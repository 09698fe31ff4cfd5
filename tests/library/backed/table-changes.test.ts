/** `postgresTable` changes only what it was asked to change, and acknowledges only what the table can take. */
import { defaults, types } from "pg";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { backedCache, postgresTable, versionsSql } from "../../../src/adapters/store.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer, password, startPgBouncer, urlOf } from "../../support/servers/postgres.ts";
import {
  all,
  cache,
  create,
  failure,
  open,
  pool,
  poolOf,
  type Row,
  rowsOf,
  server,
  setTimeZone,
  textsOf,
  useTables,
} from "./table-fixture.ts";

useTables();

const accounts = (...rows: string[]) => create("id int PRIMARY KEY, credit int, note text", ...rows);
const addFive = (row: Row | undefined) => ({ ...row, credit: Number(row?.credit ?? 0) + 5 });
const parsing = (parsers: Record<number, (text: string) => unknown>) =>
  poolOf({ types: { getTypeParser: (oid: number) => parsers[oid] ?? types.getTypeParser(oid) } });

async function expectRejected(backed: ReturnType<typeof open<never>>, key: number, reason: string) {
  await expect(backed.flush(key, { timeout: "300ms" })).rejects.toMatchObject(failure("SAVE_FAILED", reason));
  await expect(backed.flush({ timeout: "300ms" })).rejects.toMatchObject(failure("SAVE_FAILED", reason));
  const status = await cache.status();
  expect(status.backed_caches).toMatchObject([{ unsaved_entries: 1, failing_entries: 1 }]);
}

describe("a backed column", () => {
  test("delete writes NULL, and keeps the row and the rows that reference it", async () => {
    const posts = await create("id int PRIMARY KEY, views int, title text", "7, 41, 'a'");
    const comments = await create(`post int REFERENCES ${posts} ON DELETE CASCADE`, "7");
    const views = open<number>(posts, { column: "views" });
    await views.delete(7);
    expect([await views.get(7), (await views.getMany([7])).size]).toEqual([undefined, 0]);
    await views.flush();
    expect([await all(posts), await all(comments)]).toEqual([
      [{ id: 7, views: null, title: "a" }],
      [{ post: 7 }],
    ]);
    await Promise.all([views.increment(7), views.delete(7), views.increment(7, 2)]);
    await views.flush();
    expect(await all(posts)).toEqual([{ id: 7, views: 2, title: "a" }]);
  });

  test("delete is refused for a NOT NULL column, and succeeds for a row that is gone", async () => {
    const table = await create("id int PRIMARY KEY, views int NOT NULL, likes int", "1, 1, 1");
    await expect(open(table, { column: "views" }).delete(1)).rejects.toMatchObject(
      failure("FIELD_INVALID", "NOT NULL"),
    );
    const likes = open(table, { column: "likes" });
    await likes.get(1);
    await pool.query(`DELETE FROM ${table}`);
    await Promise.all([likes.delete(1), likes.delete(2)]);
    await likes.flush();
    expect(await all(table)).toEqual([]);
  });

  test.each([false, true])("a write fails until its row exists (read before: %s)", async (isRead) => {
    const posts = await create("id serial PRIMARY KEY, views int", "DEFAULT, 0");
    const views = open<number>(posts, { column: "views" });
    if (isRead) await views.get(2);
    for (const write of [() => views.increment(2), () => views.set(2, 1), () => views.update(2, () => 1)])
      await expect(write()).rejects.toMatchObject(failure("KEY_INVALID", 'no row "2"'));
    await views.flush();
    await pool.query(`INSERT INTO ${posts} DEFAULT VALUES`);
    expect(await views.increment(2)).toBe(1);
    await views.flush();
    expect((await all(posts)).map((row) => row.views)).toEqual([0, 1]);
  });

  test("an increment adds to a row that SQL has inserted since it was found missing", async () => {
    const table = await accounts();
    const credits = open<number>(table, { column: "credit" });
    expect(await credits.get(8)).toBeUndefined();
    await pool.query(`INSERT INTO ${table} VALUES (8, 100)`);
    expect(await credits.increment(8, 5)).toBe(105);
    await credits.flush();
    expect(await all(table)).toMatchObject([{ credit: 105 }]);
  });

  test.each(["5", "NULL"])("a counter of %s doesn't bring back a deleted row", async (credit) => {
    const table = await accounts(`1, ${credit}`);
    const credits = open<number>(table, { column: "credit" });
    await credits.increment(1);
    await pool.query(`DELETE FROM ${table}`);
    await credits.increment(1);
    await expectRejected(credits as never, 1, "deleted the row");
    expect(await all(table)).toEqual([]);
  });

  test.each([
    ["smallint", 32_767],
    ["int", 2 ** 31 - 1],
    ["numeric(3)", 999],
  ])("an increment beyond the range of %s is refused", async (type, max) => {
    const table = await create(`id int PRIMARY KEY, n ${type}`, `1, ${max - 2}`);
    const counts = open<number>(table, { column: "n" });
    expect([await counts.increment(1), await counts.increment(1)]).toEqual([max - 1, max]);
    await expect(counts.increment(1)).rejects.toMatchObject(failure("FIELD_INVALID"));
    await counts.flush();
    expect(await textsOf(table)).toEqual({ id: "1", n: `${max}` });
  });
});

describe("rows that another program inserts or deletes", () => {
  test("an update sees a row that was inserted since it was found missing", async () => {
    const table = await accounts();
    const rows = open(table);
    await rows.get(8);
    await pool.query(`INSERT INTO ${table} VALUES (8, 100)`);
    expect(await rows.update(8, addFive)).toMatchObject({ credit: 105 });
  });

  test.each([
    ["an update", (rows: ReturnType<typeof open<Row>>) => rows.update(8, addFive)],
    ["a set of some columns", (rows: ReturnType<typeof open<Row>>) => rows.set(8, { credit: 5 })],
    [
      "a set of all columns",
      (rows: ReturnType<typeof open<Row>>) => rows.set(8, { id: 8, credit: 5, note: "" }),
    ],
  ])("%s of a missing row loses to an INSERT, until it is discarded", async (_, write) => {
    const table = await accounts("1, 0");
    const rows = open(table);
    await rows.get(8);
    await write(rows);
    await pool.query(`INSERT INTO ${table} VALUES (8, 100)`);
    await rows.update(8, addFive);
    await rows.update(1, addFive);
    await expectRejected(rows as never, 8, "inserted the row");
    expect((await all(table)).map((row) => row.credit)).toEqual([5, 100]);
    await rows.forget(8, { discard: true });
    expect(await rows.update(8, addFive)).toMatchObject({ credit: 105 });
  });

  test("a set after a read that has missed an INSERT loses to it", async () => {
    const table = await accounts();
    const rows = open(table);
    await rows.get(8);
    await pool.query(`INSERT INTO ${table} VALUES (8, 100)`);
    if ((await rows.get(8)) === undefined) await rows.set(8, { credit: 0 });
    await expectRejected(rows as never, 8, "inserted the row");
    expect(await all(table)).toMatchObject([{ credit: 100 }]);
  });

  test.each(["update", "set"])(
    "a late %s doesn't bring back a deleted row, and a delete corrects it",
    async (how) => {
      const table = await accounts("1, 100");
      const rows = open(table);
      const row = await rows.get(1);
      await pool.query(`DELETE FROM ${table}`);
      await (how === "set" ? rows.set(1, addFive(row)) : rows.update(1, addFive));
      await expectRejected(rows as never, 1, "deleted the row");
      await rows.delete(1);
      await rows.flush();
      expect(await all(table)).toEqual([]);
    },
  );

  test("a set that has loaded nothing inserts or updates", async () => {
    const table = await accounts("1, 100");
    const rows = open(table);
    const written = [1, 2].map((id) => ({ id, credit: 5, note: "set" }));
    for (const row of written) await rows.set(row.id, row);
    await rows.flush();
    expect(await all(table)).toEqual(written);
  });

  /** Each save is repeated, as after a lost reply. The next of `writes` follows before its entry can be marked as saved. */
  function overtaken(table: string, ...writes: ((rows: ReturnType<typeof open<Row>>) => Promise<unknown>)[]) {
    const options = postgresTable<Row>(pool, table, { delay: "1h" });
    const save: typeof options.save = async (changes) => {
      await options.save!(changes);
      const result = await options.save!(changes);
      await writes.shift()?.(rows);
      return result;
    };
    const rows = backedCache(cache, table, { ...options, save });
    onTestFinished(() => rows.clear({ discard: true }));
    return rows;
  }

  test("the cache's own INSERT and DELETE aren't taken for another program's", async () => {
    const table = await accounts();
    const add = (rows: ReturnType<typeof open<Row>>) => rows.update(1, addFive);
    const rows = overtaken(table, add, (own) => own.delete(1), add, add);
    await add(rows);
    const credits = [];
    for (let i = 0; i < 5; i++)
      credits.push(await rows.flush(1).then(async () => (await all(table))[0]?.credit));
    expect(credits).toEqual([5, 10, undefined, 5, 10]);
  });

  test("a row that is written during every save isn't brought back either", async () => {
    const table = await accounts();
    const rows = overtaken(table, (own) => own.update(1, addFive));
    await rows.set(1, { id: 1, credit: 0, note: "" });
    await rows.flush(1);
    await pool.query(`DELETE FROM ${table}`);
    await expectRejected(rows as never, 1, "deleted the row");
  });

  test("a new row has its key and its constant defaults before it is saved", async () => {
    const table =
      await create(`id int PRIMARY KEY, credit bigint NOT NULL DEFAULT 100, note text, mood mood DEFAULT 'sad',
      tags text[] DEFAULT '{}', doc jsonb DEFAULT '[1]', name text DEFAULT 'it''s', low int DEFAULT -1, ok boolean DEFAULT true,
      roles text[] DEFAULT ARRAY['user'], ids int[] DEFAULT '{1,2}', span interval DEFAULT '1 day', sum int DEFAULT 1 + 2, price numeric(5, 2) DEFAULT 1.555`);
    const rows = open(table);
    await rows.set(1, {});
    const unsaved = await rows.update(1, addFive);
    await rows.flush();
    expect(await all(table)).toEqual([unsaved]);
    expect(unsaved).toMatchObject({ credit: "105" });
  });
});

test.each<[string, (row: Row) => Row]>([
  ["delete", (row) => (delete row.token ? row : row)],
  ["delete on a clone", (row) => ((clone) => (delete clone.token ? clone : clone))(structuredClone(row))],
  ["a rest pattern", ({ token, ...rest }) => rest],
  ["undefined", (row) => ({ ...row, token: undefined })],
  ["undefined alone", () => ({ token: undefined })],
])("an update that removes a column by %s is refused, unless the column is NULL", async (_, remove) => {
  const table = await create(
    "id int PRIMARY KEY, name text, email text, token text",
    "1, 'a', 'b', 'secret'",
  );
  const rows = open(table);
  await rows.set(2, { name: "a", email: "b", token: "secret" });
  const refusal = failure("FIELD_INVALID", 'no value for "token"');
  for (const key of [1, 2]) {
    await expect(rows.update(key, remove as never)).rejects.toMatchObject(refusal);
    await expect(rows.set(key, { token: undefined })).rejects.toMatchObject(refusal);
    await rows.update(key, (row) => ({ ...row, token: null }));
    await rows.update(key, remove as never);
  }
  await rows.flush();
  expect(await all(table)).toEqual([1, 2].map((id) => ({ id, name: "a", email: "b", token: null })));
});

test("a patch writes all its columns, however many of them equal the cached ones", async () => {
  const table = await create(
    "id int PRIMARY KEY, a text, b text, n int, created text",
    "1, 'a', 'b', 0, 'then'",
  );
  const rows = open(table);
  await rows.get(1);
  await pool.query(`UPDATE ${table} SET a = 'other'`);
  await rows.update(1, (row) => ({ a: "a", b: "b", n: Number(row!.n) + 1 }));
  await rows.flush();
  expect(await all(table)).toEqual([{ id: 1, a: "a", b: "b", n: 1, created: "then" }]);
});

test("a trigger may mark a row instead of deleting it", async () => {
  const table = await accounts("1, 0");
  await pool.query(`CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN UPDATE ${table} SET note = ''deleted'' WHERE id = old.id; RETURN NULL; END';
    CREATE TRIGGER mark BEFORE DELETE ON ${table} FOR EACH ROW EXECUTE FUNCTION mark()`);
  const rows = open(table);
  await rows.delete(1);
  await rows.flush();
  expect(await rows.get(1)).toEqual({ id: 1, credit: 0, note: "deleted" });
});

test("a set that waits for the table's definition takes its value at the call", async () => {
  const table = await create("id int PRIMARY KEY, doc jsonb");
  const rows = open(table);
  const setAll = (row: Row, ids: number[]) =>
    Promise.all(
      ids.map((id) => {
        (row.doc as number[])[0] = id;
        return rows.set(id, row);
      }),
    );
  await setAll({ doc: [] }, [1, 2]);
  await pool.query(`ALTER TABLE ${table} ADD extra int`);
  await setAll({ doc: [], extra: 0 }, [3, 4]);
  await rows.flush();
  expect((await all(table)).map(({ doc }) => doc)).toEqual([[1], [2], [3], [4]]);
});

describe("another database", () => {
  const createIn = (target: PostgresServer, database: string, credit: number) =>
    target.sql(
      `CREATE TABLE IF NOT EXISTS credits (id int PRIMARY KEY, n int); TRUNCATE credits;
      INSERT INTO credits VALUES (1, ${credit}), (2, ${credit}); GRANT ALL ON credits TO app`,
      database,
    );
  const creditsAt = (connectionString: string) =>
    open<number>(
      "credits",
      { column: "n" },
      poolOf({ connectionString }).on("error", () => {}),
    );

  async function startOther(): Promise<PostgresServer> {
    const other = await PostgresServer.start();
    onTestFinished(() => other.stop());
    return other;
  }

  test.each(["another name", "another server"])(
    "a process whose database has %s is refused every call",
    async (kind) => {
      const [other, name] = kind === "another name" ? [server, "staging"] : [await startOther(), "app"];
      if (other === server) await server.sql("CREATE DATABASE staging OWNER app");
      await Promise.all([createIn(server, "app", 100), createIn(other, name, 9_000)]);
      const first = creditsAt(server.url);
      await first.increment(1);
      await first.clear();
      const second = creditsAt(urlOf(other.port, "app", name));
      const calls = [
        ...[1, 2].flatMap((key) => [
          () => second.get(key),
          () => second.getMany([key]),
          () => second.set(key, 0),
          () => second.delete(key),
          () => second.update(key, () => 0),
          () => second.increment(key),
          () => second.forget(key, { discard: true }),
          () => second.flush(key),
        ]),
        () => second.flush(),
        () => second.clear({ discard: true }),
      ];
      for (const call of calls)
        await expect(call(), `${call}`).rejects.toMatchObject(failure("OPTION_INVALID", "own cluster"));
      await first.increment(2);
      // The latest definition in a process is the one that saves.
      await creditsAt(server.url).flush();
      expect(await rowsOf("SELECT n FROM credits")).toEqual([{ n: 101 }, { n: 101 }]);
      expect(await other.sql("SELECT n FROM credits", name)).toEqual([{ n: 9_000 }, { n: 9_000 }]);
    },
  );

  test("clearing the root cache lets a backed cache move to another table", async () => {
    const [first, second] = [await accounts("1, 1"), await accounts("1, 2")];
    const reader = (table: string) =>
      backedCache(cache, "credits", {
        ...postgresTable(pool, table, { column: "credit" }),
        save: undefined as never,
      });
    expect(await reader(first).get(1)).toBe(1);
    const moved = reader(second);
    await expect(moved.get(1)).rejects.toMatchObject(failure("OPTION_INVALID"));
    await cache.clear({ all: true });
    expect(await moved.get(1)).toBe(2);
  });

  test("a promoted standby is the same database", async () => {
    const primary = await startOther();
    await createIn(primary, "app", 100);
    const standby = await primary.startStandby();
    onTestFinished(() => standby.stop());
    await creditsAt(primary.url).increment(1);
    await primary.kill();
    await standby.promote();
    const next = creditsAt(standby.url);
    expect(await next.increment(1)).toBe(102);
    await next.flush();
    expect(await standby.sql("SELECT n FROM credits WHERE id = 1")).toEqual([{ n: 102 }]);
  });

  test("processes whose pool is led to another server, as by a major upgrade, take the cluster with them", async (context) => {
    needsPrograms(context, "pgbouncer");
    const upgraded = await startOther();
    await Promise.all([createIn(server, "app", 100), createIn(upgraded, "app", 200)]);
    const bouncer = await startPgBouncer(server, "transaction");
    onTestFinished(() => bouncer.stop());
    const fresh = () => poolOf({ connectionString: bouncer.url, maxUses: 1 });
    const [idle, busy] = [1, 2].map(() => open<number>("credits", { column: "n" }, fresh()));
    await Promise.all([idle!.get(1), busy!.get(1)]);
    bouncer.redirect(upgraded);
    await expect.poll(() => busy!.forget(2).then(() => busy!.get(2))).toBe(200);
    expect(await creditsAt(bouncer.url).get(2)).toBe(200);
    await idle!.forget(2).then(() => idle!.get(2));
    expect([await idle!.increment(2), await busy!.increment(2)]).toEqual([201, 202]);
    await expect(creditsAt(server.url).get(2)).rejects.toMatchObject(failure("OPTION_INVALID"));
  });
});

describe("values", () => {
  test("parseInputDatesAsUTC applies", async () => {
    setTimeZone("America/New_York");
    defaults.parseInputDatesAsUTC = true;
    onTestFinished(() => void Object.assign(defaults, { parseInputDatesAsUTC: false }));
    const table = await create("id int PRIMARY KEY, at timestamp");
    const rows = open(table, {}, parsing({ 1114: (text) => new Date(`${text}Z`) }));
    const at = new Date("2024-07-01T12:00Z");
    await rows.set(1, { at });
    expect(await rows.get(1)).toEqual({ id: 1, at });
    await rows.flush();
    expect(await textsOf(table)).toEqual({ id: "1", at: "2024-07-01 12:00:00" });
  });

  test("a parser that keeps jsonb as text gets and writes JSON text", async () => {
    const table = await create("id int PRIMARY KEY, doc jsonb, n int", `1, '{"a": 1}'`);
    const rows = open(table, {}, parsing({ 3802: String }));
    await rows.update(1, (row) => ({
      ...row,
      doc: JSON.stringify({ ...JSON.parse(row!.doc as string), b: 2 }),
    }));
    await rows.flush();
    expect([await all(table), await rows.get(1)]).toMatchObject([
      [{ doc: { a: 1, b: 2 } }],
      { doc: '{"a": 1, "b": 2}' },
    ]);
  });

  test("a change is noticed in values whose content is private, by the caller and by a trigger", async () => {
    const table = await create("id int PRIMARY KEY, day date, due date", "1, '2024-01-01', '2024-01-01'");
    await pool.query(`CREATE FUNCTION due() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.due = new.day + 7; RETURN new; END';
      CREATE TRIGGER due BEFORE UPDATE ON ${table} FOR EACH ROW EXECUTE FUNCTION due()`);
    const rows = open<{ day: Temporal.PlainDate; due?: unknown }>(
      table,
      {},
      parsing({ 1082: Temporal.PlainDate.from }),
    );
    await rows.update(1, (row) => ({ ...row, day: row!.day.add({ days: 1 }) }));
    await rows.flush();
    expect(JSON.stringify(await rows.get(1))).toBe('{"id":1,"day":"2024-01-02","due":"2024-01-09"}');
  });

  test.each(['"123"', '"dark"'])("a column's JSON string %s survives being written back", async (text) => {
    const table = await create("id int PRIMARY KEY, doc jsonb", `1, '${text}'`);
    const docs = open<unknown>(table, { column: "doc" });
    expect(await docs.update(1, (doc) => doc)).toBe(JSON.parse(text));
    await docs.flush();
    expect(await textsOf(table)).toEqual({ id: "1", doc: text });
  });

  test("common values are written without the database, and stay cached after their save", async () => {
    const row = {
      id: 1,
      text: "a",
      short: "b",
      n: 1,
      big: "2",
      price: "1.50",
      ratio: 0.5,
      ok: true,
      mood: "glad",
      bytes: Buffer.of(1),
      uuid: crypto.randomUUID(),
      doc: { z: 1, a: [2] },
      at: new Date(),
      day: new Date(2024, 0, 1),
      tags: ["a b", null],
    };
    const table = await create(
      `id int PRIMARY KEY, text text, short varchar(9), n int, big bigint, price numeric(9, 2), ratio float8,
      ok boolean, mood mood, bytes bytea, uuid uuid, doc jsonb, at timestamptz, day date, tags text[]`,
      "1",
    );
    const own = poolOf({});
    const rows = open(table, {}, own);
    await rows.update(1, (before) => before);
    const connect = vi.spyOn(own, "connect");
    await rows.set(1, row);
    expect(connect).toHaveBeenCalledTimes(0);
    await rows.flush();
    expect([await rows.get(1), ...(await all(table))]).toEqual([row, row]);
    expect(connect).toHaveBeenCalledTimes(1);
  });

  test("a value that needs the database's check fails during an outage", async () => {
    const own = poolOf({});
    const rows = open(await create("id int PRIMARY KEY, span interval", "1"), {}, own);
    await rows.update(1, (before) => before);
    const connect = vi.spyOn(own, "connect").mockRejectedValueOnce(new Error("refused") as never);
    await expect(rows.set(1, { span: "1 day" })).rejects.toMatchObject(failure("FACTORY_FAILED", "refused"));
    connect.mockRestore();
    expect(await rows.get(1)).toEqual({ id: 1, span: null });
  });
});

describe("roles", () => {
  let roles = 0;

  async function roleWith(sql: (role: string) => string): Promise<string> {
    const role = `role${++roles}`;
    await pool.query(versionsSql());
    await server.sql(`CREATE ROLE ${role} LOGIN PASSWORD '${password}'; ${versionsSql(role)}; ${sql(role)}`);
    return role;
  }
  const as = (role: string) => poolOf({ connectionString: urlOf(server.port, role) });

  test.each([
    [
      "only SELECT and UPDATE",
      (table: string, role: string) => `GRANT SELECT, UPDATE ON ${table} TO ${role}`,
    ],
    [
      "policies only for them",
      (table: string, role: string) => `GRANT ALL ON ${table} TO ${role};
      ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY;
      CREATE POLICY reads ON ${table} FOR SELECT USING (true); CREATE POLICY writes ON ${table} FOR UPDATE TO ${role} USING (true)`,
    ],
  ])("a role with %s writes existing rows, and is refused the rest until it is granted", async (_, grant) => {
    const table = await accounts("1, 0", "2, 0");
    const role = await roleWith((name) => grant(table, name));
    const rows = open(table, {}, as(role));
    await rows.update(1, addFive);
    await rows.set(2, { id: 2, credit: 5, note: null });
    const others = [
      () => rows.update(3, addFive),
      () => rows.set(4, { id: 4, credit: 5, note: null }),
      () => rows.delete(1),
    ];
    for (const call of others)
      await expect(call()).rejects.toMatchObject(failure("FIELD_INVALID", "the role"));
    await rows.flush();
    expect(await all(table)).toEqual([1, 2].map((id) => ({ id, credit: 5, note: null })));
    await pool.query(`GRANT ALL ON ${table} TO ${role}; ALTER TABLE ${table} DISABLE ROW LEVEL SECURITY`);
    for (const call of others) await call();
    await rows.flush();
    expect((await all(table)).map(({ id }) => id)).toEqual([2, 3, 4]);
  });

  test("a role with different columns for INSERT and UPDATE can do both before one save", async () => {
    const table = await accounts();
    const role = await roleWith(
      (name) => `GRANT SELECT, INSERT (id, note), UPDATE (credit) ON ${table} TO ${name}`,
    );
    const rows = open(table, {}, as(role));
    await rows.set(1, { note: "new" });
    await rows.update(1, addFive);
    await rows.flush();
    expect(await all(table)).toEqual([{ id: 1, credit: 5, note: "new" }]);
  });

  test("a role that may not use a column's sequence is refused a row that needs it", async () => {
    const table = await create("id int PRIMARY KEY, place serial");
    const rows = open(table, {}, as(await roleWith((role) => `GRANT ALL ON ${table} TO ${role}`)));
    await expect(rows.set(1, {})).rejects.toMatchObject(failure("FIELD_INVALID", '"place"'));
    await open(table).set(1, {});
  });

  test("a role that only reads is refused an increment of a cached counter", async () => {
    const table = await accounts("1, 0");
    const credits = open(
      table,
      { column: "credit" },
      as(await roleWith((role) => `GRANT SELECT ON ${table} TO ${role}`)),
    );
    await credits.get(1);
    await expect(credits.increment(1)).rejects.toMatchObject(failure("FIELD_INVALID", "the role"));
  });

  test("a save after the pool has ended has the role and the search path that a listener sets", async () => {
    await pool.query(
      `CREATE SCHEMA shop; CREATE TYPE shop.size AS ENUM ('s'); CREATE TABLE shop.items (id int PRIMARY KEY, size shop.size)`,
    );
    const own = as(await roleWith((role) => `ALTER ROLE ${role} NOINHERIT; GRANT app TO ${role}`));
    own.on("connect", (client) => void client.query("SET ROLE app; SET search_path = shop"));
    await open("items", {}, own).set(1, { size: "s" });
    await own.end();
    await cache.close();
    expect(await all("shop.items")).toEqual([{ id: 1, size: "s" }]);
  });
});
