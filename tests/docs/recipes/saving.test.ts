/** The code of `docs/guides/saving.md` as printed, in real processes on PostgreSQL. */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { Redis } from "ioredis";
import { expect, onTestFinished, type TestContext, test } from "vitest";
import { textOf } from "../../../site/pages.ts";
import { backedPrefixOf } from "../../../src/storage/databases.ts";
import { ask } from "../../support/command.ts";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { recipe } from "../../support/recipes.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { driver, projectOf, RecipeProcess } from "./recipe-process.ts";

const printed = recipe("A cache that saves to your database");
/** With a store of its own, which outlives the database and can be replaced. */
const guide = printed.replace("coordination: DATABASE_URL", "coordination: process.env.COORDINATION");
const ids = Array.from({ length: 40 }, (_, i) => `${100 + i}`);
const keys = JSON.stringify(ids);
const polling = { timeout: 30_000, interval: 200 };
/** Adds items in four loops, and keeps each that was acknowledged, until `load.stop()`. */
const startLoad = `void (globalThis.load = { errors: [], items: [], isOver: false, stop: () => (load.isOver = true, Promise.all(load.loops)) },
  load.loops = [0, 1, 2, 3].map(async (loop) => {
    for (let i = 0; !load.isOver; i++) {
      const item = process.pid + "-" + loop + "-" + i;
      await carts.update(${keys}[i % 40], (cart) => ({ ...cart, items: [...(cart?.items ?? []), item] })).then(
        () => console.log("acknowledged", item), (error) => load.errors.push(error.code));
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }))`;

async function setUp(context: TestContext, text = guide) {
  needsPrograms(context, "postgres");
  const database = await PostgresServer.start();
  onTestFinished(() => database.stop());
  const project = projectOf(text);
  const all: RecipeProcess[] = [];
  const spawn = (folder = "store") => {
    all.push(
      new RecipeProcess(project, [`DATABASE_URL=${database.url}`, `COORDINATION=${join(project, folder)}`]),
    );
    return all.at(-1)!;
  };
  const start = async (folder?: string): Promise<RecipeProcess> => {
    const started = spawn(folder);
    await started.output();
    return started;
  };
  const startMany = async (count: number): Promise<RecipeProcess[]> => {
    while (all.length < count) await start();
    return [...all];
  };
  const rows = async (): Promise<Record<string, string[] | null>> =>
    Object.fromEntries(
      (await database.sql("SELECT id, items FROM carts")).map(({ id, items }) => [id, items]),
    );
  /** The items that a process has had acknowledged, and that the database lacks. */
  const missing = async (): Promise<string[]> => {
    const acknowledged = all.flatMap(
      ({ program }) => program.stdout.match(/(?<=^acknowledged ).*(?=\n)/gm) ?? [],
    );
    const saved = new Set(Object.values(await rows()).flat());
    expect(acknowledged.length).toBeGreaterThan(0);
    return acknowledged.filter((item) => !saved.has(item));
  };
  return { database, project, spawn, start, startMany, rows, missing };
}

/** Resolves once the process has had another 50 writes acknowledged. */
async function progress({ program }: RecipeProcess): Promise<void> {
  const count = () => program.stdout.split("acknowledged").length;
  const before = count();
  await expect.poll(count, polling).toBeGreaterThan(before + 50);
}

async function stop({ program }: RecipeProcess): Promise<void> {
  program.signal("SIGTERM");
  await program.exited;
}

const withoutDelay = guide.replace('delay: "1s"', 'delay: "1h"');

