/** MERGE, for which PostgreSQL fills the transition tables of a partitioned table wrongly. */
import { beforeEach, expect, test } from "vitest";
import { hidesMerges } from "../../src/query-cache/install/trigger-sql.ts";
import { invalidatedBy, type Shop, useServer } from "./shop.ts";

const { empty } = useServer();
const create = "CREATE TABLE orders (id int, region int)";
const layouts = {
  ordinary: create,
  partitioned: `${create} PARTITION BY RANGE (region);
    CREATE TABLE low PARTITION OF orders FOR VALUES FROM (0) TO (10) PARTITION BY LIST (region);
    CREATE TABLE first PARTITION OF low FOR VALUES IN (1); CREATE TABLE rest PARTITION OF low DEFAULT;
    CREATE TABLE high (region int, id int); ALTER TABLE orders ATTACH PARTITION high DEFAULT`,
  inherited: `${create}; CREATE TABLE child (note text, region int, id int); ALTER TABLE child INHERIT orders`,
};
const move = "MERGE INTO orders USING (VALUES (1)) s (n) ON id = n WHEN MATCHED THEN UPDATE SET region = 2";
const [one, three, whole] = [{ orders: { id: 1 } }, { orders: { id: 3 } }, { orders: true }] as const;

let shop: Shop;
let version: number;

beforeEach(async (context) => {
  shop = await empty();
  version = Number((await shop.sql("SHOW server_version_num"))[0].server_version_num);
  if (version < 150_000) context.skip("MERGE needs PostgreSQL 15");
});

async function watch(layout: keyof typeof layouts) {
  const fill = `TRUNCATE orders; INSERT INTO orders VALUES (5, 1);
    INSERT INTO ${layout === "inherited" ? "child" : "orders"} (id, region) VALUES (1, 1), (3, 3), (4, 14), (6, 16)`;
  await shop.sql(`${layouts[layout]}; ${fill}`);
  const queries = shop.open({ tables: { orders: ["id", "region"] } });
  await queries.install();
  return { queries, fill };
}

test.each([
  ["directly", "", move],
  ["on a partition", "", move.replace("MERGE INTO orders", "/* UPDATE */merge into low")],
  ["with EXPLAIN ANALYZE", "", `EXPLAIN ANALYZE ${move}`],
  ["as a prepared statement", `PREPARE p AS ${move}`, "EXECUTE p"],
  ["in an SQL function", `CREATE FUNCTION f() RETURNS void LANGUAGE sql AS '${move}'`, "SELECT f()"],
  ["in a procedure", `CREATE PROCEDURE p() LANGUAGE plpgsql AS 'BEGIN ${move}; END'`, "CALL p()"],
  [
    "in a trigger",
    `CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${move}; RETURN NULL; END';
      CREATE TRIGGER t AFTER UPDATE ON products EXECUTE FUNCTION f()`,
    "UPDATE products SET price = 0",
  ],
])(
  "a MERGE that runs %s invalidates the row that it moves to another partition",
  async (_, setUp, statement) => {
    const { queries } = await watch("partitioned");
    await shop.sql(setUp);
    const reads = [one, { orders: { region: 1 } }, { orders: { region: 2 } }, whole];
    expect(await invalidatedBy(queries, () => shop.sql(statement), reads)).toEqual(reads);
  },
);

test("a driver's named UPDATE of a partitioned table spares other rows, unlike its named MERGE", async () => {
  const { queries } = await watch("partitioned");
  const client = await shop.connect();
  const after = (name: string, text: string, region: number) =>
    invalidatedBy(queries, () => client.query({ name, text, values: [region] }), [one, three]);
  for (let round = 0; round < 2; round++) {
    expect(await after("a", move.replace("= 2", "= $1"), 2)).toEqual([one, three]);
    expect(await after("b", "UPDATE orders merged SET region = $1 WHERE id = 1", 1)).toEqual([one]);
  }
});

test.each(["ordinary", "partitioned", "inherited"] as const)(
  "every combination of MERGE actions invalidates the rows that it changes in a table that is %s",
  async (layout) => {
    const { queries, fill } = await watch(layout);
    const actions = [
      "WHEN MATCHED AND id = 1 THEN UPDATE SET region = 11",
      "WHEN MATCHED AND id = 3 THEN UPDATE SET region = 7",
      "WHEN MATCHED AND id = 4 THEN DELETE",
      "WHEN NOT MATCHED THEN INSERT VALUES (n, 12)",
      ...(version < 170_000 ? [] : ["WHEN NOT MATCHED BY SOURCE AND id = 6 THEN UPDATE SET region = 8"]),
    ];
    const [{ hides }] = await shop.sql(`SELECT ${hidesMerges} AS hides`);
    const regions = [1, 3, 7, 8, 11, 12, 14, 16];
    const reads = regions.map((region) => ({ orders: { region } }));
    const contents = () =>
      shop.sql(
        `SELECT ARRAY(SELECT id FROM orders WHERE region = r ORDER BY id)::text AS ids FROM unnest(ARRAY[${regions}]) r`,
      );
    // A nested loop keeps the source's order, so that the insert precedes other actions.
    await shop.sql("SET enable_hashjoin = off; SET enable_mergejoin = off");
    for (let mask = 1; mask < 2 ** actions.length; mask++) {
      const chosen = actions.filter((_, i) => mask & (1 << i)).join(" ");
      await shop.sql(fill);
      const before = await contents();
      const merge = () => shop.sql(`MERGE INTO orders USING generate_series(1, 4) n ON id = n ${chosen}`);
      const invalidated = await invalidatedBy(queries, merge, reads);
      const after = await contents();
      const changed = reads.filter((_, i) => before[i].ids !== after[i].ids);
      expect(invalidated, chosen).toEqual(
        hides || (layout === "partitioned" && chosen.includes("UPDATE")) ? reads : changed,
      );
    }
  },
);
