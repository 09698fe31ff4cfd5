/** `postgresTable` on a real PostgreSQL. `pg` itself is the oracle for values, and a column's text for what was written. */
import { type Pool, types } from "pg";
import { describe, expect, onTestFinished, test } from "vitest";
import { backedCache, postgresTable, versionsSql } from "../../../src/adapters/store.ts";
import { tokenAtTime } from "../../../src/ring/partition-map/tokens.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { password, startPgBouncer, urlOf } from "../../support/servers/postgres.ts";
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

const versionAt = (daysAgo: number) => tokenAtTime(1_000 * (Date.now() - daysAgo * 86_400_000));

/** Type, stored text, a new value, and the text that it must have in Berlin. */
const samples: [type: string, stored: string, changed: unknown, written: string][] = [
  ["date", "2024-03-01", "2024-07-01", "2024-07-01"],
  ["date", "0044-03-15 BC", new Date("2024-06-30T22:00Z"), "2024-07-01"],
  ["date", "infinity", -Infinity, "-infinity"],
  ["timestamp", "2024-03-01 00:30:00.123456", new Date("2024-06-30T22:00:01.5Z"), "2024-07-01 00:00:01.5"],
  ["timestamp", "2024-03-31 02:30:00", null, "null"],
  [
    "timestamptz",
    "2024-03-01 00:30:00.999999+00",
    new Date("2024-07-01T01:02:03.004Z"),
    "2024-07-01 01:02:03.004+00",
  ],
  ["timestamptz", "2024-03-01 00:00+00", { toJSON: () => "2024-07-01T00:00:00Z" }, "2024-07-01 00:00:00+00"],
  [
    "timestamptz[]",
    '{"2024-03-01 00:30:00.123456+00"}',
    [new Date(0), null],
    '{"1970-01-01 00:00:00+00",NULL}',
  ],
  ["date[]", "{2024-03-01}", [new Date("2024-06-30T22:00Z")], "{2024-07-01}"],
  ["time", "01:02:03.456789", "04:05", "04:05:00"],
  ["interval", "1 year -2 days 03:04:05.000006", "1 day -90 minutes -0.5 ms", "1 day -01:30:00.0005"],
  ["bytea", "\\x00ff5c", Uint8Array.of(9, 0, 255).subarray(1), "\\x00ff"],
  ["bytea[]", '{"\\\\x00"}', [Buffer.of(1)], '{"\\\\x01"}'],
  ["point", "(0.1,-2e-30)", "1.5, -2", "(1.5,-2)"],
  ["circle", "<(1,2),3>", "0, 1, 2", "<(0,1),2>"],
  ["numeric", "12345678901234567890.1234567890", "0.10", "0.10"],
  ["numeric[]", "{12345678901234567890.10}", [1.5], "{1.5}"],
  ["bigint", "9223372036854775807", 2n ** 62n, "4611686018427387904"],
  ["float8", "NaN", 0.1 + 0.2, "0.30000000000000004"],
  ["float8", "-0", Infinity, "Infinity"],
  ["boolean", "true", false, "f"],
  ["jsonb", '{"n": 12345678901234567890, "f": 1.10}', { a: [1, "\\u0000"] }, '{"a": [1, "\\\\u0000"]}'],
  ["jsonb", "12345678901234567890", [1, 2], "[1, 2]"],
  ["jsonb", "null", '"text"', '"text"'],
  ["jsonb", '"text"', null, "null"],
  ["json", '{"b": 1,   "a": 2}', { b: 1 }, '{"b":1}'],
  ["jsonb[]", '{"null","12345678901234567890"}', [{ a: 1 }, "[2]"], '{"{\\"a\\": 1}",[2]}'],
  ["document", '{"n": 12345678901234567890}', [true], "[true]"],
  ["text[]", '{a,NULL,"NULL"}', ['"\\', "", null, "{,}"], '{"\\"\\\\","",NULL,"{,}"}'],
  ["int[]", "[0:1]={1,2}", [[1], [2]], "{{1},{2}}"],
  ["mood", "sad", "glad", "glad"],
  ["mood[]", "{sad}", ["glad", "sad"], "{glad,sad}"],
  ["pair", '(1,"a b")', "(2,c)", "(2,c)"],
  ["code", "abc", "xyz", "xyz"],
  ["char(3)", "a", "b", "b  "],
  ["bit(3)", "101", "010", "010"],
  ["int4range", "[1,5)", "[2,3]", "[2,4)"],
];

function createSamples(): Promise<string> {
  const columns = samples.map(([type], i) => `c${i} ${type}`);
  return create(
    `id int PRIMARY KEY, name text, ${columns}`,
    `1, 'old', ${samples.map(([, text]) => `'${text}'`)}`,
  );
}

