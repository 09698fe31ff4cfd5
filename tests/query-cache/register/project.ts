/** An application's folder and database. Its processes have `ringcache/postgres/register` in `NODE_OPTIONS`. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { projectWith } from "../../support/processes/development-project.ts";
import { Program } from "../../support/processes/node-process.ts";
import { root } from "../../support/upstream.ts";
import { bySeven } from "../attach/application.ts";
import type { Shop } from "../shop.ts";

export const flag = "--import ringcache/postgres/register";

export const withPool = `import pg from "pg";
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
  const price = async () => (await pool.query("${bySeven}")).rows[0].price;`;

export const withObjects = 'import { cache, queries } from "ringcache/postgres/register";';

/** Serves `price()`. It also calls it continually, so that only a signal can make a write show at once. */
export const listen = `const server = process.getBuiltinModule("node:http").createServer(async (_, response) => response.end(String(await price())));
  server.listen(0, "127.0.0.1", () => console.log("port", server.address().port));
  setInterval(() => price().catch(() => {}), 20).unref();`;

export const threadCount = "process.report.getReport().workers.length";

export const silently = (stdout: unknown) => ({ code: 0, stdout, stderr: "" });

/** Its first statement is the write. It prints the price that the server then shows. */
export const writeAndFetch = (url: string, price = 0) => `
  await pool.query("UPDATE products SET price = ${price}");
  console.log(await (await fetch("${url}")).text());`;

export type Project = ReturnType<typeof projectOf>;

export function projectOf(
  shop: Shop,
  files: Record<string, string> = {},
  tools = join(root, "node_modules"),
) {
  const cwd = projectWith(tools, files);
  let scripts = 0;
  /** `code` is an ES module, or the name of a file. */
  const start = (code: string, variables: Record<string, string> = {}, binary?: string): Program => {
    const isFile = /^[\w./-]+$/.test(code);
    const script = join(cwd, isFile ? code : `script${++scripts}.mjs`);
    if (!isFile) writeFileSync(script, code);
    const env = Object.entries({ DATABASE_URL: shop.urlFor(), NODE_OPTIONS: flag, ...variables });
    const launcher = ["sh", "-c", 'cd "$0" && exec env "$@"', cwd, ...env.map((pair) => pair.join("="))];
    const program = new Program([], script, launcher, binary);
    onTestFinished(async () => void (await program.kill()));
    return program;
  };
  const run = async (...args: Parameters<typeof start>) => {
    const program = start(...args);
    const { code } = await program.exited;
    return { code, stdout: program.stdout.trim(), stderr: program.stderr };
  };
  /** Resolves when the server answers from its cache. */
  const serve = async (code = withPool + listen, variables?: Record<string, string>) => {
    const program = start(code, variables);
    const url = `http://127.0.0.1:${await printed(program, /port (\d+)/)}`;
    await untilCached(shop, async () => Number(await (await fetch(url)).text()));
    return { program, url };
  };
  return { cwd, start, run, serve };
}

export function printed(program: Program, pattern: RegExp): Promise<string> {
  return program.until(() => pattern.exec(program.stdout)?.[1], String(pattern), 60_000);
}

/** Only a hit can show the old price of a row that has changed without a trace. */
export async function untilCached({ sql }: Shop, price: () => Promise<number>): Promise<void> {
  const isHit = async (): Promise<boolean> => {
    await price();
    await sql(`UPDATE products SET price = price + 1;
      DELETE FROM ringcache.ringcache_changes WHERE xid = pg_current_xact_id()`);
    return (await price()) < (await sql(bySeven))[0].price;
  };
  await expect.poll(isHit, { timeout: 60_000 }).toBe(true);
}

/** The nodes that have a record in the database. */
export async function nodesOf({ sql }: Shop, cluster = "cache-platform") {
  const rows = await sql(`SELECT convert_from(value, 'UTF8')::json AS record FROM ringcache.ringcache_state
    WHERE bucket = '${cluster}-members' AND value IS NOT NULL`);
  return rows.map(({ record }) => record).filter(({ dead }) => !dead);
}

export async function rolesOf(shop: Shop): Promise<string[]> {
  return (await nodesOf(shop)).map(({ role = "member" }) => role).sort();
}

export async function hasSchema({ sql }: Shop): Promise<boolean> {
  return (await sql("SELECT FROM pg_namespace WHERE nspname = 'ringcache'")).length > 0;
}
