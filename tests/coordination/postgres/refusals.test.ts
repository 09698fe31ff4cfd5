/** Connecting to PostgreSQL: logins, TLS and privileges, and the message for each thing that can be wrong. */
import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import { afterAll, afterEach, describe, expect, test } from "vitest";
import type { RingcacheError } from "../../../src/base/errors.ts";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { connectPostgres } from "../../../src/coordination/postgres/postgres.ts";
import { requireVersion } from "../../../src/coordination/postgres/primary.ts";
import { setupSql } from "../../../src/coordination/postgres/schema.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { type CertificatePaths, TestAuthority } from "../../support/certificates.ts";
import { freePort } from "../../support/free-port.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { bytes, until, written } from "../../support/recorder.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import {
  type PgBouncer,
  PostgresServer,
  password,
  startPgBouncer,
  urlOf,
} from "../../support/servers/postgres.ts";

const table = "ringcache.ringcache_state";
const awkwardPassword = `${password}@/:#?% ü`;

let authorities: TestAuthority[] = [];
let certificate: CertificatePaths;
let clientCertificate: CertificatePaths;
let otherCa: string;
let server: PostgresServer;
/** Offers no TLS. */
let pooler: PgBouncer;

beforeAllWith(["postgres", "pgbouncer", "openssl"], async () => {
  authorities = [await TestAuthority.create(), await TestAuthority.create()];
  certificate = await authorities[0]!.make("localhost");
  clientCertificate = await authorities[0]!.make("certified");
  otherCa = (await authorities[1]!.make()).ca;
  server = await PostgresServer.start({
    tls: certificate,
    hba: [
      "hostssl all certified 127.0.0.1/32 scram-sha-256 clientcert=verify-ca",
      "hostnossl all certified,encrypted 127.0.0.1/32 reject",
      "hostssl all plain 127.0.0.1/32 reject",
      "host all trusted 127.0.0.1/32 trust",
      "host all cleartext 127.0.0.1/32 password",
    ],
  });
  pooler = await startPgBouncer(server, "transaction");
  for (const role of ["certified", "encrypted", "plain", "trusted", "cleartext"])
    await server.sql(`CREATE ROLE ${role} LOGIN PASSWORD '${password}' IN ROLE app`);
  await server.sql(`
    CREATE ROLE awkward LOGIN PASSWORD '${awkwardPassword}' IN ROLE app;
    CREATE ROLE limited LOGIN PASSWORD '${password}';
    CREATE ROLE anon`);
});
afterEach(() => server?.sql("DROP SCHEMA IF EXISTS ringcache CASCADE"));
afterAll(async () => {
  await pooler?.stop();
  await server?.stop();
  for (const authority of authorities) await authority.remove();
});

const urlFor = (user: string, query = ""): string => `${urlOf(server.port, user)}?${query}`;
const byName = (url: string): string => url.replace("127.0.0.1", "localhost");

/** Connects and writes. Returns whether the session uses TLS. */
async function use(url: string): Promise<{ usesTls: unknown }> {
  const coordination = await connectPostgres({ url, runtime, log });
  try {
    expect(coordination.location).not.toContain(password);
    const bucket = await coordination.openBucket(runtime.randomBytes(8).toString("hex"));
    written(await bucket.update("a", bytes("2"), written(await bucket.create("a", bytes("1")))));
    const [session] = await server.sql(`
      SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
      WHERE application_name = 'ringcache' ORDER BY backend_start DESC`);
    return { usesTls: session?.ssl };
  } finally {
    await coordination.close();
  }
}

async function failure(url: string): Promise<RingcacheError> {
  const error = await use(url).then(
    () => expect.unreachable("the connection succeeded"),
    (thrown: RingcacheError) => thrown,
  );
  expect(inspect(error, { depth: 5 })).not.toContain(password);
  expect(error.message).not.toContain("NATS");
  return error;
}

test.each<[string, () => string, boolean]>([
  ["no sslmode", () => urlFor("app"), true],
  ["sslmode=disable", () => urlFor("app", "sslmode=disable"), false],
  ["sslmode=allow", () => urlFor("app", "sslmode=allow"), false],
  ["sslmode=allow where TLS is required", () => urlFor("encrypted", "sslmode=allow"), true],
  ["sslmode=prefer where TLS is rejected", () => urlFor("plain", "sslmode=prefer"), false],
  ["sslmode=require", () => urlFor("app", "sslmode=require"), true],
  ["channel binding", () => urlFor("app", "sslmode=require&channel_binding=require"), true],
  ["sslmode=verify-ca", () => urlFor("app", `sslmode=verify-ca&sslrootcert=${certificate.ca}`), true],
  [
    "sslmode=verify-full",
    () => byName(urlFor("app", `sslmode=verify-full&sslrootcert=${certificate.ca}`)),
    true,
  ],
  [
    "a client certificate",
    () => urlFor("certified", `sslcert=${clientCertificate.cert}&sslkey=${clientCertificate.key}`),
    true,
  ],
  ["an unescaped password", () => server.url.replace(`app:${password}`, `awkward:${awkwardPassword}`), true],
  [
    "a plain password and a trusted certificate",
    () => urlFor("cleartext", `sslrootcert=${certificate.ca}`),
    true,
  ],
  ["a plain password on loopback without TLS", () => urlFor("cleartext", "sslmode=allow"), false],
  ["a Unix socket", () => urlFor("app", `host=${server.folder}&sslmode=require`), false],
  ["Prisma's parameters", () => urlFor("app", "schema=public&pgbouncer=true&connection_limit=1"), true],
])("connects with %s", async (_, url, usesTls) => {
  expect(await use(url())).toEqual({ usesTls });
});