test("no write is lost or fails in an outage of the database, during which a process is killed and another joins", async (context) => {
  const { database, start, startMany, missing } = await setUp(context);
  const [killed, ...others] = await startMany(4);
  // A row that lacks columns is loaded again after its save, which the outage would prevent.
  await database.sql("INSERT INTO carts (id) SELECT generate_series(100, 139)");
  expect(await killed!.evaluate(`carts.getMany(${keys}).then(({ size }) => size)`)).toBe(40);
  for (const one of [killed!, ...others]) await one.evaluate(startLoad);
  await progress(killed!);
  await database.kill();
  await progress(killed!);
  await killed!.program.kill();
  await progress(others[0]!);
  const status = () => others[0]!.evaluate("cache.status().then((status) => status.backed_caches[0])");
  await expect
    .poll(status, polling)
    .toMatchObject({ last_error: { message: expect.stringMatching(/ECONNREFUSED|terminat/) } });
  expect(await others[0]!.evaluate("carts.get(999).catch((error) => error.code)")).toBe("FACTORY_FAILED");
  for (const one of others) expect(await one.evaluate("load.stop().then(() => load.errors)")).toEqual([]);
  await database.restart();
  await start();
  await expect.poll(missing, polling).toEqual([]);
  await expect.poll(status, polling).toMatchObject({ unsaved_entries: 0, failing_entries: 0 });
});

test("a rolling deployment under load, SIGTERM to all processes and a start on an empty store lose nothing", async (context) => {
  const listener = `process.on("SIGTERM", async () => {
    await load.stop();
    console.log("errors", JSON.stringify(load.errors));
    await pool.end();
    process.exit();
  });`;
  const { start, startMany, rows, missing } = await setUp(context, withoutDelay + listener);
  const old = await startMany(3);
  for (const one of old) await one.evaluate(startLoad);
  const next: RecipeProcess[] = [];
  for (const one of old) {
    next.push(await start());
    await next.at(-1)!.evaluate(startLoad);
    await stop(one);
    await progress(next[0]!);
  }
  await Promise.all(next.map(stop));
  expect(await missing()).toEqual([]);
  for (const { program } of [...old, ...next])
    expect([program.stdout.match(/^errors .*/m)?.[0], program.stderr]).toEqual(["errors []", ""]);
  const fresh = await start("empty");
  expect(await fresh.evaluate("carts.get(100)")).toEqual({
    id: "100",
    items: (await rows())[100],
    note: null,
  });
  await fresh.evaluate('carts.set(100, { items: ["new"] }).then(() => carts.flush())');
  expect(await rows()).toMatchObject({ 100: ["new"], 7: Array(7).fill("book") });
});

test.for(["sharedCache", "createCache"])(
  "with %s and no listener, SIGTERM to all processes saves everything",
  async (name, context) => {
    const text = withoutDelay
      .replace("= sharedCache(", "= await sharedCache(")
      .replaceAll("sharedCache", name);
    const { startMany, missing } = await setUp(context, text);
    const all = await startMany(3);
    for (const one of all) await one.evaluate(startLoad);
    await progress(all[2]!);
    await Promise.all(all.map(stop));
    expect(await missing()).toEqual([]);
  },
);

test.for(["BEGIN", "COMMIT"])(
  "a process that is paused before the %s of its save brings back no deleted row, and blocks no other save",
  async (statement, context) => {
    const { startMany, rows } = await setUp(context);
    const all = await startMany(3);
    const [paused, other] = all;
    for (const one of all) await one.evaluate("carts.flush()");
    await paused!.evaluate(`void (globalThis.query = pg.Client.prototype.query, pg.Client.prototype.query = function (...args) {
      if (args[0].text?.startsWith("${statement}")) {
        pg.Client.prototype.query = query;
        pool.once("release", () => console.log("released"));
        console.log("pausing");
        process.kill(process.pid, "SIGSTOP");
      }
      return query.apply(this, args);
    }, carts.set(7, { items: ["late"] }))`);
    await expect.poll(() => paused!.program.stdout, polling).toContain("pausing");
    await other!.evaluate("carts.delete(7, { timeout: 30 }).then(() => carts.flush({ timeout: 30 }))");
    paused!.program.signal("SIGCONT");
    await expect.poll(() => paused!.program.stdout, polling).toContain("released");
    await other!.evaluate("carts.clear({ timeout: 30 })");
    expect([await other!.evaluate("carts.get(7)"), await rows()]).toEqual([undefined, {}]);
  },
);

