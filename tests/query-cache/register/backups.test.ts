/** Dumps and restores of a database whose application caches its queries. */
import { expect, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectPostgres } from "../../../src/coordination/postgres/postgres.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { password } from "../../support/servers/postgres.ts";
import { attach, bySeven } from "../attach/application.ts";
import { expectCached, type Shop, useServer } from "../shop.ts";
import { projectOf, untilCached } from "./project.ts";

const { empty } = useServer();
const patiently = { interval: 20, timeout: 60_000 };
const exclude = "--exclude-schema=ringcache";
const ownTriggers = "SELECT tgname FROM pg_trigger WHERE tgname ~ '^ringcache'";

/** Runs a client program as a superuser, whose sessions the application's role sees only in part. */
function run({ server, name }: Shop, program: string, ...args: string[]): Promise<void> {
  const connection = ["-h", server.folder, "-p", `${server.port}`, "-U", "postgres", "-d", name];
  return server.run(program, ...connection, ...args);
}

/** Creates a login for backups. In `grants`, `$role` stands for its name. */
async function newBackupRole({ name, admin }: Shop, grants: string, options = "LOGIN"): Promise<string> {
  const role = `backup_${name}`;
  await admin(`CREATE ROLE ${role} ${options} PASSWORD '${password}'; ${grants.replaceAll("$role", role)}`);
  return role;
}

const onPresentTables = "GRANT SELECT ON ALL TABLES IN SCHEMA public TO $role";
const onFutureTables = `${onPresentTables}; ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT SELECT ON TABLES TO $role;
  ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT USAGE ON SCHEMAS TO $role`;

/** The warnings of a node that connects. */
async function warningsOfNode(url: string): Promise<string[]> {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: unknown, message: string) => void warnings.push(message) };
  await (await connectPostgres({ url, runtime: systemRuntime, log })).close();
  return warnings;
}

test("the flag warns once of a role with default privileges, whose dump then needs the option", async () => {
  const shop = await empty();
  const role = await newBackupRole(shop, onFutureTables);
  const dump = (...args: string[]) =>
    shop.server.run("pg_dump", "-f", "dump.sql", ...args, shop.urlFor(role));
  await dump();
  const { program } = await projectOf(shop).serve();
  await expect(dump()).rejects.toThrow("permission denied for table ringcache_");
  await dump(exclude);
  expect(program.stderr.match(/RingcacheWarning.*/g)).toEqual([
    expect.stringMatching(`${role}.* ${exclude}`),
  ]);
});

test.each([
  ["default privileges", onFutureTables, "LOGIN", [1, 0]],
  [
    "default privileges of a group",
    `${onFutureTables}; CREATE ROLE $role_job LOGIN IN ROLE $role`,
    "",
    [1, 0],
  ],
  ["access to all present tables", onPresentTables, "LOGIN", [1, 0]],
  ["access to some tables", "GRANT SELECT ON products TO $role", "LOGIN", [0, 0]],
  ["no login", onFutureTables, "", [0, 0]],
  ["the owner's privileges", onFutureTables, "LOGIN IN ROLE app", [0, 0]],
  ["a superuser's privileges", onFutureTables, "LOGIN SUPERUSER", [0, 0]],
  [
    "pg_read_all_data",
    `${onFutureTables}; DO $$ BEGIN EXECUTE format('GRANT %s TO $role', coalesce(to_regrole('pg_read_all_data'), 'app')); END $$`,
    "LOGIN",
    [0, 0],
  ],
])("the warnings of the first and a later node for a role with %s", async (_, grants, options, counts) => {
  const shop = await empty();
  await newBackupRole(shop, grants, options);
  const [first, later] = [await warningsOfNode(shop.urlFor()), await warningsOfNode(shop.urlFor())];
  expect([first.length, later.length]).toEqual(counts);
});

test.each(["auto", ["products"]] as const)(
  "with another coordination store and the tables %j, the query cache warns of the backup role",
  async (tables) => {
    const shop = await empty();
    const role = await newBackupRole(shop, onFutureTables);
    const app = await attach(shop, { tables });
    await app.cached(bySeven);
    await expect.poll(() => shop.warnings).toEqual([expect.stringMatching(`${role}.* ${exclude}`)]);
  },
);

/** Makes a superuser's commands with this tag wait. `resume` ends that. */
async function pauseAt(shop: Shop, tag: string) {
  await shop.admin(`CREATE FUNCTION pause() RETURNS event_trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1) WHERE current_user = ''postgres''; END';
    CREATE EVENT TRIGGER pause ON ddl_command_start WHEN TAG IN ('${tag}') EXECUTE FUNCTION pause()`);
  await shop.sql("SELECT pg_advisory_lock(1)");
  const waiting = "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
  return {
    reached: () => expect.poll(() => shop.sql(waiting), patiently).not.toEqual([]),
    resume: () => shop.sql("SELECT pg_advisory_unlock(1)"),
  };
}

/** Resolves when ringcache has given way `count` more times, or `created` has a row. */
async function untilPostponed({ server, sql }: Shop, created: string, count = 1): Promise<void> {
  const postponed = () => server.output.match(/ERROR: +ringcache changes nothing while/g)?.length ?? 0;
  const before = postponed();
  await expect
    .poll(async () => postponed() >= before + count || (await sql(created)).length > 0, patiently)
    .toBe(true);
}

