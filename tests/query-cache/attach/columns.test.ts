/** Which writes a result survives, and what the log records for that. */
import { expect, test } from "vitest";
import { log, useServer } from "../shop.ts";
import { attach } from "./application.ts";

const { empty } = useServer();

const large = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500) i)";

async function openBlog(setUp = "") {
  const shop = await empty();
  await shop.sql(`
    CREATE TABLE posts (id int PRIMARY KEY, author_id int, "blogId" uuid, slug text UNIQUE, title text, body text, views int, rating float8, extra json);
    INSERT INTO posts SELECT id, id % 2, NULL, 'post-' || id, 'Title ' || id, 'Body', 0, 0.1, '{}' FROM generate_series(1, 4) id;
    CREATE TABLE tags (id serial PRIMARY KEY, post_id int REFERENCES posts, name text, salt text);
    INSERT INTO tags (post_id, name) VALUES (1, 'tea'), (1, 'milk'), (2, 'tea'); ${setUp}`);
  const app = await attach(shop, { tables: ["posts", "tags"] });
  const sorted = (rows: object[]) => rows.map((row) => JSON.stringify(row)).sort();
  /** Also checks the result. */
  const survives = async (query: string, write: string | (() => Promise<unknown>)): Promise<boolean> => {
    await app.cached(query);
    await (typeof write === "string" ? app.rows(write) : write());
    await app.cached("SELECT count(*) FROM posts WHERE id = 0");
    const isHit = await app.isHit(query);
    expect(sorted(await app.rows(query))).toEqual(sorted(await shop.sql(query)));
    return isHit;
  };
  return { ...shop, ...app, survives };
}

const edit = (assignment: string, ids: number | string = 1) =>
  `UPDATE posts SET ${assignment} WHERE id IN (${ids})`;
const saveTags = (rows: string, columns = "post_id, name") =>
  `BEGIN; DELETE FROM tags WHERE post_id = 1; INSERT INTO tags (${columns}) VALUES ${rows}; COMMIT`;

test.for([
  ["of an unused column", "SELECT id, title FROM posts", edit("body = 'x'"), edit("title = 'x'")],
  [
    "of an unused column of its own row",
    "SELECT title FROM posts WHERE id = 1",
    edit("views = 1"),
    edit("title = 'x'"),
  ],
  [
    "of an unused column in many rows",
    "SELECT title FROM posts",
    "UPDATE posts SET views = 1",
    "UPDATE posts SET title = 'Title 1'",
  ],
  [
    "that stores the same value",
    "SELECT title, extra FROM posts",
    edit("title = title, extra = '{}'"),
    edit("extra = '{ }'"),
  ],
  ["of an unused key", "SELECT title FROM posts", edit("slug = 'x'"), edit("slug = 'y', title = 'x'")],
  [
    "of any column, if it only counts",
    "SELECT count(*) FROM posts",
    edit("author_id = 5"),
    "DELETE FROM posts WHERE id = 4",
  ],
  [
    "of a column that a join doesn't use",
    "SELECT name FROM posts p JOIN tags ON p.id = post_id WHERE views = 0",
    edit("title = 'x'"),
    edit("views = 1"),
  ],
  [
    "of an unread output",
    "SELECT count(*) FROM (SELECT * FROM posts WHERE views = 0) p",
    edit("title = 'x'"),
    edit("views = 1"),
  ],
  [
    "of an unread output under DISTINCT",
    `SELECT DISTINCT "distinctAlias".p_id FROM (SELECT id AS p_id, title AS p_title FROM posts) "distinctAlias" ORDER BY p_id LIMIT 2`,
    edit("title = 'x'"),
    edit("id = 0", 4),
  ],
  [
    "of an unread output of a CTE",
    "WITH p AS (SELECT * FROM posts) SELECT a.views + b.views FROM p a, p b",
    edit("title = 'x'"),
    edit("views = 1"),
  ],
  [
    "of the select list of EXISTS",
    "SELECT name FROM tags WHERE EXISTS (SELECT * FROM posts WHERE views = 0)",
    edit("title = 'x'"),
    edit("views = 1"),
  ],
  [
    "of a row that only its first filter excludes",
    "SELECT title FROM posts WHERE id IN (1, 2) AND author_id = 1",
    edit("title = 'x'", 3),
    edit("title = 'x'"),
  ],
  [
    "of a row that only its second filter excludes",
    "SELECT title FROM posts WHERE id IN (1, 2) AND author_id = 1",
    edit("title = 'x'", 2),
    edit("author_id = 1", 2),
  ],
  [
    "of a row on another page",
    "SELECT id, title FROM posts ORDER BY views, id LIMIT 2",
    edit("title = 'x'", "3, 4"),
    edit("views = -1", 3),
  ],
  [
    "of a row that * doesn't show",
    "SELECT * FROM posts WHERE views + id < 3",
    edit("body = 'x'", 3),
    edit("body = 'x'"),
  ],
  [
    "of a row whose text key it doesn't show",
    "SELECT slug, body FROM posts ORDER BY id LIMIT 2",
    edit("body = 'x'", 3),
    edit("body = 'x'"),
  ],
  [
    "of a row that isn't joined",
    "SELECT p.id AS post, title FROM tags JOIN posts p ON p.id = post_id",
    edit("title = 'x'", 3),
    edit("title = 'x'", 2),
  ],
  [
    "of another group",
    "SELECT author_id, max(title) FROM posts GROUP BY author_id ORDER BY 1 LIMIT 1",
    edit("title = 'x'"),
    edit("title = 'x'", 2),
  ],
  [
    "that reinserts equal rows",
    "SELECT * FROM tags",
    saveTags("(2, 1, 'milk'), (1, 1, 'tea')", "id, post_id, name"),
    saveTags("(1, 'tea'), (1, 'milk')"),
  ],
  [
    "that reinserts rows with new keys",
    "SELECT name FROM tags WHERE post_id = 1",
    saveTags("(1, 'milk'), (1, 'tea')"),
    saveTags("(1, 'tea'), (1, 'milk ')"),
  ],
  [
    "that reinserts each row once",
    "SELECT count(*) FROM tags",
    saveTags("(1, 'tea'), (1, 'milk')"),
    saveTags("(1, 'tea'), (1, 'tea')"),
  ],
] as const)("a result survives a write %s", async ([, query, irrelevant, relevant]) => {
  const { survives } = await openBlog();
  expect([await survives(query, irrelevant), await survives(query, relevant)]).toEqual([true, false]);
});