test("the program runs as printed in two processes, and so does the README's example", async (context) => {
  const [readme] = /(?<=^const carts = .*\n).*/m.exec(textOf("README.md"))!;
  const { database, startMany } = await setUp(context, printed + readme);
  await Promise.all((await startMany(2)).map(stop));
  expect(await database.sql("SELECT * FROM carts")).toEqual([
    { id: "7", items: ["book", "book"], note: "gift" },
  ]);
});

test("the Prisma example saves values and deletes, and ignores a late change", async (context) => {
  needsPrograms(context, "postgres");
  const database = await PostgresServer.start();
  onTestFinished(() => database.stop());
  await database.sql(`CREATE TABLE "Profile" (id text PRIMARY KEY, name text, born timestamp(3),
    deleted boolean NOT NULL DEFAULT false, version text NOT NULL DEFAULT ''); GRANT ALL ON "Profile" TO PUBLIC`);
  // Prisma's install script downloads its migration engine from outside the registry.
  const tools = installDevelopmentTools("query-recipes", ["--ignore-scripts"]);
  const project = projectWith(tools, {
    "schema.prisma": `generator client {\nprovider = "prisma-client"\noutput = "generated"\n}
      datasource db {\nprovider = "postgresql"\n}\n${recipe("Other databases")}`,
    "app.mjs": `import { PrismaPg } from "@prisma/adapter-pg";
      import { Embedded, sharedCache } from "ringcache";
      import { PrismaClient } from "./generated/client.mjs";
      const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: "${database.url}" }) });
      const cache = sharedCache({ coordination: new Embedded() });
      ${recipe("Other databases", 1).replace("(changes) =>", "globalThis.save = $&")}${driver}`,
  });
  const env = { ...process.env, CHECKPOINT_DISABLE: "1", PRISMA_SCHEMA_ENGINE_BINARY: "/usr/bin/true" };
  execFileSync(join(tools, ".bin/prisma"), ["generate"], { cwd: project, env });
  const [entry, outfile] = [join(project, "generated/client.ts"), join(project, "generated/client.mjs")];
  await build({ entryPoints: [entry], outfile, bundle: true, format: "esm", packages: "external" });
  const app = new RecipeProcess(project, ["TZ=Europe/Berlin"]);
  const steps = [
    'Promise.all(["a", "b"].map((id) => profiles.set(id, { name: id, born: new Date(0) })))',
    "profiles.flush().then(() => profiles.clear())",
    'profiles.update("a", (profile) => ({ ...profile, name: String(profile.born.getTime()) }))',
    'profiles.delete("b").then(() => profiles.flush()).then(() => profiles.clear())',
    'save([{ key: "b", value: { name: "late" }, version: "1".repeat(25) }])',
  ];
  for (const step of steps) await app.evaluate(step);
  expect(await app.evaluate('profiles.getMany(["a", "b"]).then(Object.fromEntries)')).toEqual({
    a: { name: "0", born: new Date(0).toJSON() },
  });
});

test("a script saves its writes when its event loop empties, even after it has ended its pool, and warns if it calls process.exit()", async (context) => {
  const { project, spawn, rows } = await setUp(context);
  const script = withoutDelay.replace(/<\{.*\}>/, "").replace("...timeouts", "allowExitOnIdle: true");
  const run = async (end: string) => {
    writeFileSync(join(project, "app.mjs"), script + end);
    const { program } = spawn();
    await program.exited;
    return [program.stderr, await rows()];
  };
  expect(await run("")).toEqual(["", { 7: ["book"] }]);
  const warning = expect.stringMatching(/RINGCACHE_EXIT.* loses 1 unsaved entry of "carts"/);
  expect(await run("process.exit();")).toEqual([warning, { 7: ["book"] }]);
  expect(await run("await carts.flush(); process.exit();")).toEqual(["", { 7: ["book", "book"] }]);
  expect(await run("await pool.end();")).toEqual(["", { 7: ["book", "book", "book"] }]);
});

