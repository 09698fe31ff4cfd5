/** `attach` on other PostgreSQL servers than the usual one. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { LogChecks } from "../../../src/query-cache/attach/log-checks.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { ledgerOf, seven, useServer, watched, withStandby } from "../shop.ts";
import { attach, bySeven } from "./application.ts";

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

  test("a write to a table in except is checked, and the ledger has that table", async () => {
    const shop = await empty();
    await shop.sql("CREATE TABLE sessions AS SELECT 0 AS n");
    const app = await attach(shop, { tables: "auto", except: ["sessions"] });
    const conclude = vi.spyOn(LogChecks.prototype, "conclude");
    onTestFinished(() => conclude.mockRestore());
    const write = () => app.rows("UPDATE sessions SET n = n + 1");
    const answer = () =>
      app
        .cached(bySeven)
        .then(write)
        .then(() => conclude.mock.lastCall?.[1]?.[0]);
    await expect.poll(answer, { timeout: 30_000 }).toEqual(expect.any(String));
    await shop.sql("UPDATE products SET price = 11");
    expect(await write().then(() => app.rows(bySeven))).toEqual([{ price: 11 }]);
    await app.review();
    expect(await ledgerOf(shop)).toMatchObject([{ except: [{ relation: "sessions" }] }]);
  });

  test("a result survives irrelevant updates and reinserted rows", async () => {
    const app = await attach(await empty());
    const prices = "SELECT price FROM products ORDER BY price";
    await app.cached(prices);
    await app.rows(`UPDATE products SET category_id = 2 WHERE id = 7; UPDATE products SET category_id = 1;
      DELETE FROM products WHERE id = 8; INSERT INTO products VALUES (9, 1, 20)`);
    await app.cached("SELECT FROM categories");
    expect(await app.isHit(prices)).toBe(true);
    await app.rows("UPDATE products SET price = 1");
    expect(await app.rows(prices)).toEqual([{ price: 1 }, { price: 1 }]);
  });

  // That server is PostgreSQL 18.
  if (program === "pgvector")
    test("a virtual column follows the columns that it is computed from, and so does a stored one that replaces it", async () => {
      const shop = await empty();
      await shop.sql("ALTER TABLE products ADD half int GENERATED ALWAYS AS (price / 2) VIRTUAL");
      const app = await attach(shop);
      const half = "SELECT half FROM products WHERE id = 7";
      await app.cached(half);
      await app.rows("UPDATE products SET price = 100");
      expect(await app.rows(half)).toEqual([{ half: 50 }]);
      await shop.sql("ALTER TABLE products DROP half, ADD half int");
      await app.queries.install();
      await app.cached(half);
      await app.rows("UPDATE products SET half = 7");
      expect(await app.rows(half)).toEqual([{ half: 7 }]);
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

test("PostgreSQL 13 can only drop triggers, so beside a standby the status advises that instead", async (context) => {
  needsPrograms(context, "postgres-13");
  const { shop, standby, replicated, startReport } = await withStandby("postgres-13");
  const first = await attach(shop, { tables: "auto" });
  for (const sql of [bySeven, "TABLE categories"]) await first.cached(sql);
  await first.queries.close();
  await shop.sql("ALTER TABLE categories ADD note text");
  await startReport();
  const app = await attach(shop, { tables: "auto", except: ["products"] });
  const advice = () => app.queries.status().tables!.map((table) => table.advice);
  await expect
    .poll(() => advice().sort().join(), { timeout: 20_000 })
    .toMatch(/uninstall\(\["public.products"]\).*install\(\["public.categories"]\).*standby/);
  expect(await watched(shop)).toEqual(["categories", "products"]);
  await replicated();

  await standby.stop();
  await attach(shop, { tables: "auto", except: ["products"] });
  await expect.poll(() => watched(shop), { timeout: 20_000 }).toEqual(["categories"]);
});

describe("on a server that hides some rows of a MERGE from triggers", () => {
  const { empty } = useServer({ program: "postgres-17.7" });
  const merge = "MERGE INTO products USING (VALUES (7)) s (n) ON id = n WHEN MATCHED THEN";
  const beside = `WITH other AS (UPDATE products SET price = 21 WHERE id = 8) ${merge} UPDATE SET price = 11`;

  test.for([
    ["beside a write in WITH", beside],
    [
      "in WITH beside a write",
      `WITH other AS (${merge} UPDATE SET price = 11) UPDATE products SET price = 21 WHERE id = 8`,
    ],
    ["in a function", "SELECT f()"],
    ["in a DO block", `DO $$BEGIN ${beside}; END$$`],
    ["as a prepared statement", "EXECUTE p"],
    ["with a cascade", `${merge} DELETE`],
  ])("a MERGE %s invalidates its rows, and a plain write still spares the others", async ([, sql]) => {
    const shop = await empty();
    await shop.sql(`ALTER TABLE products ADD parent int REFERENCES products ON DELETE CASCADE;
      UPDATE products SET parent = 7 WHERE id = 8; CREATE FUNCTION f() RETURNS void LANGUAGE sql AS '${beside}';
      PREPARE p AS ${beside}`);
    const app = await attach(shop);
    const computed = () =>
      app.queries.getOrSet("price", () => app.rows(bySeven), { ttl: "1h", reads: seven });
    await app.cached(bySeven);
    await app.rows("UPDATE products SET price = 22 WHERE id = 8");
    await app.cached("TABLE categories");
    expect(await app.isHit(bySeven)).toBe(true);
    await computed();
    await shop.sql(sql!);
    await app.queries.sync();
    const rows = sql!.endsWith("DELETE") ? [] : [{ price: 11 }];
    expect([await app.rows(bySeven), await computed()]).toEqual([rows, rows]);
  });
});

describe("with PostGIS", () => {
  const { empty } = useServer({ program: "postgres-postgis" });

  async function withPlaces() {
    const shop = await empty();
    await shop.admin("CREATE EXTENSION postgis");
    await shop.sql(`CREATE TABLE places (id int PRIMARY KEY, geom geometry(Point, 4326), geog geography, at timestamptz);
      CREATE INDEX ON places USING gist (geom); INSERT INTO places VALUES (1, 'POINT(1 2)', 'POINT(1 2)', to_timestamp(0))`);
    return { shop, app: await attach(shop, { tables: ["places"] }) };
  }

  test("the functions that applications commonly use are cached", async () => {
    const { app } = await withPlaces();
    for (const list of [
      "ST_AsGeoJSON(geom), ST_AsGeoJSON(geog)::json, geom::jsonb, ST_AsText(geom), ST_AsEWKB(geom), ST_X(geom)",
      "ST_DWithin(geog, ST_MakePoint(1, 2)::geography(Point, 4326), 10), ST_Distance(geog, geom::geography)",
      "geom && ST_MakeEnvelope(0, 0, 3, 3, 4326), geom <-> ST_SetSRID(ST_Point(0, 0), 4326), ST_Contains(ST_Buffer(geom, 1), geom)",
      "ST_GeomFromGeoJSON(ST_AsGeoJSON(geom)), ST_GeomFromText('POINT(0 0)'), (ST_Dump(geom)).geom",
      "ST_Extent(geom), ST_Union(geom), ST_Collect(geom), ST_AsMVT(p)",
    ])
      await app.cached(`SELECT ${list} FROM places p`);
    await app.expectRefused(
      "SELECT ST_GeneratePoints(ST_Buffer(geom, 1), 1) FROM places",
      "function st_generatepoints",
    );
  });

  test("ST_AsGeoJSON of a row follows writes and the time zone", async () => {
    const { app } = await withPlaces();
    const feature = async () => (await app.cached("SELECT ST_AsGeoJSON(p.*)::json AS f FROM places p"))[0].f;
    expect((await feature()).geometry.coordinates).toEqual([1, 2]);
    await app.rows("UPDATE places SET geom = 'POINT(3 4)'");
    expect((await feature()).geometry.coordinates).toEqual([3, 4]);
    await app.rows("SET TIME ZONE 'Asia/Tokyo'");
    expect((await feature()).properties.at).toBe("1970-01-01T09:00:00+09:00");
  });

  const rename = "UPDATE spatial_ref_sys SET auth_name = 'OWN' WHERE srid = 4326";
  const crs = "SELECT ST_AsGeoJSON(geom, 9, 2)::json #>> '{crs,properties,name}' AS name FROM places";

  test.each(["ST_AsGeoJSON(geom, 9, 2)", "ST_AsGML(geom)", "ST_AsGML(geog)", "geom::jsonb", "to_json(p)"])(
    "%s follows another writer's change of spatial_ref_sys",
    async (expression) => {
      const { shop, app } = await withPlaces();
      const text = `SELECT (${expression})::text AS text FROM places p`;
      expect((await app.cached(text))[0].text).toContain("EPSG:4326");
      await shop.admin(rename);
      await app.queries.sync();
      expect((await app.cached(text))[0].text).toContain("OWN:4326");
    },
  );

  test.each([
    ["short", rename],
    ["long", `${rename} AND srtext <> '${"x".repeat(3_000)}'`],
  ])("a %s write to spatial_ref_sys shows at once in every process", async (_, write) => {
    const { shop, app } = await withPlaces();
    await shop.admin("GRANT UPDATE ON spatial_ref_sys TO app");
    const other = await attach(shop, { tables: ["places"] });
    for (const name of ["A", "B", "C"]) {
      for (const each of [app, other]) await each.cached(crs);
      await app.rows(write.replace("OWN", name));
      for (const each of [other, app]) expect(await each.rows(crs)).toEqual([{ name: `${name}:4326` }]);
    }
  });

  test.each([
    "ST_AsText(ST_Transform(ST_SetSRID(geom, 990000), 990001))",
    "ST_Distance(ST_SetSRID(geom, 990000)::geography, ST_Point(0, 0, 990000)::geography)",
    "ST_SetSRID(geom, 990000)::geography <-> ST_Point(0, 0, 990000)::geography",
  ])("a connection that remembers a changed projection doesn't share %s", async (expression) => {
    const { shop, app } = await withPlaces();
    await shop.admin(`INSERT INTO spatial_ref_sys (srid, proj4text)
      VALUES (990000, '+proj=longlat +R=6000000'), (990001, '+proj=merc +R=6000000')`);
    await app.queries.sync();
    const text = `SELECT ${expression} AS value FROM places`;
    const old = await app.connect();
    const before = await app.cached(text, old);
    await shop.admin(
      "UPDATE spatial_ref_sys SET proj4text = replace(proj4text, '6', '3') WHERE srid >= 990000",
    );
    const early = await app.connect();
    await app.queries.sync();
    const after = await shop.admin(text);
    expect(after).not.toEqual(before);
    expect(await app.cached(text, old)).toEqual(before);
    expect(await app.cached(text, early)).toEqual(after);
    expect(await app.cached(text, await app.connect())).toEqual(after);
    const late = await app.connect();
    await app.cached("SELECT id FROM places", late);
    expect(await app.isHit(text, late)).toBe(true);
  });

  test("if ringcache may not read spatial_ref_sys, only statements without PostGIS are cached", async () => {
    const { shop, app } = await withPlaces();
    await shop.admin("REVOKE SELECT ON spatial_ref_sys FROM PUBLIC");
    await app.queries.sync();
    await app.expectRefused("SELECT to_json(id) FROM places", "column of the type geometry");
    const products = await attach(shop);
    await products.cached(bySeven);
    await products.expectRefused("SELECT ST_AsGML(ST_Point(id, id)) FROM products", "function st_");
  });

  test("immutable functions that read other tables aren't cached", async () => {
    const { shop, app } = await withPlaces();
    await shop.admin(`CREATE EXTENSION address_standardizer; CREATE EXTENSION address_standardizer_data_us;
      CREATE EXTENSION postgis_tiger_geocoder CASCADE; CREATE EXTENSION postgis_raster;
      GRANT USAGE ON SCHEMA tiger TO app; GRANT SELECT ON ALL TABLES IN SCHEMA tiger, public TO app`);
    await app.rows("SET search_path = public, tiger");
    await app.queries.sync();
    const raster = "ST_AddBand(ST_MakeEmptyRaster(1, 1, 0, 0, 1), '8BUI'::text)";
    for (const [name, list] of Object.entries({
      standardize_address: "'us_lex', 'us_gaz', 'us_rules', id || ' Main St', 'Boston MA'",
      normalize_address: "id || ' Main St, Boston MA'",
      is_pretype: "'Hwy'",
      st_mapalgebra: `${raster}, 1, NULL, '(SELECT max(price) FROM products)'`,
    }))
      await app.expectRefused(`SELECT ${name}(${list})::text FROM places`, `function ${name}`);
    await app.cached("SELECT parse_address(id || ' Main St')::text, ST_X(geom) FROM places");
  });
});
