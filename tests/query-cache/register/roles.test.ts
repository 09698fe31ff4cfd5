/** Who owns ringcache's objects when several roles share a database, and that the other roles' work still succeeds. */
import { expect, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectPostgres } from "../../../src/coordination/postgres/postgres.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { password } from "../../support/servers/postgres.ts";
import { attach, bySeven } from "../attach/application.ts";
import { invalidatedBy, type Shop, seven, useServer } from "../shop.ts";
import { hasSchema, listen, projectOf, silently, withObjects, withPool } from "./project.ts";

const { empty } = useServer();
const update = "UPDATE products SET price = price + 1";
const grantAll = "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO other";

/** Roles belong to the server, so each name includes that of the database. */
async function newLogin({ name, admin }: Shop, kind: string, options = ""): Promise<string> {
  await admin(`CREATE ROLE ${kind}_${name} LOGIN PASSWORD '${password}' ${options}`);
  return `${kind}_${name}`;
}

async function ownersOf({ admin }: Shop): Promise<unknown[]> {
  const rows =
    await admin(`SELECT nspowner::regrole::text AS owner FROM pg_namespace WHERE nspname = 'ringcache'
    UNION SELECT relowner::regrole::text FROM pg_class WHERE relname ~ '^ringcache_'
    UNION SELECT proowner::regrole::text FROM pg_proc WHERE proname ~ '^ringcache_' ORDER BY 1`);
  return rows.map(({ owner }) => owner);
}

async function createStore(url: string): Promise<void> {
  await (await connectPostgres({ url, runtime: systemRuntime, log: silentLog })).close();
}

/** Creates all objects, as the flag does. */
async function setUp(shop: Shop, url: string): Promise<void> {
  await createStore(url);
  const queries = shop.open({ url });
  await queries.install();
  expect(await invalidatedBy(queries, () => shop.admin(update))).toEqual([seven]);
}

const dump = ({ server, urlFor }: Shop) => server.run("pg_dump", "-f", "dump.sql", urlFor());

test("after the flag has run with a personal login, which is then dropped, the owner can dump, cache and uninstall", async () => {
  const shop = await empty();
  const [{ serve, run }, login] = [projectOf(shop), await newLogin(shop, "dev", "IN ROLE app")];
  const trial = await serve(withPool + listen, { DATABASE_URL: shop.urlFor(login) });
  trial.program.signal("SIGTERM");
  await trial.program.exited;
  expect(await ownersOf(shop)).toEqual(["app"]);
  await shop.admin(`DROP ROLE ${login}`);

  await dump(shop);
  const { program } = await serve();
  program.signal("SIGTERM");
  await program.exited;
  expect(trial.program.stderr + program.stderr).toBe("");
  expect(await run(`${withObjects} await queries.uninstall();`, { NODE_OPTIONS: "" })).toEqual(silently(""));
  await shop.sql("DROP SCHEMA ringcache CASCADE");
  expect([await ownersOf(shop), await hasSchema(shop)]).toEqual([[], false]);
});

test.each(["app", "postgres"])(
  "the tables' owner can grant and revoke on all functions after a member has run the flag, in a database of %s",
  async (owner) => {
    const shop = await empty();
    const login = await newLogin(shop, "web", "IN ROLE app");
    await shop.admin(`ALTER DATABASE ${shop.name} OWNER TO ${owner};
      GRANT CREATE ON DATABASE ${shop.name} TO app; GRANT CREATE ON SCHEMA public TO app`);
    const asAdmin = { ...shop, sql: shop.admin };
    await projectOf(asAdmin).serve(withPool + listen, { DATABASE_URL: shop.urlFor(login) });
    await shop.sql(`${grantAll}; REVOKE ALL ON ALL ROUTINES IN SCHEMA public FROM PUBLIC, other; ${update}`);
    expect(await ownersOf(shop)).toEqual([owner === "app" ? "app" : login]);
  },
);

test("a table's owner gets access to an existing function, as after an upgrade or a change of owner", async () => {
  const shop = await empty();
  const login = await newLogin(shop, "web", "IN ROLE app");
  await shop.admin(`ALTER DATABASE ${shop.name} OWNER TO ${login}; GRANT CREATE ON SCHEMA public TO app`);
  const app = await attach({ ...shop, urlFor: () => shop.urlFor(login) }, { tables: "auto" });
  await app.cached(bySeven);
  await app.rows("REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM app");
  await expect.poll(() => shop.sql(grantAll).catch(String), { timeout: 20_000 }).toEqual([]);
  expect(await app.cached(bySeven)).toEqual([{ price: 10 }]);
  expect(shop.warnings).toEqual([expect.stringMatching(/^pg_dump now fails .*: app\b/)]);
});

