/** Tools that make the database match a model, with and without the settings of docs/guides/queries.md. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { installDevelopmentTools, projectWith } from "../support/processes/development-project.ts";
import { filesOf, recipe } from "../support/recipes.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { invalidatedBy, seven, useServer } from "./shop.ts";

const { empty } = useServer();
let tools: string;

beforeAllWith(["postgres"], () => {
  tools = installDevelopmentTools("schema-tools");
});

const models = {
  "package.json": '{ "type": "module" }',
  "schema.js": `import { integer, pgTable } from "drizzle-orm/pg-core";
    export const products = pgTable("products", { id: integer().primaryKey(), stock: integer() });`,
  "entities.js": `import { defineEntity, p } from "@mikro-orm/core";
    const properties = { id: p.integer().primary().autoincrement(false), stock: p.integer().nullable() };
    export const entities = [defineEntity({ name: "Product", tableName: "products", properties })];`,
  "update.js": `import { MikroORM } from "@mikro-orm/postgresql";
    import config from "./mikro-orm.config.js";
    const orm = await MikroORM.init(config);
    await orm.schema.update().finally(() => orm.close());`,
};

test.each([
  ["drizzle-kit push", "drizzle-kit push --force", recipe("Schema tools")],
  ["MikroORM's schema update", "node update.js", recipe("Schema tools", 1)],
])("%s leaves the log and the triggers alone only with the manual's settings", async (_, command, config) => {
  const { open, sql, urlFor } = await empty();
  await sql("DROP TABLE products, categories; CREATE TABLE products (id int PRIMARY KEY)");
  const queries = open({ tables: { products: ["id"] } });
  await queries.install();
  const runWith = (text: string) =>
    promisify(execFile)("sh", ["-c", command], {
      cwd: projectWith(tools, { ...models, ...filesOf(text) }),
      env: { ...process.env, DATABASE_URL: urlFor(), PATH: `${join(tools, ".bin")}:${process.env.PATH}` },
    });

  await runWith(config);
  const insert = () => sql("INSERT INTO products (id, stock) VALUES (7, 1)");
  expect(await invalidatedBy(queries, insert, [seven, { products: { id: 8 } }])).toEqual([seven]);

  const failure = await runWith(config.replace(/^ +schema(Filter|Generator):.*/m, "")).catch(
    (error) => error,
  );
  expect(failure.stdout + failure.stderr).toMatch(/(Confirm data loss|cannot drop).*ringcache/);
});