test("a script with a rejected row ends although its pool is open, with exit code 1", async (context) => {
  const { project, spawn } = await setUp(context);
  const script = guide.replace(/<\{.*\}>/, "").replace("...timeouts", "idleTimeoutMillis: 7_000");
  writeFileSync(join(project, "app.mjs"), `${script}await carts.set(8, { items: null });`);
  expect(await spawn().program.exited).toEqual({ code: 1, signal: null });
});

test("on servers, unsaved entries survive every way of removing keys, and a rejected row is reported", async (context) => {
  const text = withoutDelay.replace("process.env.COORDINATION", '$&, role: "client"');
  const { database, project, start, rows } = await setUp(context, text);
  const serve = (node: string) => {
    const args = ["--max-memory", "8mb", "--redis", "127.0.0.1:0", "--data", join(project, node)];
    const server = new NodeProcess({ node, nats: join(project, "store"), args });
    onTestFinished(async () => void (await server.kill()));
    return server.serving();
  };
  const first = await serve("first");
  const url = `http://127.0.0.1:${first.httpPort}`;
  const cli = (...words: string[]) => ask([...words, "--url", url]);
  const client = await start();
  await client.evaluate(`Promise.all(${keys}.map((key) => carts.set(key, { items: [key] })))`);
  const redis = new Redis((await first.status()).redis_port!, "127.0.0.1");
  onTestFinished(() => redis.disconnect());
  const stored = Buffer.concat([backedPrefixOf("carts"), Buffer.from("100")]);
  expect([
    await redis.dbsize(),
    await redis.keys("*"),
    await redis.flushall(),
    await redis.flushdb(),
  ]).toEqual([0, [], "OK", "OK"]);
  await expect(redis.del(stored)).rejects.toThrow("reserved");
  expect((await fetch(`${url}/keys/delete?id=${stored.toString("hex")}`, { method: "POST" })).ok).toBe(false);
  await client.evaluate(
    'Promise.all([cache.clear(), cache.clear({ only: "cached" }), cache.invalidateTag("ringcache:volatile")])',
  );
  await Promise.all(Array.from({ length: 3_000 }, (_, i) => redis.set(`page:${i}`, "x".repeat(8_000))));
  expect((await first.stats()).total_evicted).toBeGreaterThan(0);
  await serve("second");
  await expect
    .poll(async () => (await first.status()).members.map(({ partitions }) => partitions), polling)
    .toEqual([32, 32]);
  expect(await rows()).toEqual({});

  await redis.flushall();
  const backup = join(project, "backup");
  expect((await cli("backup", backup)).code).toBe(0);
  await database.sql(`ALTER TABLE carts ADD CONSTRAINT picky CHECK (id <> '103')`);
  const error = await client.evaluate<string>(
    'carts.flush({ timeout: 1 }).catch((error) => error.code + " " + error.message)',
  );
  expect(error).toMatch(/^SAVE_FAILED could not save "103" of "carts": .*"picky"$/);
  expect(await rows()).toEqual({
    7: ["book"],
    ...Object.fromEntries(ids.filter((id) => id !== "103").map((id) => [id, [id]])),
  });
  const shown =
    /warning .*"carts" are failing.*\n(.*\n)*unsaved +carts: 1 entry, the oldest for \d+ s\nsave error +carts, key 103: .*"picky"/;
  await expect.poll(async () => (await cli("status")).stdout, polling).toMatch(shown);

  await client.evaluate('carts.set(100, { items: ["newer"] }).then(() => carts.delete("101"))');
  expect((await cli("restore", backup, "--replace")).stdout).toContain(
    "41 unsaved entries of backed caches were skipped",
  );
  expect(await client.evaluate("Promise.all([carts.get(100), carts.get(101)])")).toMatchObject([
    { items: ["newer"] },
    null,
  ]);
  await database.sql("ALTER TABLE carts DROP CONSTRAINT picky");
  await stop(client);
  const saved = await rows();
  expect([saved[100], saved[101], saved[103]]).toEqual([["newer"], undefined, ["103"]]);
});