const stateTable = "SELECT FROM pg_class WHERE relname = 'ringcache_state'";
const clean = ["--clean", "--if-exists"];

test.each([
  ["pg_restore", "CREATE TRIGGER", ["-Fc"], ["--clean", "--exit-on-error"], ownTriggers],
  ["pg_restore", "CREATE TRIGGER", ["-Fc", exclude], ["--clean", "--exit-on-error", "-j2"], ownTriggers],
  ["pg_restore", "CREATE SCHEMA", ["-Fc"], ["--clean", "--exit-on-error"], stateTable],
  ["psql", "CREATE TRIGGER", [...clean, exclude], ["-v", "ON_ERROR_STOP=1", "-f"], ownTriggers],
])(
  "nothing is created while %s is about to %s from a dump with %j, and caching resumes",
  async (program, tag, dumpArgs, restoreArgs, created) => {
    const shop = await empty();
    const { url } = await projectOf(shop).serve();
    await run(shop, "pg_dump", ...dumpArgs, "-f", "backup");
    const pause = await pauseAt(shop, tag);
    const restored = run(shop, program, ...restoreArgs, "backup").catch((error: Error) =>
      error.message.match(/.*(error:|psql:).*/g),
    );
    await pause.reached();
    await untilPostponed(shop, created, 2);
    const found = await shop.sql(created);
    await pause.resume();
    expect([found, await restored]).toEqual([[], undefined]);
    expect(await shop.sql("SELECT FROM pg_constraint WHERE contype = 'f'")).toHaveLength(1);
    await untilCached(shop, async () => Number(await (await fetch(url)).text()));
  },
);

test("install() changes nothing during a restore, and succeeds if nothing is missing", async () => {
  const shop = await empty();
  await shop.queries.install(["products"]);
  const restore = await shop.connect();
  await restore.query("SET application_name = pg_restore");
  await shop.queries.install(["products"]);
  await expect(shop.queries.install()).rejects.toMatchObject({
    code: "DATABASE_UNAVAILABLE",
    message: expect.stringContaining("pg_restore"),
  });
  expect(await shop.sql(ownTriggers)).toHaveLength(4);
  await restore.query("RESET application_name");
  await shop.queries.install();
  await expectCached(shop.queries);
});

test("an idle psql doesn't delay the triggers, even after a table was dropped", async () => {
  const shop = await empty();
  await shop.queries.install(["categories"]);
  await shop.sql("DROP TABLE categories CASCADE");
  for (const role of ["app", "other"]) await (await shop.connect(role)).query("SET application_name = psql");
  await (await attach(shop, { tables: "auto" })).cached(bySeven);
});

test("no trigger is added while another role's psql is writing", async () => {
  const shop = await empty();
  await shop.sql("GRANT INSERT ON categories TO other");
  const psql = await shop.connect("other");
  await psql.query("SET application_name = psql; BEGIN; INSERT INTO categories VALUES (3)");
  const app = await attach(shop, { tables: "auto" });
  for (let i = 0; i < 3; i++) await app.rows(bySeven);
  await untilPostponed(shop, ownTriggers);
  expect(await shop.sql(ownTriggers)).toEqual([]);
  await psql.query("COMMIT");
  await app.cached(bySeven);
});

test("no trigger is removed during a dump, and the table's advice says why none is added", async () => {
  const shop = await empty();
  const first = await attach(shop, { tables: "auto" });
  await first.cached(bySeven);
  await first.queries.close();
  const dump = await shop.connect("other");
  await dump.query("SET application_name = pg_dump");
  const app = await attach(shop, { tables: "auto", except: ["products"] });
  const advice = async () => {
    await app.rows("TABLE categories");
    return app.queries.status().tables!.find(({ table }) => table === "public.categories")?.advice ?? "";
  };
  await expect.poll(advice, patiently).toContain("pg_dump");
  const enabled = `${ownTriggers} AND tgrelid = 'products'::regclass AND tgenabled <> 'D'`;
  expect(await shop.sql(enabled)).toHaveLength(4);
  await dump.query("RESET application_name");
  await expect.poll(() => shop.sql(enabled), patiently).toEqual([]);
  await app.cached("TABLE categories");
  expect(shop.warnings).toEqual([]);
});

test("uninstall() doesn't queue for a lock behind a dump, whose parallel workers would then fail", async () => {
  const shop = await empty();
  await shop.queries.install();
  const dump = await shop.connect();
  await dump.query("SET application_name = pg_dump; BEGIN; LOCK products IN ACCESS SHARE MODE");
  let error: unknown;
  const uninstalled = shop.queries.uninstall(["products"]).catch((thrown) => (error = thrown));
  while (error === undefined) await shop.sql("BEGIN; LOCK products IN ACCESS SHARE MODE NOWAIT; COMMIT");
  expect(await uninstalled).toMatchObject({ message: expect.stringContaining("lock on products") });
});

test("a restore over other automatic triggers can drop their schema only after uninstall()", async () => {
  const shop = await empty();
  await shop.sql("CREATE SCHEMA billing; CREATE TABLE billing.invoices (id int)");
  await run(shop, "pg_dump", "-Fc", "-f", "backup");
  await shop.queries.install(["billing.invoices"]);
  const restore = () => run(shop, "pg_restore", "--clean", "--single-transaction", "backup");
  await expect(restore()).rejects.toThrow("cannot drop schema billing");
  await shop.queries.uninstall();
  await restore();
});