describe("values", () => {
  test("a value is the row that pg returns, whatever the cache's serializer", async () => {
    setTimeZone("Europe/Berlin");
    const table = await createSamples();
    const rows = backedCache(
      cache.namespace("text", { serializer: "string" }),
      table,
      postgresTable(pool, table),
    );
    const [row] = await all(table);
    expect(await rows.get(1)).toStrictEqual(row);
    await pool.query(`DELETE FROM ${table}`);
    expect(await rows.get(1)).toStrictEqual(row);
    expect(await rows.get(2)).toBeUndefined();
  });

  test.each([
    ["spread", (row: Row) => ({ ...row, name: "new" })],
    ["changed in place", (row: Row) => Object.assign(row, { name: "new" })],
    ["cloned", (row: Row) => ({ ...structuredClone(row), name: "new" })],
  ])("a row that is %s keeps the text of its other columns", async (_, change) => {
    setTimeZone("Europe/Berlin");
    for (const isCached of [true, false]) {
      const table = await createSamples();
      const before = await textsOf(table);
      const rows = open(table);
      if (isCached) await rows.update(1, (row) => change(row!));
      else await rows.set(1, change((await all(table))[0]!));
      await rows.flush();
      expect(await textsOf(table)).toEqual({ ...before, name: "new" });
    }
  });

  test.each([
    ["Europe/Berlin", "UTC"],
    ["UTC", "Europe/Berlin"],
  ])("a row that was loaded in %s is read and saved in %s", async (first, second) => {
    const table = await createSamples();
    const before = await textsOf(table);
    const rows = open(table);
    setTimeZone(first);
    await rows.update(1, (row) => ({ ...row, name: "new" }));
    setTimeZone(second);
    expect(await rows.get(1)).toStrictEqual({ ...(await all(table))[0], name: "new" });
    await rows.flush();
    expect(await textsOf(table)).toEqual({ ...before, name: "new" });
  });

  test("a new value of each type is written, to an existing and to a new row", async () => {
    setTimeZone("Europe/Berlin");
    const table = await createSamples();
    const rows = open(table);
    const utc = poolOf({ options: "-c timezone=UTC" });
    const changed = Object.fromEntries(samples.map(([, , value], i) => [`c${i}`, value]));
    await rows.update(1, (row) => ({ ...row, ...changed }));
    await rows.set(2, changed);
    await rows.flush();
    const text = `SELECT ${Object.keys(changed)} FROM ${table}`;
    const saved = await utc.query({ text, rowMode: "array", types: { getTypeParser: () => String } });
    expect(saved.rows.map((row) => row.map(String))).toEqual([1, 2].map(() => samples.map((one) => one[3])));
    expect([await rows.get(1), await rows.get(2)]).toStrictEqual(await all(table));
  });

  test("an object that was changed in place is written", async () => {
    const table = await create("id int PRIMARY KEY, tags text[], day date", "1, '{a}', '2024-03-01'");
    const rows = open<{ tags: string[]; day: Date }>(table);
    await rows.update(1, (row) => {
      row!.tags.push("b");
      row!.day.setDate(2);
      return row;
    });
    await rows.flush();
    expect(await textsOf(table)).toEqual({ id: "1", tags: "{a,b}", day: "2024-03-02" });
  });

  test("the pool's type parsers apply, and what they lose is not lost in the table", async () => {
    class Tags extends Set<string> {}
    const parsers: Record<number, (text: string) => unknown> = {
      20: BigInt,
      1009: (text) => new Tags(text.slice(1, -1).split(",")),
      1082: String,
      1184: Date.parse,
      1700: Number,
    };
    const own = poolOf({
      types: { getTypeParser: (oid: number) => parsers[oid] ?? types.getTypeParser(oid) },
    });
    const table = await create(
      "id bigint PRIMARY KEY, n bigint, tags text[], day date, at timestamptz, price numeric",
      "1, 1, '{a,b}', '2024-03-01', now(), 0.12345678901234567890",
    );
    const before = await textsOf(table);
    const rows = open(table, {}, own);
    expect(await rows.get(1)).toStrictEqual((await own.query(`SELECT * FROM ${table}`)).rows[0]);
    await rows.update(1, (row) => ({ ...row, n: (row!.n as bigint) + 1n }));
    await rows.flush();
    expect(await textsOf(table)).toEqual({ ...before, n: "2" });
  });

  test.each([
    ["varchar(3)", "abcd", "too long"],
    ["varchar(3)[]", ["abcd"], "too long"],
    ["code", "abcd", "too long"],
    ["code[]", ["abcd"], "too long"],
    ["int", 2 ** 31, "out of range"],
    ["float8", { a: 1 }, "invalid input"],
    ["boolean", [true], "invalid input"],
  ])("a value that doesn't fit %s is refused instead of being altered", async (type, value, reason) => {
    const table = await create(`id int PRIMARY KEY, value ${type}`);
    const rows = open(table);
    await expect(rows.set(1, { value })).rejects.toMatchObject(failure("FIELD_INVALID", reason));
    await rows.flush();
    expect(await all(table)).toEqual([]);
  });

  test("half an emoji is saved as U+FFFD, as pg does", async () => {
    const table = await create("id int PRIMARY KEY, text text, list text[]");
    const rows = open(table);
    const rowOf = (text: string) => ({ id: 1, text, list: [text] });
    await rows.set(1, rowOf("😀😀".slice(0, 3)));
    await rows.flush();
    expect([await rows.get(1), ...(await all(table))]).toEqual([rowOf("😀\ufffd"), rowOf("😀\ufffd")]);
  });

  test("a value that can never be saved is refused at the write", async () => {
    const table = await create(
      "id int PRIMARY KEY, text text, json jsonb, list text[], day date, span interval",
    );
    const rows = open<unknown>(table);
    const nul = [{ text: "\0" }, { json: "\0" }, { json: { a: "\0" } }, { list: ["\0"] }];
    const others = [
      { day: new Date(Number.NaN) },
      { span: { days: 1 } },
      { json: "text" },
      { json: { half: "\ud83d" } },
      { text: Buffer.of(255) },
      { text: () => 1 },
      { id: 2 },
      [],
      "text",
      null,
    ];
    for (const value of [...nul, ...others])
      await expect
        .soft(rows.set(1, value), JSON.stringify(value))
        .rejects.toMatchObject(failure("FIELD_INVALID"));
    expect(await rows.get(1)).toBeUndefined();
  });
});

