/** `ringcache/postgres/register` finds `pg` however it is loaded. The code blocks of its page run as printed. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, onTestFinished, test } from "vitest";
import { textOf } from "../../../site/pages.ts";
import { freePort } from "../../support/free-port.ts";
import { installDevelopmentTools } from "../../support/processes/development-project.ts";
import { blocksOf, filesOf } from "../../support/recipes.ts";
import { installBuild, installProject } from "../../support/upstream.ts";
import { bySeven } from "../attach/application.ts";
import { useServer } from "../shop.ts";
import { flag, listen, projectOf, rolesOf, untilCached, withObjects, withPool } from "./project.ts";

const { empty } = useServer();
const blocks = blocksOf(textOf("docs/reference/register.md"));
const block = (name: string): string => blocks.find(({ heading }) => heading === name)!.text;
const ormTools = (): string => installDevelopmentTools("orms", ["--ignore-scripts"]);

/** Prints how many statements have passed the hooks. */
const countCalls = (...copies: string[]): string => `
  for (const { Client } of [${copies.join()}]) {
    const client = new Client(process.env.DATABASE_URL);
    client.connect();
    await client.query("SELECT 1").finally(() => client.end());
  }
  console.log(queries.status().attached?.calls);`;

test("either flag finds imported, required and aliased copies of pg", async () => {
  const { run } = projectOf(await empty(), {}, ormTools());
  const code = `import imported from "pg";
    const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);
    const { queries } = globalThis[Symbol.for("ringcache.postgres-register")];
    ${countCalls("imported", 'require("pg-8.11.3")', 'await import("pg-8.20.0")')}`;
  for (const NODE_OPTIONS of [flag, flag.replace("import", "require")])
    expect(await run(code, { NODE_OPTIONS })).toEqual({ code: 0, stdout: "3", stderr: "" });
});

test("an import finds a pg that is already loaded, and pg 7 runs uncached after one warning", async () => {
  const { run } = projectOf(await empty(), {}, ormTools());
  const code = `import pg from "pg"; ${withObjects}
    const old = process.getBuiltinModule("node:module").createRequire(import.meta.url)("pg-7.18.2");
    // The sockets of pg 7 never connect on current versions of Node.js.
    const stream = () => Object.defineProperty(new (process.getBuiltinModule("node:net").Socket)(), "readyState", { value: "closed" });
    class Old extends old.Client { constructor(url) { super({ connectionString: url, stream: stream() }); } }
    ${countCalls("pg", "{ Client: Old }", "{ Client: Old }")}`;
  const { stdout, stderr } = await run(code, { NODE_OPTIONS: "" });
  expect(stdout, stderr).toBe("1");
  expect(stderr.match(/RingcacheWarning: .*/g)).toEqual([expect.stringContaining("7.18.2")]);
});

test("a server caches its queries although a loader hook provides its CommonJS source, as tsx does", async () => {
  const { serve } = projectOf(await empty(), {
    "loader.mjs": `import { readFileSync } from "node:fs";
      const load = (url, context, next) =>
        url.endsWith("app.cjs") ? { ...next(url), source: readFileSync(new URL(url)) } : next(url);
      process.getBuiltinModule("node:module").registerHooks({ load });`,
    "app.cjs": withPool.replace('import pg from "pg"', 'const pg = require("pg")') + listen,
  });
  const { program } = await serve("app.cjs", { NODE_OPTIONS: `${flag} --import ./loader.mjs` });
  expect(program.stderr).toBe("");
});

test.for([`--import ./instrument.mjs ${flag}`, `${flag} --import ./instrument.mjs`])(
  "the flag works beside OpenTelemetry: %s",
  async (NODE_OPTIONS) => {
    const instrument = readFileSync(new URL("../attach/programs/instrument.mjs", import.meta.url), "utf8");
    const { run } = projectOf(await empty(), { "instrument.mjs": instrument }, ormTools());
    const code = `import pg from "pg"; import { spans } from "./instrument.mjs"; ${withObjects} ${countCalls("pg")}
      console.log(spans.filter(({ attributes }) => Object.values(attributes).includes("SELECT 1")).map(({ ended }) => ended).join());`;
    expect(await run(code, { NODE_OPTIONS })).toEqual({ code: 0, stdout: "1\ntrue", stderr: "" });
  },
);

test("the page's command and its example of the exported objects run", async () => {
  const shop = await empty();
  expect(block("ringcache/postgres/register")).toMatch(
    new RegExp(`^DATABASE_URL=\\S+ node ${flag} app.js\n$`),
  );
  expect(await projectOf(shop).run(block("Using the cache"))).toEqual({
    code: 0,
    stdout: `hello postgres://127.0.0.1:${shop.server.port}/${shop.name}`,
    stderr: "",
  });
});

