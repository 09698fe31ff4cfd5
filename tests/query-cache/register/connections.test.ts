/** How and when `ringcache/postgres/register` logs in to the application's database. */
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { TestAuthority } from "../../support/certificates.ts";
import { installDevelopmentTools } from "../../support/processes/development-project.ts";
import { PostgresServer, type PostgresServerOptions, password } from "../../support/servers/postgres.ts";
import { openShop, type Shop, useServer, watched } from "../shop.ts";
import {
  listen,
  printed,
  projectOf,
  rolesOf,
  silently,
  untilCached,
  withObjects,
  withPool,
  writeAndFetch,
} from "./project.ts";

const authority = await TestAuthority.create();
const stranger = await TestAuthority.create();
const [certificate, otherCertificate] = [await authority.make(), await stranger.make()];
afterAll(() => Promise.all([authority.remove(), stranger.remove()]));

const read = (path: string) => `process.getBuiltinModule("node:fs").readFileSync("${path}")`;
const ca = `ca: ${read(certificate.ca)}`;
const poolWith = (options: string) => withPool.replace("allowExitOnIdle", `${options}, $&`);
const untilWarned = `while (!globalThis.isWarned) await price().catch(() => {}), await sleep(20);`;
const helpers = `import { setTimeout as sleep } from "node:timers/promises";
  process.on("warning", () => (globalThis.isWarned = true));`;

/** A server of its own, whose log has every login. */
async function open(options: PostgresServerOptions = {}) {
  const server = await PostgresServer.start({ ...options, settings: ["log_connections = on"] });
  onTestFinished(() => server.stop());
  const shop = await openShop(server);
  const fromByte = server.output.length;
  const count = (pattern: RegExp) => server.output.slice(fromByte).match(pattern)?.length ?? 0;
  const logins = () => count(/connection authorized: .*application_name=ringcache/g);
  return { shop, server, count, logins, ...projectOf(shop) };
}

/** The pool takes the URL's parts, because `connectionString` would override its password. */
function poolOf({ server, name }: Shop, options: string): string {
  return withPool.replace(
    "connectionString: process.env.DATABASE_URL",
    `host: "127.0.0.1", port: ${server.port}, user: "app", database: "${name}", ${options}`,
  );
}

const withoutPassword = (shop: Shop) => ({ DATABASE_URL: shop.urlFor().replace(`:${password}`, "") });