describe("columns", () => {
  test("set and update merge into the cached row", async () => {
    const table = await create("id int PRIMARY KEY, a text, b text, c text", "1, 'a', 'b', 'c'");
    const rows = open(table);
    expect(await rows.update(1, () => ({ a: "A" }))).toEqual({ id: 1, a: "A", b: "b", c: "c" });
    await rows.set(1, { c: null });
    expect(await rows.get(1)).toEqual({ id: 1, a: "A", b: "b", c: null });
    await rows.flush();
    expect(await all(table)).toEqual([{ id: 1, a: "A", b: "b", c: null }]);
  });

  test("defaults, generated, identity and omitted NOT NULL columns work, and are read after the save", async () => {
    const table = await create(
      `id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, owner text NOT NULL, n int NOT NULL DEFAULT 5,
       twice int GENERATED ALWAYS AS (2 * n) STORED, serial int GENERATED ALWAYS AS IDENTITY`,
      "DEFAULT, 'ann'",
      "DEFAULT, 'bob'",
    );
    const rows = open(table);
    await rows.set(1, { n: 1 });
    await rows.update(2, (row) => ({ ...row, n: 2 }));
    await rows.set(7, { owner: "cy" });
    await rows.flush();
    const expected = [
      { id: 1, owner: "ann", n: 1, twice: 2, serial: 1 },
      { id: 2, owner: "bob", n: 2, twice: 4, serial: 2 },
      { id: 7, owner: "cy", n: 5, twice: 10, serial: 3 },
    ];
    expect(await all(table)).toEqual(expected);
    expect([...(await rows.getMany([1, 2, 7])).values()]).toEqual(expected);
  });

  test("a saved row is loaded again only if a trigger has changed it", async () => {
    const table = await create("id int PRIMARY KEY, name text", "1, ''", "2, ''");
    await pool.query(`CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN NEW.name = lower(NEW.name); RETURN NEW; END';
      CREATE TRIGGER lower_name BEFORE UPDATE ON ${table} FOR EACH ROW EXECUTE FUNCTION lower_name()`);
    const rows = open(table);
    await rows.update(1, () => ({ name: "Ann" }));
    await rows.update(2, () => ({ name: "bob" }));
    await rows.flush();
    await pool.query(`DELETE FROM ${table} WHERE id = 2`);
    expect([(await rows.get(1))?.name, (await rows.get(2))?.name]).toEqual(["ann", "bob"]);
  });

  test("a misspelled column is refused at the write", async () => {
    const rows = open(await create("id int PRIMARY KEY, note text"));
    const refusal = failure("FIELD_INVALID", 'no column "ntoe"');
    await expect(rows.set(1, { ntoe: "" })).rejects.toMatchObject(refusal);
    await expect(rows.update(1, () => ({ ntoe: "" }))).rejects.toMatchObject(refusal);
  });

  test("an added column survives the writes of the old and the new release", async () => {
    const table = await create("id int PRIMARY KEY, note text", "1, ''", "2, ''", "3, ''");
    const old = open(table);
    await old.getMany([1, 2]);
    await pool.query(`ALTER TABLE ${table} ADD day date NOT NULL DEFAULT '2024-03-01'`);
    const current = open(table);
    await current.update(1, (row) => ({ ...row, note: "cached before" }));
    await current.set(2, { day: new Date(2025, 0, 2) });
    await old.update(2, (row) => ({ ...row, note: "spread" }));
    await current.update(3, () => ({ day: new Date(2025, 0, 3) }));
    await old.set(3, { note: "replaced" });
    for (const key of [1, 2, 3]) await old.flush(key);
    expect(await rowsOf(`SELECT note, day::text FROM ${table} ORDER BY id`)).toEqual([
      { note: "cached before", day: "2024-03-01" },
      { note: "spread", day: "2025-01-02" },
      { note: "replaced", day: "2025-01-03" },
    ]);
  });

  test("a running process writes and loads an added column at once", async () => {
    const table = await create("id int PRIMARY KEY", "1", "2");
    const rows = open(table);
    await rows.get(1);
    await pool.query(`ALTER TABLE ${table} ADD tags text[]`);
    await rows.update(1, (row) => ({ ...row, tags: ["a"] }));
    await pool.query(`ALTER TABLE ${table} ADD n int DEFAULT 3`);
    expect(await rows.get(2)).toEqual({ id: 2, tags: null, n: 3 });
    await rows.flush();
    expect(await rows.get(1)).toEqual({ id: 1, tags: ["a"], n: 3 });
  });

  test("a dropped column doesn't block the rows that were cached with it", async () => {
    const table = await create("id int PRIMARY KEY, n int, day date", "1, 0, now()", "2, 0, now()");
    const old = open(table);
    await old.getMany([1, 2]);
    await pool.query(`ALTER TABLE ${table} DROP day`);
    await old.update(1, (row) => ({ ...row, n: 1 }));
    await open(table).update(2, (row) => ({ ...row, n: 2 }));
    await old.flush();
    expect([await old.get(1), await old.get(2)]).toEqual([1, 2].map((id) => ({ id, n: id })));
  });

  test("a row that was cached before a column was added is loaded again, instead of being updated without it", async () => {
    const table = await create("id int PRIMARY KEY", "1", "2");
    await open(table).getMany([1, 2]);
    await pool.query(`ALTER TABLE ${table} ADD n int DEFAULT 41`);
    const next = open<{ n?: number }>(table);
    expect(await next.get(1)).toEqual({ id: 1, n: 41 });
    expect(await next.update(2, (row) => ({ n: (row!.n ?? 0) + 1 }))).toEqual({ id: 2, n: 42 });
  });

  test("the entries of another kind of backed cache with the same name are refused instead of misread", async () => {
    const table = await create("id int PRIMARY KEY, items jsonb", `1, '["a", "b"]'`, "2, '[]'");
    const load = (keys: string[]) => new Map(keys.map((key) => [key, { id: 1, items: ["a", "b"] }]));
    const own = backedCache(cache, "same", { load });
    const rows = backedCache(cache, "same", postgresTable(pool, table));
    const options = postgresTable(pool, table, { column: "items" });
    expect(() => backedCache(cache, "same", options)).toThrow("already names");
    const items = backedCache(cache, "same", { ...options, save: undefined as never });
    await Promise.all([own.get(1), rows.get(2)]);
    for (const read of [() => rows.get(1), () => own.get(2)])
      await expect(read()).rejects.toMatchObject(failure("VALUE_UNDECODABLE"));
    for (const key of [1, 2]) await expect(items.get(key)).rejects.toMatchObject(failure("OPTION_INVALID"));
  });

  test("a save undoes no change of a trigger or of another program in the columns that weren't written", async () => {
    const table = await create(
      "id int PRIMARY KEY, status text, paid boolean, n int, list text",
      "1, 'new', false, 0, '[1]'",
    );
    await pool.query(`CREATE FUNCTION pay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.paid = true; RETURN new; END';
      CREATE TRIGGER pay BEFORE UPDATE OF status ON ${table} FOR EACH ROW WHEN (old.status <> new.status) EXECUTE FUNCTION pay()`);
    const options = postgresTable<Row>(pool, table, { delay: "1h" });
    let during: (() => Promise<unknown>) | undefined = () => rows.set(1, { n: 1 });
    const save: typeof options.save = async (changes) => {
      await during?.();
      during = undefined;
      return options.save!(changes);
    };
    const rows = backedCache(cache, "rows", { ...options, save });
    await rows.set(1, { status: "paid" });
    await rows.flush(1).then(() => rows.flush(1));
    await rows.update(1, (row) => ({ ...row, n: 2 })).then(() => rows.flush(1));
    await pool.query(
      `UPDATE ${table} SET n = 50; ALTER TABLE ${table} ALTER list TYPE jsonb USING list::jsonb`,
    );
    await rows.update(1, (row) => Object.assign(row!, { status: "sent" })).then(() => rows.flush(1));
    const saved = { id: 1, status: "sent", paid: true, n: 50, list: [1] };
    expect([await all(table), await rows.get(1)]).toEqual([[saved], saved]);
    await pool.query(`UPDATE ${table} SET n = 60`);
    await rows.set(1, { n: 50 }).then(() => rows.flush(1));
    expect(await all(table)).toEqual([saved]);
  });

  test("a value that would be emptied or never saved is refused", async () => {
    const rows = open(await create("id int PRIMARY KEY, n int, tags text[], doc jsonb", "1, 5"));
    for (const value of [
      { tags: new Set(["a"]) },
      { doc: { a: [new Map()] } },
      { n: 1.5 },
      { n: "" },
      { n: new Date(0) },
    ])
      await expect(rows.set(1, value)).rejects.toMatchObject(failure("FIELD_INVALID"));
  });

  test("concurrent calls for an uncached row take effect in their order", async () => {
    const rows = open<{ note: string }>(
      await create("id int PRIMARY KEY, n int, note text", "1, 0, ''", "2, 0, ''"),
    );
    const add = (key: number, letter: string) => rows.update(key, (row) => ({ note: row!.note + letter }));
    await Promise.all([add(1, "a"), add(1, "b"), add(1, "c"), rows.set(2, { note: "a" }), add(2, "b")]);
    void rows.set(1, { n: 1 } as never);
    expect([await rows.get(1), await rows.get(2)]).toMatchObject([{ n: 1, note: "abc" }, { note: "ab" }]);
  });

  test("a write or a delete that a trigger skips stays unsaved, unless it changes nothing", async () => {
    const table = await create("id int PRIMARY KEY, n int", "1, 0", "2, 0", "3, 0");
    await pool.query(`CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
      CREATE TRIGGER skip BEFORE UPDATE OR DELETE ON ${table} FOR EACH ROW EXECUTE FUNCTION skip()`);
    const rows = open(table);
    await Promise.all([rows.set(1, { n: 0 }), rows.set(2, { n: 1 }), rows.delete(3)]);
    await rows.flush(1);
    for (const key of [2, 3])
      await expect(rows.flush(key, { timeout: "500ms" })).rejects.toMatchObject(
        failure("SAVE_FAILED", "skipped"),
      );
  });

  test("a set of some columns of an uncached row leaves the others readable", async () => {
    const rows = open(await create("id int PRIMARY KEY, n int, note text", "1, 41, 'a'"));
    await rows.set(1, { note: "b" });
    expect(await rows.get(1)).toEqual({ id: 1, n: 41, note: "b" });
  });

  test("unawaited writes take effect in their order and before close, even if one has a new column", async () => {
    const table = await create("id int PRIMARY KEY, note text", "1, 'a'", "2, 'a'");
    const rows = open(table);
    await rows.set(3, { note: "a" });
    await pool.query(`ALTER TABLE ${table} ADD extra int`);
    const writes = [rows.set(1, { note: "first", extra: 1 }), rows.set(1, { note: "second" })];
    writes.push(rows.set(2, { extra: 1 }), rows.delete(2), rows.delete(3), rows.set(3, { extra: 3 }));
    await Promise.all([cache.close(), ...writes]);
    expect(await all(table)).toEqual([
      { id: 1, note: "second", extra: 1 },
      { id: 3, note: null, extra: 3 },
    ]);
  });

  test("a write to a column that is then renamed fails its save instead of being lost", async () => {
    const table = await create("id int PRIMARY KEY, a int, gone int");
    await pool.query(`ALTER TABLE ${table} DROP gone`);
    const rows = open(table);
    await rows.set(1, { a: 1 });
    await pool.query(`ALTER TABLE ${table} RENAME a TO b`);
    await expect(rows.flush({ timeout: "500ms" })).rejects.toMatchObject(
      failure("SAVE_FAILED", 'no column "a"'),
    );
  });

  test("two caches count in two columns of one table", async () => {
    const table = await create(
      "id int PRIMARY KEY, views bigint, likes int, title text",
      "1, 9007199254740000, NULL, 'a'",
      "2",
    );
    const [views, likes] = ["views", "likes"].map((column) => open<number>(table, { column }));
    expect([await views!.get(1), await likes!.get(1)]).toEqual([9007199254740000, undefined]);
    await Promise.all([1, 1, 2].flatMap((key) => [views!.increment(key, 2), likes!.increment(key)]));
    await Promise.all([likes!.flush(), views!.flush()]);
    expect(await all(table)).toEqual([
      { id: 1, views: "9007199254740004", likes: 2, title: "a" },
      { id: 2, views: "2", likes: 1, title: null },
    ]);
    await expect(open(table).increment(1)).rejects.toMatchObject(failure("FIELD_INVALID", "column"));
  });

  test("a bigint beyond the safe integers is read exactly, and not incremented", async () => {
    const counts = open(await create("id int PRIMARY KEY, n bigint", "1, 9007199254740993"), { column: "n" });
    expect(await counts.get(1)).toBe("9007199254740993");
    await expect(counts.increment(1)).rejects.toMatchObject(failure("FIELD_INVALID"));
  });

  test("a jsonb column can be the value", async () => {
    const table = await create("id int PRIMARY KEY, items jsonb", `1, '["a"]'`, "2");
    const items = open<string[]>(table, { column: "items" });
    for (const key of [1, 2]) await items.update(key, (list = []) => [...list, "b"]);
    await items.flush();
    expect((await all(table)).map((row) => row.items)).toEqual([["a", "b"], ["b"]]);
  });
});