test("a result survives another application's irrelevant writes, which a complete catch-up reads", async () => {
  const { survives, sql, queries } = await openBlog();
  const query = "SELECT p.id, title, name FROM posts p JOIN tags ON p.id = post_id";
  const repeated = (write: string) => async () => {
    for (let i = 0; i < 150; i++) await sql(`${edit("views = views + 1")}; ${write}`);
    await queries.sync();
  };
  expect(await survives(query, repeated(saveTags("(1, 'tea'), (1, 'milk')")))).toBe(true);
  expect(await survives(query, repeated(edit("title = views")))).toBe(false);
});

test("a group of a table with children has no witness, because its primary key needn't be unique", async () => {
  const { survives } = await openBlog(
    "CREATE TABLE drafts () INHERITS (posts); INSERT INTO drafts (id, slug, views) VALUES (1, 'draft', 0)",
  );
  const query = "SELECT slug, sum(views) FROM posts GROUP BY id";
  for (const table of ["drafts", "ONLY posts"])
    expect(await survives(query, `UPDATE ${table} SET views = 1 WHERE id = 1`)).toBe(false);
});

test("a change is found whatever the writer's settings are", async () => {
  const { survives } = await openBlog();
  const [query, lossy] = ["SELECT rating FROM posts", "BEGIN; SET LOCAL extra_float_digits = -15"];
  expect(await survives(query, `${lossy}; ${edit("rating = 0.11")}; COMMIT`)).toBe(false);
  const reinsert = "INSERT INTO posts VALUES (4, 0, NULL, 'post-4', 'Title 4', 'Body', 0, 0.11, '{}')";
  expect(await survives(query, `${lossy}; DELETE FROM posts WHERE id = 4; ${reinsert}; COMMIT`)).toBe(false);
});