describe("TLS", () => {
  const plainPassword = { hba: ["host all all 127.0.0.1/32 password"] };

  test.for([
    ["a pool's query", `${poolWith(`ssl: { ${ca} }`)} await price().catch(() => {}); ${listen}`],
    [
      "a query that is queued during the login",
      `import pg from "pg";
      const client = new pg.Client({ connectionString: process.env.DATABASE_URL, ssl: { ${ca} } }).on("error", () => {});
      const price = () => Promise.resolve();
      await null;
      client.connect().catch(() => {});
      client.query("SELECT 1").catch(() => {});
      ${listen}`,
    ],
    ["a call of the cache", `${poolWith(`ssl: { ${ca} }`)} ${withObjects} await cache.bindToProcess();`],
    [
      "a plain client, beside a pool with TLS for another role",
      `${withPool} new pg.Pool({ connectionString: process.env.DATABASE_URL.replace("app:", "other:"), ssl: { ${ca} } });
      await price(); ${listen}`,
    ],
  ])("after %s, ringcache sends no password to a server that doesn't offer TLS", async ([, code]) => {
    const { run, logins } = await open(plainPassword);
    await run(`${helpers} ${code} await sleep(3_000); process.exit();`);
    expect(logins()).toBe(0);
  });

  test.for([
    ["the pool's CA doesn't sign", `ssl: { ca: ${read(otherCertificate.ca)} }`, ""],
    [
      "the URL's CA doesn't sign",
      "ssl: { rejectUnauthorized: false }",
      `?sslrootcert=${otherCertificate.ca}`,
    ],
    ["only the URL requires to be trusted", "ssl: { rejectUnauthorized: false }", "?sslmode=verify-full"],
  ])("ringcache refuses a certificate that %s", async ([, ssl, query]) => {
    const { shop, run, logins } = await open({ ...plainPassword, tls: certificate });
    const code = `${poolOf(shop, ssl!)} ${withObjects} await cache.whenJoined().catch(({ code }) => console.log(code));`;
    const { stdout, stderr } = await run(code, { DATABASE_URL: shop.urlFor() + query });
    expect([stdout, logins()]).toEqual(["COORDINATION_REFUSED", 0]);
    expect(stderr).toContain("not signed by a trusted CA");
  });

  test("the pool's CA and client certificate serve the catch-ups, the store and a command", async () => {
    const hba = ["hostssl all other 127.0.0.1/32 scram-sha-256 clientcert=verify-ca"];
    const { shop, server, serve, run, count } = await open({ tls: certificate, hba });
    await server.sql(`CREATE ROLE other LOGIN PASSWORD '${password}' IN ROLE app`);
    const pool = poolWith(`ssl: { ${ca}, cert: ${read(certificate.cert)}, key: ${read(certificate.key)} }`);
    const variables = { DATABASE_URL: shop.urlFor("other") };
    const { program, url } = await serve(pool + listen, variables);
    expect(await run(pool + writeAndFetch(url), variables)).toEqual(silently("0"));
    expect([program.stderr, count(/FATAL/g)]).toEqual(["", 0]);
  });

  test("sslmode=verify-ca works with uselibpqcompat, for which pg adds a function", async () => {
    const { shop, serve } = await open({ tls: await authority.make("elsewhere.test") });
    const query = `?uselibpqcompat=true&sslmode=verify-ca&sslrootcert=${certificate.ca}`;
    const { program } = await serve(undefined, { DATABASE_URL: shop.urlFor() + query });
    expect(program.stderr).toBe("");
  });

  test("a client with stronger TLS ends the connections that ringcache has opened without it", async () => {
    const { shop, serve } = await open();
    const { program } = await serve(`${withPool} ${listen}
      process.stdin.once("data", () => new pg.Pool({ connectionString: process.env.DATABASE_URL, ssl: true }));`);
    program.send("now");
    await expect
      .poll(() => shop.admin("SELECT FROM pg_stat_activity WHERE application_name = 'ringcache'"))
      .toEqual([]);
  });

  const check = `ssl: { ${ca}, checkServerIdentity: (host, cert) => tls.checkServerIdentity(host, cert) }`;
  const context = `ssl: { secureContext: tls.createSecureContext({ ${ca} }) }`;
  const tunnel = 'stream: () => new (class extends process.getBuiltinModule("node:net").Socket {})()';

  test.for([
    ["checkServerIdentity", check],
    ["secureContext", context],
    ["stream", tunnel],
  ])("with the client's own %s, a server warns once and runs uncached", async ([name, options]) => {
    const { shop, run } = await open({ tls: certificate });
    const { stdout, stderr } =
      await run(`import tls from "node:tls"; ${helpers} ${poolWith(options!)} ${listen}
      ${untilWarned}
      for (let i = 0; i < 20; i++) await pool.query("UPDATE products SET price = $1", [i]), await price();
      console.log(await price(), queries.status().attached.hits); process.exit(); ${withObjects}`);
    expect(stdout).toMatch(/\n19 0$/);
    expect(stderr.match(/Warning: .*/g)).toEqual([expect.stringMatching(`${name}.*RINGCACHE_DATABASE_URL`)]);
    expect(await shop.sql("SELECT FROM pg_namespace WHERE nspname = 'ringcache'")).toEqual([]);
  });

  test("RINGCACHE_DATABASE_URL and RINGCACHE_COORDINATION are used as written", async () => {
    const { shop, serve } = await open({ tls: certificate });
    const plain = `${shop.urlFor()}?sslmode=disable`;
    const usesTls = () =>
      shop.admin(`SELECT DISTINCT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
        WHERE application_name = 'ringcache' ORDER BY ssl`);
    const code = `import tls from "node:tls"; ${poolWith(check)} ${listen}`;
    const { program } = await serve(code, { RINGCACHE_DATABASE_URL: plain });
    expect(await usesTls()).toEqual([{ ssl: false }]);
    await program.kill();
    await serve(code, { RINGCACHE_COORDINATION: plain });
    expect(await usesTls()).toEqual([{ ssl: false }, { ssl: true }]);
  });
});