describe("tables and keys", () => {
  test("a partitioned table is written and deleted from", async () => {
    await pool.query(`CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
      CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF parted DEFAULT;
      INSERT INTO parted VALUES (1, 0), (11, 0)`);
    const rows = open("parted");
    await Promise.all([rows.update(1, () => ({ n: 1 })), rows.delete(11), rows.set(12, { n: 12 })]);
    await rows.flush();
    expect(await all("parted")).toEqual([1, 12].map((id) => ({ id, n: id })));
  });

  test.each([
    ["Cart", '"Cart"'],
    ["Shop.Cart", '"Shop"."Cart"'],
    ['"Shop"."a.b"', '"Shop"."a.b"'],
    ["public.order", '"order"'],
  ])("the name %s finds its table", async (name, sql) => {
    await pool.query(
      `CREATE SCHEMA IF NOT EXISTS "Shop"; CREATE TABLE ${sql} ("Id" int PRIMARY KEY, "user ""x""" text)`,
    );
    const rows = open(name);
    await rows.set(1, { 'user "x"': "a" });
    await rows.flush();
    expect(await all(sql)).toEqual([{ Id: 1, 'user "x"': "a" }]);
  });

  const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
  test.each([
    ["int", [7, "7", "007", 7n], ["x", "1.5", 1.5, "2147483648"]],
    ["bigint", ["9223372036854775807", 2n ** 63n - 1n], ["9223372036854775808"]],
    ["numeric(5,2)", [7, "7.00"], ["x"]],
    ["uuid", [uuid, uuid.toUpperCase(), `{${uuid.replaceAll("-", "")}}`], ["x", 7]],
    ["text", [7, "7"], ["\0"]],
    ["char(3)", ["a", "a  "], ["abcd"]],
    ["code", ["😀😀😀"], ["abcd"]],
    ["date", ["2024-02-29"], ["2023-02-29", "today"]],
  ])(
    "a key of the type %s has one entry, and a malformed one fails only itself",
    async (type, keys, malformed) => {
      const table = await create(`id ${type} PRIMARY KEY, n int`, `'${keys[0]}', 0`);
      const rows = open<{ n: number }>(table);
      for (const key of keys) await rows.update(key, (row) => ({ ...row, n: row!.n + 1 }));
      await rows.flush();
      await rows.clear();
      const error = await rows.getMany([...malformed, ...keys]).catch((thrown) => thrown);
      expect(error).toMatchObject({ code: "BATCH_FAILED" });
      expect([...error.results.errors.values()]).toMatchObject(
        [...new Set(malformed.map(String))].map(() => ({ code: "KEY_INVALID" })),
      );
      for (const key of keys) expect(error.results.get(key).n).toBe(keys.length);
    },
  );

  test.each([
    ["id int", undefined, "primary key of one column"],
    ["a int, b int, PRIMARY KEY (a, b)", undefined, "primary key of one column"],
    ["id float8 PRIMARY KEY", undefined, "double precision"],
    ["id int PRIMARY KEY", "views", 'no column "views"'],
    ["id int PRIMARY KEY", "id", 'no column "id"'],
  ])("a table of (%s) with the option column %s is refused", async (columns, column, reason) => {
    const rows = open(await create(columns), column === undefined ? {} : { column });
    await expect(rows.get(1)).rejects.toMatchObject(failure("OPTION_INVALID", reason));
    await expect(rows.delete(1)).rejects.toMatchObject(failure("OPTION_INVALID", reason));
  });

  test("a missing table is refused until it exists, and anything but a pool at once", async () => {
    const rows = open("later");
    await expect(rows.get(1)).rejects.toMatchObject(failure("OPTION_INVALID", "doesn't exist"));
    await pool.query("CREATE TABLE later (id int PRIMARY KEY)");
    await rows.set(1, {});
    await rows.flush();
    expect(await all("later")).toEqual([{ id: 1 }]);
    expect(() => postgresTable(server.url as never, "later")).toThrow("needs a pg.Pool");
  });

  test("1,000 comments that reference earlier ones are saved", async () => {
    await pool.query("CREATE TABLE comments (id int PRIMARY KEY, parent int REFERENCES comments)");
    const comments = open("comments");
    for (let id = 1; id <= 1_000; id++) await comments.set(id, id === 1 ? {} : { parent: id - 1 });
    await comments.flush();
    expect(await all("comments")).toHaveLength(1_000);
  });
});