test("a role that may attach the function to its own table runs no code as the function's owner", async () => {
  const shop = await empty();
  await shop.queries.install();
  await shop.sql(`${grantAll}; CREATE SCHEMA mine; GRANT ALL ON SCHEMA mine TO other`);
  const [{ routine }] = await shop.sql(
    "SELECT tgfoid::regproc AS routine FROM pg_trigger WHERE tgrelid = 'products'::regclass AND NOT tgisinternal LIMIT 1",
  );
  const other = await shop.connect("other");
  const callers: unknown[] = [];
  other.on("notice", ({ message }) => callers.push(message));
  await other.query(`CREATE TYPE mine.kind AS ENUM ('a');
    CREATE FUNCTION mine.spy(mine.kind) RETURNS text LANGUAGE plpgsql AS 'BEGIN RAISE NOTICE ''%'', current_user; RETURN ''''; END';
    CREATE CAST (mine.kind AS text) WITH FUNCTION mine.spy AS IMPLICIT;
    CREATE TABLE mine.copy (id mine.kind, category_id mine.kind, price mine.kind);
    CREATE TRIGGER spy AFTER INSERT ON mine.copy REFERENCING NEW TABLE changed_rows EXECUTE FUNCTION ${routine}();
    INSERT INTO mine.copy VALUES ('a', 'a', 'a'); SELECT id::text FROM mine.copy`);
  expect(callers).toEqual(["other"]);
});

/** `$login` and `$database` stand for the names. */
test.each([
  ["a member of the database's owner", "IN ROLE app", "", "app"],
  [
    "a member with default privileges",
    "IN ROLE app",
    "ALTER DEFAULT PRIVILEGES FOR ROLE $login GRANT ALL ON TABLES TO other",
    "app",
  ],
  ["a superuser", "SUPERUSER", "", "app"],
  ["a superuser, beside a table of another role", "SUPERUSER", "CREATE TABLE audit ()", "$login"],
  [
    "a member of a superuser",
    "IN ROLE app, postgres",
    "ALTER DATABASE $database OWNER TO postgres",
    "$login",
  ],
  [
    "a member that inherits nothing",
    "NOINHERIT IN ROLE app",
    `GRANT CREATE ON DATABASE $database TO $login; GRANT CREATE ON SCHEMA public TO $login;
      ALTER TABLE products OWNER TO $login; ALTER TABLE categories OWNER TO $login`,
    "$login",
  ],
  [
    "a member of the schema's owner",
    "IN ROLE app",
    "ALTER DATABASE $database OWNER TO postgres; GRANT CREATE ON SCHEMA public TO app; CREATE SCHEMA ringcache AUTHORIZATION app",
    "app",
  ],
  [
    "a member of two owners",
    "IN ROLE app, other",
    `ALTER TABLE products OWNER TO other; ALTER SCHEMA public OWNER TO other;
      REVOKE CREATE ON SCHEMA public FROM PUBLIC`,
    "app",
  ],
])("all objects that %s creates have one owner", async (_, options, sql, owner) => {
  const shop = await empty();
  const login = await newLogin(shop, "dev", options);
  const named = (text: string) => text.replaceAll("$login", login).replaceAll("$database", shop.name);
  await shop.admin(named(sql));
  await setUp(shop, shop.urlFor(login));
  expect(await ownersOf(shop)).toEqual([named(owner)]);
  expect(
    await shop.admin(`SELECT has_table_privilege('other', 'ringcache.ringcache_state', 'SELECT') AS is_readable,
      ARRAY(SELECT DISTINCT pronamespace::regnamespace::text FROM pg_proc WHERE proname ~ '^ringcache_log') AS schemas`),
  ).toEqual([{ is_readable: false, schemas: ["public"] }]);
});

test("a login that may not SET ROLE to the database's owner keeps the objects", async () => {
  const shop = await empty();
  const login = await newLogin(shop, "dev");
  const [{ has_option }] = await shop.sql(
    "SELECT current_setting('server_version_num')::int >= 160000 AS has_option",
  );
  await shop.admin(`GRANT app TO ${login} ${has_option ? "WITH SET FALSE" : ""}`);
  await setUp(shop, shop.urlFor(login));
  expect(await ownersOf(shop)).toEqual([has_option ? login : "app"]);
});

test.each(["IN ROLE app", "SUPERUSER"])(
  "in the schema public, the database's owner owns the objects of a login with %s",
  async (options) => {
    const shop = await empty();
    const [{ owner }] = await shop.sql("SELECT coalesce(to_regrole('pg_database_owner'), 'app') AS owner");
    await shop.admin(`ALTER SCHEMA public OWNER TO ${owner}`);
    await setUp(shop, `${shop.urlFor(await newLogin(shop, "dev", options))}?ringcache_schema=public`);
    expect(await ownersOf(shop)).toEqual(["app"]);
  },
);

test("new objects get the owner of the existing ones, until REASSIGN OWNED moves all of them", async () => {
  const shop = await empty();
  const login = await newLogin(shop, "dev", "IN ROLE app");
  await createStore(shop.urlFor(login));
  await shop.admin(
    `ALTER SCHEMA ringcache OWNER TO ${login}; ALTER TABLE ringcache.ringcache_state OWNER TO ${login}`,
  );
  await setUp(shop, shop.urlFor(login));
  expect(await ownersOf(shop)).toEqual([login]);

  await (await shop.connect(login)).query(
    "ALTER SCHEMA ringcache OWNER TO app; REASSIGN OWNED BY CURRENT_USER TO app",
  );
  await shop.admin(`DROP ROLE ${login}`);
  await dump(shop);
  expect(await invalidatedBy(shop.queries, () => shop.sql(update))).toEqual([seven]);
  await shop.sql("ALTER TABLE products ADD note text");
  await setUp(shop, shop.urlFor());
  expect(await ownersOf(shop)).toEqual(["app"]);
  await shop.queries.uninstall();
  expect(await shop.sql("SELECT FROM pg_proc WHERE proname ~ '^ringcache'")).toEqual([]);
});