describe("passwords", () => {
  test("a password function serves every connection, also after its token has changed", async () => {
    const { shop, cwd, serve, run, count } = await open();
    const setToken = async (token: string) => {
      process.getBuiltinModule("node:fs").writeFileSync(`${cwd}/token`, token);
      await shop.admin(`ALTER ROLE app PASSWORD '${token}'`);
    };
    await setToken("first");
    const pool = `${poolOf(shop, `password: async () => String(${read("token")})`)} pool.on("error", () => {});`;
    const { program, url } = await serve(pool + listen, withoutPassword(shop));
    await setToken("second");
    await shop.admin(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'ringcache'",
    );
    await expect
      .poll(
        async () =>
          (await shop.admin("SELECT FROM pg_stat_activity WHERE application_name = 'ringcache'")).length,
      )
      .toBeGreaterThanOrEqual(2);
    expect(await run(pool + writeAndFetch(url), withoutPassword(shop))).toEqual(silently("0"));
    expect([program.stderr, count(/authentication failed/g)]).toEqual(["", 0]);
  });

  test("after the password of Sequelize's beforeConnect has expired, results are cached and tables get triggers", async () => {
    const { shop } = await open();
    const { serve } = projectOf(shop, {}, installDevelopmentTools("orms", ["--ignore-scripts"]));
    const code = `import { Sequelize } from "sequelize";
      const sequelize = new Sequelize(process.env.DATABASE_URL, { logging: false, pool: { max: 1 } });
      sequelize.beforeConnect(async (config) => void (config.password = "${password}"));
      const price = async () => (await sequelize.query("SELECT price FROM products WHERE id = 7", { plain: true })).price;
      process.stdin.once("data", () => setInterval(() => sequelize.query("SELECT name FROM categories"), 20));
      await price(); ${listen}`;
    const { program, url } = await serve(code, withoutPassword(shop));
    await shop.admin("ALTER ROLE app VALID UNTIL '2000-01-01'");
    const overAMinuteOld = `SELECT FROM pg_stat_activity
      WHERE application_name = 'ringcache' AND backend_start < now() - interval '65 s'`;
    await expect.poll(() => shop.admin(overAMinuteOld), { interval: 500, timeout: 90_000 }).not.toEqual([]);
    await untilCached(shop, async () => Number(await (await fetch(url)).text()));
    program.send("now");
    await expect.poll(() => watched(shop), { timeout: 30_000 }).toEqual(["categories", "products"]);
    expect(program.stderr).toBe("");
  }, 240_000);

  test("the password of the application's latest connection replaces an expired one", async () => {
    const { shop, serve } = await open();
    const { program, url } = await serve(`${withPool} ${listen}
      process.stdin.once("data", () => new pg.Client(process.env.DATABASE_URL.replace("${password}", "second")).connect());`);
    const own = "FROM pg_stat_activity WHERE application_name = 'ringcache'";
    await shop.admin(`ALTER ROLE app PASSWORD 'second'`);
    await shop.admin(`SELECT pg_terminate_backend(pid, 5000) ${own}`);
    program.send("now");
    await expect.poll(() => shop.admin(`SELECT ${own}`), { timeout: 30_000 }).toHaveLength(2);
    await untilCached(shop, async () => Number(await (await fetch(url)).text()));
  });

  test.for([
    ["has connected", "await price();"],
    ["belongs to an unused pool", ""],
  ])("a password function's this is its client, which %s", async ([, before]) => {
    const { shop, run } = await open();
    const pool = poolOf(
      shop,
      `password() { return this instanceof pg.Client && { app: "${password}" }[this.user]; }`,
    );
    const code = `${pool} ${withObjects} ${before} await cache.whenJoined(); await queries.sync();`;
    expect(await run(code, withoutPassword(shop))).toEqual(silently(""));
  });

  test("the cache uses a pool's password before its first query", async () => {
    const { shop, run } = await open();
    const code = `${poolOf(shop, `password: () => "${password}"`)} ${withObjects}
      console.log(await cache.getOrSet("price", price), await cache.get("price"));`;
    expect(await run(code, withoutPassword(shop))).toEqual(silently("10 10"));
  });

  test("another role's password, or one that has failed, isn't used", async () => {
    const { shop, server, serve, count } = await open();
    await server.sql("CREATE ROLE other LOGIN PASSWORD 'of-other'");
    const { program } = await serve(`${withPool} await price();
      const url = process.env.DATABASE_URL;
      await new pg.Client(url.replace("app:${password}", "other:of-other")).connect();
      await new pg.Client(url.replace("${password}", "mistyped")).connect().catch(() => {});
      ${listen}`);
    expect([program.stderr, count(/authentication failed/g), await rolesOf(shop)]).toEqual([
      "",
      1,
      ["member"],
    ]);
  });

  test("without a URL, the PG variables name the database", async () => {
    const { server, serve, run } = await open();
    const variables = {
      ...{ DATABASE_URL: "", PGHOST: "127.0.0.1", PGPORT: String(server.port) },
      ...{ PGUSER: "app", PGDATABASE: "app", PGPASSWORD: password },
    };
    const { program, url } = await serve(undefined, variables);
    expect(await run(withPool + writeAndFetch(url), variables)).toEqual(silently("0"));
    expect(program.stderr).toBe("");
  });

  test("400 statements cause only a few refused logins", async () => {
    const { shop, run, count } = await open();
    const code = `${withPool} ${listen}
      for (let i = 0; i < 200; i++) await pool.query("UPDATE products SET price = $1", [await price() + 1]);
      console.log(await price()); process.exit();`;
    const { stdout, stderr } = await run(code, {
      RINGCACHE_DATABASE_URL: shop.urlFor().replace(password, "old"),
    });
    expect(stdout).toMatch(/\n210$/);
    expect(stderr).toContain("password authentication failed");
    expect(count(/authentication failed/g)).toBeLessThan(30);
  });
});