describe("deletes and versions", () => {
  test("a delete and then a partial write within one delay give a fresh row", async () => {
    const table = await create(
      "id int PRIMARY KEY, a text DEFAULT 'default', b text",
      ...[1, 2, 3].map((id) => `${id}, 'old', 'old'`),
    );
    const rows = open(table);
    await rows.get(1);
    for (const key of [1, 2, 3]) await rows.delete(key);
    await rows.set(1, { b: "new" });
    await rows.update(2, (row) => ({ ...row, b: "new" }));
    await rows.flush();
    expect(await all(table)).toEqual([1, 2].map((id) => ({ id, a: "default", b: "new" })));
  });

  test("a delete doesn't cascade to a row that was moved away before it", async () => {
    await pool.query(`CREATE TABLE folders (id int PRIMARY KEY, parent int REFERENCES folders ON DELETE CASCADE);
      INSERT INTO folders VALUES (1, NULL), (2, 1), (3, 2)`);
    const folders = open("folders");
    await folders.set(2, { parent: null });
    await folders.delete(1);
    await folders.flush();
    expect((await all("folders")).map(({ id }) => id)).toEqual([2, 3]);
  });

  test("a unique value of a deleted row can be reused within one delay", async () => {
    const table = await create("id int PRIMARY KEY, email text UNIQUE", "1, 'a'");
    const rows = open(table);
    await rows.delete(1);
    await rows.set(2, { email: "a" });
    await rows.flush();
    expect(await all(table)).toEqual([{ id: 2, email: "a" }]);
  });

  test("a late save lands neither after a write nor after a delete", async () => {
    const table = await create("id int PRIMARY KEY, n int", "2, 0");
    const rows = open(table);
    const version = versionAt(1);
    await Promise.all([rows.set(1, { n: 1 }), rows.delete(2), rows.set(3, { n: 3 })]);
    await rows.flush();
    const late = [{ key: "1", value: { n: -1 } }, { key: "2", value: { n: -1 } }, { key: "3" }];
    await postgresTable(pool, table).save!(late.map((change) => ({ ...change, version })));
    expect(await all(table)).toEqual([1, 3].map((id) => ({ id, n: id })));
  });

  test("a repeated save doesn't repeat the delete that its write has replaced", async () => {
    const table = await create("id int PRIMARY KEY, a int, b int");
    const { save } = postgresTable(pool, table);
    const deletedVersion = versionAt(3);
    await save!([{ key: "1", value: { a: 1 }, version: versionAt(2), deletedVersion }]);
    await save!([{ key: "1", value: { b: 2 }, version: versionAt(1), deletedVersion }]);
    expect(await all(table)).toEqual([{ id: 1, a: 1, b: 2 }]);
  });

  test("old versions are pruned, and a late save still doesn't land", async () => {
    const table = await create("id int PRIMARY KEY", "1");
    const { save } = postgresTable(pool, table);
    const ofTable = `name = 'public.${table}'`;
    await save!([{ key: "1", version: versionAt(9) }]);
    await pool.query(`UPDATE ringcache_store.versions SET saved_on = saved_on - 9 WHERE ${ofTable}`);
    await save!([{ key: "2", value: {}, version: versionAt(0) }]);
    expect(await rowsOf(`SELECT key FROM ringcache_store.versions WHERE ${ofTable}`)).toEqual([{ key: "2" }]);
    await expect(save!([{ key: "1", value: {}, version: versionAt(10) }])).rejects.toThrow("over 7 days old");
    expect(await all(table)).toEqual([{ id: 2 }]);
  });

  test("a role that may not create a schema can read, and can write after versionsSql", async () => {
    const table = await create("id int PRIMARY KEY", "1");
    await server.sql(`DROP SCHEMA IF EXISTS ringcache_store CASCADE;
      CREATE ROLE "Web" LOGIN PASSWORD '${password}'; GRANT ALL ON ${table} TO "Web"`);
    const rows = open(table, {}, poolOf({ connectionString: urlOf(server.port, "Web") }));
    expect(await rows.get(1)).toEqual({ id: 1 });
    await expect(rows.delete(1)).rejects.toMatchObject(failure("FACTORY_FAILED", "versionsSql(role)"));
    await pool.query(versionsSql("Web"));
    await rows.delete(1);
    await rows.flush();
    expect(await all(table)).toEqual([]);
  });

  test("concurrent first uses create the table of versions once", async () => {
    const table = await create("id int PRIMARY KEY");
    for (let round = 0; round < 5; round++) {
      await pool.query("DROP SCHEMA IF EXISTS ringcache_store CASCADE");
      const keys = Array.from({ length: 8 }, (_, i) => `${8 * round + i}`);
      await Promise.all(
        keys.map((key) => postgresTable(pool, table).save!([{ key, value: {}, version: versionAt(0) }])),
      );
    }
    expect(await all(table)).toHaveLength(40);
  });

  test("the table of versions is created again after it was dropped", async () => {
    const table = await create("id int PRIMARY KEY");
    const rows = open(table);
    await rows.set(1, {});
    await pool.query("DROP SCHEMA ringcache_store CASCADE");
    await rows.flush();
    expect(await all(table)).toHaveLength(1);
  });
});

