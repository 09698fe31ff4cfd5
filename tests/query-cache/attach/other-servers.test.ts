/** `attach` on other PostgreSQL servers than the usual one. */
import { describe, expect, test } from "vitest";
import { useServer } from "../shop.ts";
import { attach } from "./application.ts";

describe.each(["postgres-13", "pgvector"])("on the server %s", (program) => {
  const { empty } = useServer({ program });

  test("the functions that have a syntax of their own are cached", async () => {
    const app = await attach(await empty());
    const at = "to_timestamp(id)";
    for (const expression of [
      `EXTRACT(year FROM ${at})`,
      `${at} AT TIME ZONE 'UTC'`,
      `(${at}, ${at}) OVERLAPS (${at}, ${at})`,
      "OVERLAY(name PLACING 'a' FROM 1), POSITION('a' IN name), SUBSTRING(name FROM 1 FOR 2)",
      "TRIM(LEADING 'a' FROM name), TRIM(TRAILING FROM name), TRIM(name)",
      "NORMALIZE(name), name IS NORMALIZED, name SIMILAR TO 'a', name LIKE 'a' ESCAPE '!'",
      "json_object('{a,b}'), '1'::json",
    ])
      await app.cached(`SELECT ${expression} FROM categories`);
  });

  if (program === "pgvector")
    test("a new connection that sets hnsw.ef_search doesn't get the rows of another session", async () => {
      const shop = await empty();
      await shop.admin("CREATE EXTENSION vector");
      await shop.sql(`CREATE TABLE items AS SELECT id, ARRAY[id, id % 7, id % 13]::vector(3) AS embedding FROM generate_series(1, 5000) id;
        CREATE INDEX ON items USING hnsw (embedding vector_l2_ops); ANALYZE items`);
      const app = await attach(shop, { tables: ["items"] });
      const nearest = "SELECT id FROM items ORDER BY embedding <-> '[1,2,3]' LIMIT 100";
      expect(await app.cached(nearest)).toHaveLength(40);
      const thorough = await app.connect();
      await thorough.query("SET hnsw.ef_search = 200");
      expect(await app.rows(nearest, thorough)).toHaveLength(100);
      expect(await app.cached(nearest, thorough)).toHaveLength(100);
      expect(await app.rows(nearest, await app.connect())).toHaveLength(40);
    });
});
