/** The recipes of docs/guides/queries.md and docs/guides/query-results.md, as printed, in two processes. */
import { execFile } from "node:child_process";
import { existsSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { filesOf, recipe } from "../../support/recipes.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { sectionOf } from "../../support/runbook.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { driver, twoProcessesIn } from "./recipe-process.ts";

const createTable = `SET ROLE app;
  CREATE TABLE products (id int PRIMARY KEY, category_id int, name text, updated_at timestamptz)`;

const drizzleSchema = (moreColumns = ""): string => `
  import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";
  export const products = pgTable("products", {
    id: integer().primaryKey(), categoryId: integer("category_id"), name: text(), updatedAt: timestamp("updated_at"),
    ${moreColumns}
  });`;

const prismaSchema = `
  generator client {
    provider = "prisma-client"
    output   = "generated/prisma"
  }
  datasource db {
    provider = "postgresql"
  }
  model Product {
    id         Int      @id
    categoryId Int      @map("category_id")
    name       String
    updatedAt  DateTime @map("updated_at") @db.Timestamptz
    @@map("products")
  }`;

let tools: string;
let postgres: PostgresServer;

beforeAllWith(["postgres"], () => {
  // Prisma's install script downloads its migration engine from outside the registry.
  tools = installDevelopmentTools("query-recipes", ["--ignore-scripts"]);
});

beforeEach(async () => {
  postgres = await PostgresServer.start();
  return () => postgres.stop();
});

function projectFor(text: string, files: Record<string, string> = {}): string {
  const project = projectWith(tools, {
    "package.json": '{ "type": "module" }',
    "app.mjs": `${text}import { cache } from "./queries.mjs";${driver}`,
    ...filesOf(recipe("Caching computed results")),
    ...files,
  });
  symlinkSync(join(tools, ".bin"), join(project, "node_modules", ".bin"));
  return project;
}

async function shell(cwd: string, script: string): Promise<string> {
  const env = { ...process.env, DATABASE_URL: postgres.url };
  return (await promisify(execFile)("sh", ["-ec", script], { cwd, env })).stdout;
}

/** Results are cached, a hit equals a miss, both processes see their own writes and those of others, and a failed `sync()` fails no write. */
async function expectToFollowDatabase(project: string): Promise<void> {
  await postgres.sql("INSERT INTO products VALUES (1, 7, 'Kettle', now())");
  const [one, other] = await twoProcessesIn(project, [`DATABASE_URL=${postgres.url}`]);
  await one.evaluate("queries.sync()");
  await other.evaluate("queries.sync()");
  const inspected = "(await import('node:util')).inspect(await productsIn(7))";
  const miss = await one.evaluate(inspected);
  // `inspect` prints a Date without quotes.
  expect(miss).toMatch(/name: 'Kettle',\s+updated\w+: \d{4}-/);
  const withoutQuery = `(await import('node:util')).inspect(
    await queries.getOrSet("products:7", () => undefined, { ttl: "1h", reads: { products: { category_id: 7 } } }))`;
  for (const app of [one, other])
    await expect.poll(() => app.evaluate(`[${inspected}, ${withoutQuery}]`)).toEqual([miss, miss]);

  await one.evaluate("rename(1, 'Teapot')");
  for (const app of [other, one])
    expect(await app.evaluate("productsIn(7)")).toMatchObject([{ name: "Teapot" }]);

  await postgres.sql("UPDATE products SET category_id = 8");
  for (const app of [one, other]) {
    await expect.poll(() => app.evaluate("productsIn(7)")).toEqual([]);
    await expect.poll(() => app.evaluate("queries.status()")).toMatchObject({ warnings: [] });
  }

  // The triggers can still write the log, but sync() can't read it.
  await postgres.sql("REVOKE SELECT ON ringcache.ringcache_changes FROM app");
  expect(await one.evaluate("queries.sync().catch(({ code }) => code)")).toBe("DATABASE_REFUSED");
  expect(await one.evaluate("rename(1, 'Jug').catch(String)")).toBeUndefined();
  expect(await postgres.sql("SELECT name FROM products")).toEqual([{ name: "Jug" }]);
  await expect.poll(() => one.program.stderr).toContain("code: 'DATABASE_REFUSED'");
  for (const app of [one, other])
    await expect.poll(() => app.evaluate("productsIn(8)")).toMatchObject([{ name: "Jug" }]);
  await postgres.sql("GRANT SELECT ON ringcache.ringcache_changes TO app");

  // A pool without an error listener ends the process when it loses an idle connection.
  await one.evaluate("rename(1, 'Cup')");
  await postgres.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'");
  await expect.poll(() => one.evaluate("rename(1, 'Mug').catch(String)")).toBeUndefined();
  await expect.poll(() => one.evaluate("queries.sync().catch(String)")).toBeUndefined();
}

const flagInReadme = /```sh\n(.*?)```/s.exec(sectionOf("../README.md", "To take load off PostgreSQL"))![1]!;
const server = `import { createServer } from "node:http"; import pg from "pg";
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
  const server = createServer(async (request, response) => {
    if (request.url === "/stop") return response.end(() => process.exit());
    response.end(JSON.stringify((await pool.query("SELECT name FROM products")).rows));
  }).listen(process.env.PORT, "127.0.0.1");`;

test("the flag caches an unchanged application, the status says so, and undoing it leaves nothing behind", async () => {
  expect(flagInReadme).toBe(recipe("Caching SQL queries"));
  await postgres.sql(`${createTable}; INSERT INTO products VALUES (1, 7, 'Kettle')`);
  const countObjects = () =>
    postgres.sql(`SELECT (SELECT count(*) FROM pg_namespace) AS schemas, (SELECT count(*) FROM pg_proc) AS functions,
      (SELECT count(*) FROM pg_trigger) AS triggers, (SELECT count(*) FROM pg_class) AS relations`);
  const [before, port, project] = [
    await countObjects(),
    await freePort(),
    projectFor("", { "app.js": server }),
  ];
  const running = shell(project, `PORT=${port} ${flagInReadme.replace("postgres://…", "$DATABASE_URL")}`);
  const get = (path: string) => fetch(`http://127.0.0.1:${port}${path}`).then((response) => response.text());
  onTestFinished(() =>
    get("/stop").then(
      () => {},
      () => {},
    ),
  );
  const [status, dashboard] = recipe("Seeing what it does").split("\n") as [string, string];
  expect(dashboard).toBe(status.replace("status", "dashboard"));
  const command = status.replace("npx ringcache", "node node_modules/ringcache/dist/cli/main.js");
  await vi.waitFor(
    async () => {
      for (let i = 0; i < 5; i++) expect(await get("/")).toBe('[{"name":"Kettle"}]');
      expect(await shell(project, command)).toMatch(/public\.products +[1-9]/);
    },
    { timeout: 60_000 },
  );
  await get("/stop");
  await running;

  await shell(project, recipe("Undoing it"));
  expect(await countObjects()).toEqual(before);
});

test("the file of the guide caches the queries of an unchanged application", async () => {
  await postgres.sql(`${createTable}; INSERT INTO products VALUES (1, 7, 'Kettle')`);
  const project = projectFor("", {
    ...filesOf(recipe("Setting it up in code")),
    "app.mjs": `import pg from "pg"; import { cache, queries } from "./cache.mjs";
      const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on("error", () => {});${driver}`,
  });
  const [one, other] = await twoProcessesIn(project, [
    `DATABASE_URL=${postgres.url}`,
    "NODE_OPTIONS=--import ./cache.mjs",
  ]);
  const read = "(await pool.query('SELECT name FROM products')).rows";
  await expect.poll(() => other.evaluate(`${read}, queries.status().attached.hits`)).toBeGreaterThan(0);
  await one.evaluate(`void await pool.query("UPDATE products SET name = 'Teapot'")`);
  expect(await other.evaluate(read)).toEqual([{ name: "Teapot" }]);
});

const unchangedApplication = `import pg from "pg";
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
  const { queries } = await import("./cache.mjs");
  const untilHit = async () => {
    while (queries.status().attached.hits === 0) await pool.query("TABLE products");
  };`;

test("the file of the guide lets an application migrate an empty database, and caches from the next start", async () => {
  const project = projectFor("", {
    ...filesOf(recipe("Setting it up in code")),
    "migrate.mjs": `${unchangedApplication} await pool.query("CREATE TABLE products (id int)"); await pool.end();`,
    "app.mjs": `${unchangedApplication} await untilHit(); await pool.end(); console.log("hit");`,
  });
  expect(await shell(project, "node --import ./cache.mjs migrate.mjs 2>&1")).toContain(
    `the table "products" doesn't exist`,
  );
  expect(await shell(project, "node --import ./cache.mjs app.mjs 2>&1")).toBe("hit\n");
});

test("the file of the guide lets an application start while the database is down, and caches once it is back", async () => {
  await postgres.sql(createTable);
  await postgres.terminate();
  const project = projectFor("", {
    ...filesOf(recipe("Setting it up in code")),
    "app.mjs": `${unchangedApplication}
      (await import("node:fs")).writeFileSync("started", "");
      while (!(await pool.query("SELECT").catch(() => false))) await new Promise((resolve) => setTimeout(resolve, 50));
      await untilHit(); await pool.end(); console.log("hit");`,
  });
  const running = shell(project, "node --import ./cache.mjs app.mjs").catch(String);
  await expect.poll(() => existsSync(join(project, "started"))).toBe(true);
  await postgres.restart();
  expect(await running).toBe("hit\n");
});

test("a hot reload of the guide's file, also with the package, leaves one attachment and one connection", async () => {
  await postgres.sql(createTable);
  const project = projectFor("", {
    ...filesOf(recipe("Setting it up in code")),
    "app.mjs": `${unchangedApplication}
      const count = async () => (await pool.query("SELECT FROM pg_stat_activity WHERE usename = 'app'")).rowCount;
      await untilHit();
      const [before, query] = [await count(), pg.Client.prototype.query];
      for (let i = 0; i < 10; i++) for (const file of ["cache", "bundle"]) await import(\`./\${file}.mjs?\${i}\`);
      const { cache } = await import("./cache.mjs");
      const { query_caches } = await cache.status();
      console.log(query_caches.length, pg.Client.prototype.query === query);
      if (query_caches.length === 1) while ((await count()) > before);
      await pool.end();`,
  });
  await build({
    entryPoints: [join(project, "cache.mjs")],
    outfile: join(project, "bundle.mjs"),
    ...{ bundle: true, platform: "node", format: "esm", external: ["pg"] },
  });
  expect(await shell(project, "node app.mjs 2>&1")).toBe("1 true\n");
});

test("queries through pg follow the database", async () => {
  await postgres.sql(createTable);
  await expectToFollowDatabase(projectFor(recipe("Caching computed results", 1)));
});

test("queries through Drizzle follow the database after a migration with installSql() and a later push", async () => {
  const project = projectFor(recipe("Drizzle"), {
    "schema.js": drizzleSchema(),
    "drizzle.config.json": JSON.stringify({
      dialect: "postgresql",
      schema: "schema.js",
      out: "drizzle",
      dbCredentials: { url: postgres.url },
    }),
  });
  await shell(project, "npx drizzle-kit generate");
  await shell(project, recipe("Drizzle", 1));
  writeFileSync(join(project, "schema.js"), drizzleSchema("stock: integer()"));
  const pushed = await shell(project, "npx drizzle-kit push --verbose");
  expect(pushed.match(/(ALTER|CREATE|DROP) .*;/g)).toEqual([
    'ALTER TABLE "products" ADD COLUMN "stock" integer;',
  ]);
  await expectToFollowDatabase(project);
});

test("queries through Prisma follow the database", async () => {
  await postgres.sql(createTable);
  const project = projectFor(recipe("Prisma"), { "schema.prisma": prismaSchema });
  // The variables turn off the update check and the download of the migration engine, which `generate` doesn't use.
  await shell(project, "CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/usr/bin/true npx prisma generate");
  const outdir = join(project, "generated/prisma");
  await build({
    entryPoints: [join(outdir, "client.ts")],
    outdir,
    bundle: true,
    format: "esm",
    packages: "external",
  });
  await expectToFollowDatabase(project);
});
