/** Unchanged programs, each run with and without `attach`. */
import { execFile } from "node:child_process";
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, test } from "vitest";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { useServer } from "../shop.ts";

const { empty } = useServer();
const attach = "--import=./attach.mjs";
const instrument = "--import=./instrument.mjs";
let tools: string;

beforeAllWith(["postgres"], () => {
  // Prisma's install script downloads its migration engine from outside the registry.
  tools = installDevelopmentTools("orms", ["--ignore-scripts"]);
});

async function project(pg = "pg") {
  const { sql, urlFor } = await empty();
  await sql("ALTER TABLE categories ADD added timestamptz DEFAULT now()");
  const cwd = projectWith(tools, { "package.json": '{ "type": "module" }' });
  cpSync(new URL("programs", import.meta.url), cwd, { recursive: true });
  rmSync(join(cwd, "node_modules/pg"));
  symlinkSync(join(tools, pg), join(cwd, "node_modules/pg"));
  // Turns off Prisma's update check and the download of its migration engine.
  const prisma = { CHECKPOINT_DISABLE: "1", PRISMA_SCHEMA_ENGINE_BINARY: "/usr/bin/true" };
  const env = { ...process.env, ...prisma, DATABASE_URL: urlFor() };
  const run = async (...args: string[]) =>
    (await promisify(execFile)(process.execPath, args, { cwd, env, timeout: 50_000 })).stdout;
  return { cwd, run };
}

/** Compares two outputs of `scenario.cjs`. */
function expectSameReads(plain: string, attached: string): void {
  const priced = (price: number) => expect.stringMatching(`'tea'[^]*price: ${price}\\b`);
  expect(JSON.parse(attached)).toEqual(JSON.parse(plain));
  expect(JSON.parse(attached)).toEqual({
    first: priced(10),
    inside: priced(11),
    outside: priced(10),
    rolledBack: priced(10),
    committed: priced(12),
    written: priced(10),
  });
}

test.each([
  ["Drizzle", "drizzle.mjs"],
  ["Prisma", "prisma.mjs"],
  ["Kysely", "kysely.mjs"],
  ["Knex", "knex.cjs"],
  ["TypeORM", "typeorm.mjs"],
  ["Sequelize", "sequelize.cjs"],
  ["MikroORM", "mikro-orm.mjs"],
])("attach caches %s's reads with relations, and follows its transactions", async (name, program) => {
  const { run } = await project();
  if (name === "Prisma") await run(join(tools, ".bin/prisma"), "generate");
  expectSameReads(await run(program), await run(attach, program));
});

test("attach works in the CommonJS build", async () => {
  const { run } = await project();
  expectSameReads(await run("knex.cjs"), await run("--no-experimental-require-module", "required.cjs"));
});

test("attach works in an application that esbuild has bundled and minified", async () => {
  const { cwd, run } = await project();
  const plain = await run("drizzle.mjs");
  await build({
    stdin: { contents: 'import "./attach.mjs"; await import("./drizzle.mjs");', resolveDir: cwd },
    outfile: join(cwd, "bundle.mjs"),
    // The application's pg requires Node's modules.
    banner: { js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);' },
    ...{ bundle: true, minify: true, platform: "node", format: "esm" },
  });
  rmSync(join(cwd, "node_modules"), { recursive: true });
  expectSameReads(plain, await run("bundle.mjs"));
});

test.each(["8.11.3", "8.13.3", "8.16.3", "8.20.0"])("attach works with pg %s", async (version) => {
  const { run } = await project(`pg-${version}`);
  expectSameReads(await run("pg.mjs"), await run(attach, "pg.mjs"));
  expect(await (await project(`pg-${version}`)).run(attach, "sessions.mjs")).toBe("SyntaxError 42 11\n");
});

test("the loser of Sequelize's findCreateFind finds the row of another process", async () => {
  const { run } = await project();
  expect(await run(attach, "find-create-find.cjs")).toBe("found 80 of 80\n");
});

test("statements get hits although OpenTelemetry adds a traceparent to each", async () => {
  const { cwd, run } = await project();
  const file = join(cwd, "instrument.mjs");
  const commenting = "PgInstrumentation({ addSqlCommenterCommentToQueries: true })";
  writeFileSync(file, readFileSync(file, "utf8").replace("PgInstrumentation()", commenting));
  expect(await run(instrument, attach, "commented.mjs")).toMatch(/^SELECT .* \/\*traceparent='00-/);
});

test("attach refuses pg 7", async () => {
  const { run } = await project("pg-7.18.2");
  await expect(run("attach.mjs")).rejects.toThrow(/RingcacheError: [^\n]*\bpg\b.*code: 'OPTION_INVALID'/s);
});

test.each([
  ["before", [instrument, attach]],
  ["after", [attach, instrument]],
])(
  "if OpenTelemetry patches pg %s attach, spans end and keep their parents, also after close()",
  async (_, flags) => {
    const { run } = await project();
    const { open, calls, parents } = JSON.parse(await run(...flags, "traced.mjs"));
    expect(open).toEqual([]);
    expect(parents).toEqual(calls);
  },
);

test.each([
  ["attach", attach],
  ["the flag", "--import=ringcache/postgres/register"],
])(
  "with %s, background work neither joins the first request's trace nor retains its context",
  async (_, flag) => {
    const { run } = await project();
    const flags = ["--expose-gc", instrument, flag];
    expect(JSON.parse(await run(...flags, "first-request.mjs"))).toEqual({ late: [], isRetained: false });
  },
);