test("a large value counts as changed, and the trigger doesn't fetch it", async () => {
  const { survives, sql } = await openBlog(edit(`body = ${large}`));
  expect(await survives("SELECT title FROM posts", edit("views = 1"))).toBe(true);
  expect(await survives("SELECT body FROM posts", edit("views = 2"))).toBe(false);
  const scans =
    "SELECT pg_stat_get_xact_numscans(indexrelid) FROM pg_index JOIN pg_class ON reltoastrelid = indrelid WHERE relname = 'posts'";
  await sql("BEGIN");
  const before = await sql(scans);
  await sql(`${edit("views = 3")}; ${edit("views = 4", "1, 2")}`);
  expect(await sql(scans)).toEqual(before);
  await sql("SELECT md5(body) FROM posts");
  expect(await sql(scans)).not.toEqual(before);
  await sql("COMMIT");
});

test("the columns after the hundredth count as changed", async () => {
  const { survives } = await openBlog(
    `ALTER TABLE tags ${Array.from({ length: 100 }, (_, i) => `ADD c${i} int`)}`,
  );
  expect(await survives("SELECT name FROM tags", "UPDATE tags SET c99 = 1")).toBe(true);
  expect(await survives("SELECT c99 FROM tags", "UPDATE tags SET c99 = 2")).toBe(false);
});

test.for(["ADD summary text", "DROP body", "RENAME body TO content"])(
  "after %s, an update changes all columns of its rows until install()",
  async (change) => {
    const { survives, rows, queries } = await openBlog();
    await rows(`ALTER TABLE posts ${change}`);
    expect(await survives("SELECT title FROM posts", edit("views = 1"))).toBe(false);
    expect(await survives("SELECT * FROM posts WHERE id = 2", edit("views = 2"))).toBe(true);
    await queries.install();
    expect(await survives("SELECT title FROM posts", edit("views = 3"))).toBe(true);
  },
);

test("a write to a column that another application has just added shows at once", async () => {
  const { survives, sql, rows } = await openBlog();
  const write = async () => {
    await sql("ALTER TABLE posts ADD summary text");
    await rows(edit("summary = 'x'"));
  };
  expect(await survives("SELECT * FROM posts WHERE id = 1", write)).toBe(false);
});

test("columns may have any name and type", async () => {
  const names = [
    "changed",
    "previous",
    "hashes",
    "details",
    "may_log",
    "old",
    "UPDATE",
    "a%s",
    "$body$",
    "it's",
    "{a,b}",
  ];
  const columns = names.map((name) => `ADD "${name}" int DEFAULT 0`);
  const { survives } = await openBlog(
    `ALTER TABLE tags ${columns}, ADD place point, ADD page xml, ADD amount numeric DEFAULT 1.0`,
  );
  for (const name of names)
    for (const rows of ["id = 1", "true"]) {
      const write = `UPDATE tags SET "${name}" = "${name}" + 1 WHERE ${rows}`;
      expect([
        await survives("SELECT name FROM tags", write),
        await survives(`SELECT "${name}" FROM tags`, write),
      ]).toEqual([true, false]);
    }
  expect(await survives("SELECT amount FROM tags", "UPDATE tags SET amount = 1.00")).toBe(false);
  await survives("SELECT name FROM tags", saveTags("(1, 'tea')"));
  expect(await survives("SELECT name FROM tags", saveTags("(1, 'tea')"))).toBe(true);
});

test("the log has unsalted hashes only of keys and of columns that are named like one", async () => {
  const { sql } = await openBlog();
  expect(
    await sql(
      "SELECT DISTINCT convert_from(btrim(tgargs, '\\x00'), 'UTF8')::json::text AS columns FROM pg_trigger WHERE tgname ~ '^ringcache' ORDER BY 1",
    ),
  ).toEqual([{ columns: '["author_id", "blogId", "id", "slug"]' }, { columns: '["id", "post_id"]' }]);
  await sql(edit("views = 5"));
  for (const _ of [1, 2])
    await sql("BEGIN; DELETE FROM tags WHERE id = 3; INSERT INTO tags VALUES (3, 2, 'tea'); COMMIT");
  const entries = await sql(`SELECT details[3:] AS items FROM ${log} WHERE xid > '0' ORDER BY xid`);
  const [update, deleted, inserted, deletedAgain] = entries.map(({ items }) => items);
  expect([update, inserted]).toEqual([["views"], deleted]);
  for (const start of [0, 16])
    expect(deletedAgain[0].substr(start, 16)).not.toBe(deleted[0].substr(start, 16));
  expect(await sql("SELECT current_setting('ringcache.salt') AS salt")).toEqual([{ salt: "" }]);
});
