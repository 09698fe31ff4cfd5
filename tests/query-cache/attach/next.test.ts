/** With `cacheComponents`, Next.js prerenders whatever it gets without I/O, and fails if that reads the clock. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { filesOf, recipe } from "../../support/recipes.ts";
import { installBuild, installProject } from "../../support/upstream.ts";
import { useServer } from "../shop.ts";
import { bySeven } from "./application.ts";

const { empty } = useServer();
const next = "node_modules/next/dist/bin/next";

/** The module's own queries make those of the page hits, even in the build. */
const files = (importsCache: string): Record<string, string> => ({
  ...filesOf(recipe("Setting it up in code")),
  "next.config.mjs": "export default { cacheComponents: true, experimental: { cpus: 1 } };",
  "app/layout.jsx": "export default ({ children }) => <html><body>{children}</body></html>;",
  "app/database.js": `${importsCache}
    import pg from "pg";
    export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
    for (let i = 0; i < 20; i++) await pool.query("${bySeven}");`,
  "app/page.jsx": `import { Suspense } from "react";
    import { pool } from "./database.js";
    async function Price() {
      const { rows } = await pool.query("${bySeven}");
      return <p>{"price=" + rows[0].price}</p>;
    }
    export default () => <Suspense fallback="loading"><Price /></Suspense>;`,
  "app/api/route.js": `import { pool } from "../database.js";
    export const GET = async () => Response.json((await pool.query("${bySeven}")).rows);`,
});

test.for([
  { name: "imports", code: 'import "../cache.mjs";', NODE_OPTIONS: "" },
  { name: "preloads", code: "", NODE_OPTIONS: "--import ./cache.mjs" },
])(
  "a Next.js application that $name the guide's file builds, and queries per request",
  async ({ code, NODE_OPTIONS }) => {
    const shop = await empty();
    const cwd = installProject("tests/support/projects/next-queries", "next-queries");
    installBuild(cwd);
    rmSync(join(cwd, ".next"), { recursive: true, force: true });
    for (const [name, text] of Object.entries(files(code))) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true });
      writeFileSync(join(cwd, name), text);
    }
    const env = {
      ...process.env,
      ...{ NODE_OPTIONS, NODE_ENV: "production", NEXT_TELEMETRY_DISABLED: "1", DATABASE_URL: shop.urlFor() },
    };
    await promisify(execFile)(process.execPath, [next, "build"], { cwd, env });
    const prerendered = readFileSync(join(cwd, ".next/server/app/index.html"), "utf8");
    expect(prerendered).toContain("loading");
    expect(prerendered).not.toContain("price=");

    const port = String(await freePort());
    const server = spawn(process.execPath, [next, "start", "-p", port, "-H", "127.0.0.1"], {
      cwd,
      env,
      stdio: "ignore",
    });
    onTestFinished(async () => void (server.kill("SIGKILL") && (await once(server, "exit"))));
    const get = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
    await expect.poll(() => get("/")).toContain("price=10");
    await shop.sql("UPDATE products SET price = 11");
    await expect.poll(() => get("/")).toContain("price=11");
    expect(await get("/api")).toBe('[{"price":11}]');

    // Only a hit can show the old price of a row that has changed without a trace.
    await expect
      .poll(async () => {
        const shown = /price=(\d+)/.exec(await get("/"))![1];
        const [{ price }] = await shop.sql(bySeven);
        await shop.sql(
          "BEGIN; UPDATE products SET price = price + 1; DELETE FROM ringcache.ringcache_changes WHERE xid = pg_current_xact_id(); COMMIT",
        );
        return price - Number(shown);
      })
      .toBeGreaterThan(0);
  },
);