describe("a script that drops or copies the application's database", () => {
  const { empty } = useServer();
  const admin = `const admin = new pg.Client(process.env.DATABASE_URL.replace(/\\w+$/, "postgres"));
    await admin.connect();
    await admin.query("SELECT 1"); await sleep(500);`;
  const migration = `await pool.query("CREATE TABLE orders (id int)"); await price(); await pool.end();`;
  const statements = (name: string) => [
    `CREATE DATABASE ${name}_copy TEMPLATE "${name}"`,
    `ALTER DATABASE ${name} RENAME TO ${name}_old`,
    `ALTER DATABASE ${name}_old RENAME TO ${name}`,
    `-- reset\ndrop database if exists ${name.toUpperCase()};`,
    `CREATE DATABASE ${name}`,
  ];

  async function openProject() {
    const shop = await empty();
    await shop.admin("ALTER ROLE app CREATEDB");
    await shop.server.sql(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '${shop.name}'`,
    );
    return { shop, ...projectOf(shop) };
  }

  test.for([
    ["connects only to the database postgres", "", {}],
    ["has migrated it", migration, {}],
    ["has migrated it with RINGCACHE_DATABASE_URL", migration, { RINGCACHE_DATABASE_URL: true }],
    ["has become a member", `${withObjects} await price(); await cache.whenJoined(); await pool.end();`, {}],
  ] as const)("succeeds if it %s", async ([, before, variables]) => {
    const { shop, run } = await openProject();
    const code = `${helpers} ${withPool} ${before} ${admin}
      for (const sql of ${JSON.stringify(statements(shop.name))}) await admin.query(sql), await sleep(200);
      await admin.end();`;
    const set = Object.fromEntries(Object.keys(variables).map((name) => [name, shop.urlFor()]));
    expect(await run(code, set)).toEqual(silently(""));
  });

  test.for([
    ["is connected to the database postgres", `${admin} admin.connection.stream.unref();`],
    ["has migrated it", migration],
  ])("succeeds in a child process if the script %s", async ([, before]) => {
    const { shop, run } = await openProject();
    const child = `const admin = new (require("pg").Client)("${shop.urlFor().replace(/\w+$/, "postgres")}");
      admin.connect().then(() => admin.query("DROP DATABASE ${shop.name}")).then(() => admin.end());`;
    const code = `${helpers} ${withPool} ${before}
      process.getBuiltinModule("node:child_process").execFileSync(process.execPath, ["-e", ${JSON.stringify(child)}]);`;
    expect(await run(code)).toEqual(silently(""));
  });
});

test("a server that uses another driver gets one hint, and one that hasn't needed pg yet gets none", async () => {
  const { start } = await open();
  const server = `const price = async () => 1; ${listen} server.on("listening", () => fetch("http://127.0.0.1:" + server.address().port));`;
  const idle = start(`import "pg"; ${server} setTimeout(() => console.log("has waited"), 32_000);`);
  const other = start(server);
  await printed(idle, /has (waited)/);
  await expect
    .poll(() => other.stderr.match(/Warning: .*/g))
    .toEqual([expect.stringContaining("Postgres.js")]);
  expect(idle.stderr).toBe("");
}, 90_000);