test.each<[string, () => string, RegExp]>([
  ["a wrong password", () => server.url.replace(password, `${password}x`), /password authentication failed/],
  ["no password", () => server.url.replace(`:${password}`, ""), /requires a password, but the URL has none/],
  ["an unknown database", () => `${server.url}x`, /database "appx" does not exist.*create the database/],
  [
    "a wrong password at PgBouncer",
    () => pooler.url.replace(password, `${password}x`),
    /check the user and password/,
  ],
  ["an unknown database at PgBouncer", () => `${pooler.url}x`, /no such database/],
  ["no TLS where it is required", () => urlFor("encrypted", "sslmode=disable"), /pg_hba.conf rejects/],
  ["TLS where there is none", () => `${pooler.url}?sslmode=require`, /doesn't offer TLS/],
  ["a private CA that isn't named", () => byName(urlFor("app", "sslmode=verify-full")), /set sslrootcert/],
  ["another CA", () => urlFor("app", `sslmode=require&sslrootcert=${otherCa}`), /not signed by a trusted CA/],
  [
    "a certificate for another host",
    () => urlFor("app", `sslmode=verify-full&sslrootcert=${certificate.ca}`),
    /doesn't match the host/,
  ],
  ["no client certificate", () => urlFor("certified"), /requires a valid client certificate/],
  [
    "channel binding without SCRAM",
    () => urlFor("cleartext", "channel_binding=require"),
    /needs TLS and SCRAM/,
  ],
  [
    "channel binding without a login",
    () => urlFor("trusted", "channel_binding=require"),
    /needs TLS and SCRAM/,
  ],
])("is refused for %s", async (_, url, message) => {
  expect(await failure(url())).toMatchObject({
    code: "COORDINATION_REFUSED",
    message: expect.stringMatching(message),
  });
});

test("a TLS file that is missing or not in PEM format is an invalid option", async () => {
  for (const file of [`${server.folder}/missing.pem`, `${server.folder}/data/PG_VERSION`]) {
    expect(await failure(urlFor("app", `sslrootcert=${file}`))).toMatchObject({
      code: "OPTION_INVALID",
      message: expect.stringContaining(file),
    });
  }
});

test("a server that is down or silent is unavailable", async () => {
  const port = await freePort();
  expect(await failure(urlOf(port))).toMatchObject({
    code: "COORDINATION_UNAVAILABLE",
    message: expect.stringContaining(`postgres://127.0.0.1:${port}/app: connect ECONNREFUSED`),
  });
  await server.pause();
  const error = await failure(urlFor("app", "connect_timeout=1")).finally(() => server.resume());
  expect(error).toMatchObject({
    code: "COORDINATION_UNAVAILABLE",
    message: expect.stringContaining("no answer within 1000 ms"),
  });
});

test("a server before version 13 is refused", () => {
  expect(() => requireVersion(120_022, "there")).toThrow("is version 12, but ringcache needs 13 or newer");
  expect(() => requireVersion(130_000, "there")).not.toThrow();
});

test("a node that reconnects after a password change reports the authentication failure", async () => {
  await server.sql(`CREATE ROLE rotated LOGIN PASSWORD '${password}' IN ROLE app`);
  const coordination = await connectPostgres({ url: urlFor("rotated"), runtime, log, requestTimeoutMs: 500 });
  await server.sql("ALTER ROLE rotated PASSWORD 'new'");
  await server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'rotated'");
  const attempt = (): Promise<string> => coordination.openBucket("b").then(String, String);
  await until(async () => /password authentication failed/.test(await attempt()), "the cause is reported");
  await coordination.close();
});

test("`ringcache start` prints the cause of a refusal, and never the password", async () => {
  const node = new NodeProcess({ node: "a", nats: `${server.url}x`, args: ["--log-level", "debug"] });
  expect((await node.exited).code).toBe(1);
  expect(node.stderr).toContain('database "appx" does not exist');
  expect(node.stdout + node.stderr).not.toMatch(new RegExp(`${password}|NATS`));
});

describe("privileges", () => {
  test.each([
    ["may not create the table", async () => {}],
    ["may not read and write the table", () => use(server.url)],
  ])("a role that %s is given the SQL that lets it work", async (problem, prepare) => {
    await prepare();
    const { code, message } = await failure(urlFor("limited"));
    const [sentence, ...sql] = message.split("\n");
    expect([code, sentence]).toEqual(["COORDINATION_REFUSED", expect.stringContaining(`limited ${problem}`)]);
    await server.sql(sql.join("\n"));
    await use(urlFor("limited"));
  });

  test("the manual shows the same setup SQL as the error message", () => {
    const page = readFileSync(new URL("../../../docs/reference/postgres.md", import.meta.url), "utf8");
    expect(page).toContain(setupSql("ringcache", "app"));
  });

  test("a role that owns only the schema creates the table", async () => {
    await server.sql("CREATE SCHEMA ringcache AUTHORIZATION limited");
    await use(urlFor("limited"));
  });

  test("Prisma's schema stays free of tables, and ringcache_schema chooses another", async () => {
    await use(urlFor("app", "schema=public"));
    await use(urlFor("app", "schema=public&ringcache_schema=My-Cache"));
    const tables = await server.sql("SELECT schemaname FROM pg_tables WHERE tableowner = 'app' ORDER BY 1");
    expect(tables).toEqual([{ schemaname: "My-Cache" }, { schemaname: "ringcache" }]);
  });

  test("default privileges don't expose the table", async () => {
    await server.sql("ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT ALL ON TABLES TO anon, PUBLIC");
    await use(server.url);
    const exposed = `SELECT has_table_privilege('anon', '${table}', 'SELECT, INSERT, UPDATE, DELETE') AS exposed`;
    expect(await server.sql(exposed)).toEqual([{ exposed: false }]);
  });
});