test.for(["inlined", "external"])("a minified esbuild bundle with pg %s caches its queries", async (kind) => {
  const isInlined = kind === "inlined";
  const app = (isInlined ? 'import "./cache.js";' : "") + withPool + listen;
  const { cwd, serve } = projectOf(await empty(), { ...filesOf(block("Bundles")), "app.js": app });
  await build({
    ...{ entryPoints: [join(cwd, "app.js")], outfile: join(cwd, "bundle.mjs") },
    ...{ bundle: true, minify: true, platform: "node", format: "esm" },
    ...(isInlined
      ? {
          banner: {
            js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);',
          },
        }
      : { external: ["pg", "ringcache"] }),
  });
  if (isInlined) rmSync(join(cwd, "node_modules"), { recursive: true });
  const { program } = await serve("bundle.mjs", { NODE_OPTIONS: isInlined ? "" : flag });
  expect(program.stderr).toBe("");
});

test("under Jest, the file for bundles attaches the test's copy of pg", async () => {
  const files = {
    "cache.js": filesOf(block("Bundles"))["cache.js"]!.replace(
      /import (.*) from (".*")/g,
      "const $1 = require($2)",
    ),
    "price.test.js": `require("./cache.js");
      const { cache, queries } = require("ringcache/postgres/register");
      test("hits", async () => {
        const pool = new (require("pg").Pool)({ connectionString: process.env.DATABASE_URL });
        await cache.whenJoined();
        while (!queries.status().attached?.hits) await pool.query("${bySeven}");
        await pool.query("UPDATE products SET price = 1");
        expect((await pool.query("${bySeven}")).rows).toEqual([{ price: 1 }]);
        await pool.end();
      }, 60_000);`,
  };
  const tools = installProject("tests/support/projects/test-runners", "jest-register");
  const { run } = projectOf(await empty(), files, join(tools, "node_modules"));
  const { code, stderr } = await run("node_modules/jest/bin/jest.js", { NODE_OPTIONS: "" });
  expect(code, stderr).toBe(0);
  expect(stderr).not.toMatch(/warning|did not exit/i);
});

const next = "node_modules/next/dist/bin/next";

test.for([
  { name: "the flag", NODE_OPTIONS: flag, command: [next, "start"] },
  { name: "the flag, in development", NODE_OPTIONS: flag, command: [next, "dev"] },
  { name: "instrumentation.js, standalone", NODE_OPTIONS: "", command: ["server.js"] },
])("a Next.js application caches its queries with $name", async ({ NODE_OPTIONS, command }) => {
  const shop = await empty();
  const isStandalone = NODE_OPTIONS === "";
  let cwd = installProject("tests/support/projects/next-queries", "next-register");
  installBuild(cwd);
  for (const name of [".next", "instrumentation.js"])
    rmSync(join(cwd, name), { recursive: true, force: true });
  const config = {
    experimental: { cpus: 1 },
    outputFileTracingRoot: cwd,
    ...(isStandalone && { output: "standalone" }),
  };
  const files = {
    ...(isStandalone && filesOf(block("Next.js"))),
    "next.config.mjs": `export default ${JSON.stringify(config)};`,
    "app/layout.jsx": "export default ({ children }) => <html><body>{children}</body></html>;",
    "app/database.js": `${withPool} export { price };`,
    "app/page.jsx":
      'import { price } from "./database.js"; export default async () => <p>{await price()}</p>;',
    "app/price/route.js": `import { price } from "../database.js";
      export const GET = async () => Response.json(await price());`,
    "app/hits/route.js": `${withObjects} export const GET = () => Response.json(queries.status().attached.hits);`,
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, name)), { recursive: true });
    writeFileSync(join(cwd, name), text);
  }
  const PORT = String(await freePort());
  const env = {
    ...process.env,
    ...{ NODE_OPTIONS, NODE_ENV: undefined, NEXT_TELEMETRY_DISABLED: "1", DATABASE_URL: shop.urlFor() },
    ...{ PORT, HOSTNAME: "127.0.0.1" },
  };
  if (!command.includes("dev")) {
    const { stderr } = await promisify(execFile)(process.execPath, [next, "build"], { cwd, env });
    expect(stderr).not.toMatch(/ringcache/i);
    expect(await shop.sql("SELECT FROM pg_namespace WHERE nspname = 'ringcache'")).toEqual([]);
  }
  if (isStandalone) {
    // Outside the project, so that only the traced files can be found.
    const copy = projectOf(shop).cwd;
    rmSync(join(copy, "node_modules"), { recursive: true });
    cpSync(join(cwd, ".next/standalone"), copy, { recursive: true, verbatimSymlinks: true });
    cwd = copy;
  }
  const args = isStandalone ? command : [...command, "-H", "127.0.0.1"];
  const server = spawn(process.execPath, args, { cwd, env, stdio: "ignore", detached: true });
  onTestFinished(async () => void (process.kill(-server.pid!, "SIGKILL") && (await once(server, "exit"))));
  const get = async (path: string) => Number(await (await fetch(`http://127.0.0.1:${PORT}${path}`)).text());
  await expect.poll(() => get("/price"), { timeout: 120_000 }).toBe((await shop.sql(bySeven))[0].price);
  await untilCached(shop, () => get("/price"));
  expect(await get("/hits")).toBeGreaterThan(0);
  expect(await rolesOf(shop)).toEqual(["member"]);
});