describe("connections", () => {
  async function expectCounting(from: Pool): Promise<void> {
    const table = await create("id int PRIMARY KEY, n int");
    await pool.query(`INSERT INTO ${table} SELECT generate_series(0, 29)`);
    const counts = open<number>(table, { column: "n", delay: "1ms" }, from);
    await Promise.all(
      Array.from({ length: 30 }, async (_, key) => {
        for (let i = 0; i < 10; i++) await counts.increment(key);
      }),
    );
    await counts.flush();
    expect(await rowsOf(`SELECT sum(n) FROM ${table}`)).toEqual([{ sum: "300" }]);
  }

  test("a pool of one connection is enough", () => expectCounting(poolOf({ max: 1 })));

  test("PgBouncer in transaction mode works", async (context) => {
    needsPrograms(context, "pgbouncer");
    const bouncer = await startPgBouncer(server, "transaction");
    onTestFinished(() => bouncer.stop());
    await expectCounting(poolOf({ connectionString: bouncer.url }));
  });

  test("closing the cache saves even if the pool has ended", async () => {
    const table = await create("id int PRIMARY KEY");
    const own = poolOf({ host: "127.0.0.1", port: server.port, user: "app", database: "app", password });
    await open(table, {}, own).set(1, {});
    await own.end();
    await cache.close();
    expect(await all(table)).toHaveLength(1);
  });

  test("a save that is waiting for a connection survives the end of the pool", async () => {
    const table = await create("id int PRIMARY KEY");
    const own = poolOf({ max: 1 });
    const rows = open(table, {}, own);
    await rows.set(1, {});
    const busy = await own.connect();
    const flushed = rows.flush({ timeout: "10s" });
    await expect.poll(() => own.waitingCount).toBe(1);
    const ended = own.end();
    busy.release();
    await Promise.all([ended, flushed]);
    expect(await all(table)).toHaveLength(1);
  });

  test("a connection that is killed during a save causes no uncaught exception, and the save is repeated", async () => {
    const table = await create("id int PRIMARY KEY");
    await pool.query(`CREATE SEQUENCE attempts; CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF nextval('attempts') < 3 THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF; RETURN NEW; END $$;
      CREATE TRIGGER die BEFORE INSERT ON ${table} FOR EACH ROW EXECUTE FUNCTION die()`);
    const rows = open(table, {}, poolOf({}));
    await rows.set(1, {});
    await rows.flush({ timeout: "30s" });
    expect(await rowsOf(`SELECT id, last_value FROM ${table}, attempts`)).toEqual([
      { id: 1, last_value: "3" },
    ]);
  });
});
