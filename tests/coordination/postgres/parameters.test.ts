/** libpq's connection parameters against a real server. With `PSQL` set to a psql 18, each case also runs through it. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer, type Server } from "node:net";
import { join } from "node:path";
import { createServer as createTlsServer } from "node:tls";
import { afterAll, expect, onTestFinished, test } from "vitest";
import type { RingcacheError } from "../../../src/base/errors.ts";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { connectPostgres } from "../../../src/coordination/postgres/postgres.ts";
import { openSession } from "../../../src/coordination/postgres/session.ts";
import { parsePostgresUrl } from "../../../src/coordination/postgres/url.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { type CertificatePaths, contentsOf, TestAuthority } from "../../support/certificates.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { PostgresServer, password, urlOf } from "../../support/servers/postgres.ts";

let authority: TestAuthority;
let certificate: CertificatePaths;
let server: PostgresServer;

function write(name: string, text: string, mode = 0o600): void {
  writeFileSync(join(authority.dir, name), text, { mode });
}

function openssl(command: string): void {
  execFileSync("openssl", command.split(" "), { cwd: authority.dir, stdio: "pipe" });
}

function writeRevocationLists(): void {
  write("index", "");
  write("ca.cnf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=2\n");
  const ca = "ca -config ca.cnf -cert ca.pem -keyfile ca-key.pem";
  openssl("req -x509 -newkey ed25519 -nodes -subj /CN=other -out other.pem -keyout other-key.pem");
  openssl("ca -config ca.cnf -cert other.pem -keyfile other-key.pem -gencrl -out other.crl");
  openssl(`${ca} -gencrl -out empty.crl`);
  openssl(`${ca} -revoke db.test.pem`);
  mkdirSync(join(authority.dir, "lists"));
  openssl(`${ca} -gencrl -out lists/revoked.crl`);
  openssl("rehash lists");
  write(
    "both.crl",
    ["other.crl", "empty.crl"].map((name) => readFileSync(join(authority.dir, name))).join(""),
  );
}

beforeAllWith(["postgres", "openssl"], async () => {
  authority = await TestAuthority.create();
  certificate = await authority.make("db.test");
  await authority.make("client");
  writeRevocationLists();
  server = await PostgresServer.start({
    tls: certificate,
    hba: [
      "hostssl all plain 127.0.0.1/32 reject",
      "host all trusted 127.0.0.1/32 trust",
      "host all cleartext 127.0.0.1/32 password",
    ],
  });
  for (const role of ["plain", "trusted", "cleartext"])
    await server.sql(`CREATE ROLE ${role} LOGIN PASSWORD '${password}' IN ROLE app`);
  await server.sql("CREATE ROLE filed LOGIN PASSWORD 'a:b\\c' IN ROLE app");
  await outcomeOf(server.url);
  const main = `host=127.0.0.1\nport=${server.port}\n # comment\n\nuser=trusted\ndbname=app\nsslmode=disable`;
  write(".pg_service.conf", `[first]\nsslmode=require\n[main]\n${main}\n[last]\napplication_name=last\n`);
  const passwords = `other:*:*:*:wrong\n127.0.0.1:${server.port}:*:filed:a\\:b\\\\c\n`;
  write("passwords", passwords);
  write("public-passwords", passwords, 0o644);
});
afterAll(async () => {
  await server?.stop();
  await authority?.remove();
});

const describeSession = `
  SELECT concat_ws(' ', current_user, coalesce(version, 'plaintext'), client_dn, current_setting('my.mark', true)) AS text
  FROM pg_stat_ssl WHERE pid = pg_backend_pid()`;

/** Describes the session, or the error. */
async function outcomeOf(url: string, env: Record<string, string> = {}): Promise<string> {
  try {
    const { client } = await openSession(parsePostgresUrl(url, env), runtime);
    const [row] = await client.query(describeSession).finally(() => client.close(runtime));
    return row!.text!;
  } catch (error) {
    return `${(error as RingcacheError).code}: ${(error as Error).message}`;
  }
}

const verified = "host=db.test&hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert=DIR/ca.pem";
const identity = "sslcert=DIR/client.pem&sslkey=DIR/client-key.pem";

/** Environment variables and a URL or its query; the session or error; and psql's session, if that differs. */
const cases: readonly (readonly [string, string | RegExp, string?])[] = [
  [verified, "app TLSv1.3"],
  [`${verified}&sslsni=0`, "app TLSv1.3"],
  [`${verified}&host=other.test`, /REFUSED.*doesn't match the host/],
  [`${verified}&host=other.test&sslsni=0`, /REFUSED.*doesn't match the host/],
  ["PGHOSTADDR=127.0.0.1 host=DIR", "app TLSv1.3"],
  ["hostaddr=localhost", /INVALID.*one IP address for each host/],
  ["hostaddr=127.0.0.1,127.0.0.1", /INVALID.*one IP address for each host/],
  ["PGHOST=DIR,127.0.0.1 PGPORT=1,PORT postgres://trusted@/app", "trusted TLSv1.3"],
  ["host=DIR,DIR,DIR&port=1,2", /INVALID.*one for each host/],
  ["postgres://?service=main", "trusted plaintext"],
  ["PGSERVICE=main PGSSLMODE=require PGUSER=app postgres://", "trusted plaintext"],
  ["service=main&sslmode=require", "app TLSv1.3"],
  ["PGSERVICE=missing ", /INVALID.*service \(from PGSERVICE\).*not found/],
  ["PGSERVICEFILE=DIR/missing service=main", /INVALID.*not found/],
  ["postgres://filed@127.0.0.1:PORT/app?passfile=DIR/passwords", "filed TLSv1.3"],
  ["PGPASSFILE=DIR/public-passwords postgres://filed@127.0.0.1:PORT/app", /REFUSED.*mode 0600/],
  [`${verified}&sslcrl=DIR/both.crl`, "app TLSv1.3"],
  [`${verified}&sslcrl=DIR/lists/revoked.crl`, /REFUSED.*is revoked/],
  [`PGSSLCRLDIR=DIR/lists ${verified}`, /REFUSED.*is revoked/],
  [`${verified}&sslcrl=DIR/other.crl`, /REFUSED.*revocation list of every CA/],
  [`${verified}&sslcrl=DIR/ca.pem`, /INVALID.*no revocation list/],
  [`${verified}&sslcrldir=DIR`, /INVALID.*no revocation list/],
  ["sslmode=require&sslcrl=DIR/lists/revoked.crl", /INVALID.*revocation is checked only/, "app TLSv1.3"],
  ["require_auth=scram-sha-256", "app TLSv1.3"],
  ["require_auth=!password,!none&sslmode=disable", "app plaintext"],
  ["require_auth=md5,none&user=trusted", "trusted TLSv1.3"],
  ["require_auth=scram-sha-256&user=trusted", /REFUSED.*"none", which require_auth/],
  ["PGREQUIREAUTH=!password user=cleartext", /REFUSED.*"password", which require_auth/],
  ["require_auth=gss", /REFUSED.*"scram-sha-256", which require_auth/],
  ["require_auth=md5,!none", /INVALID.*negate all/],
  ["require_auth=scram", /INVALID.*invalid require_auth/],
  ["user=plain&requiressl=0", "plain plaintext"],
  ["user=plain&requiressl=1", /REFUSED.*pg_hba.conf rejects/],
  ["PGREQUIRESSL=1 user=plain", /REFUSED.*pg_hba.conf rejects/],
  ["PGREQUIRESSL=1 sslmode=disable", "app plaintext"],
  ["PGSSLMODE=disable requiressl=1", "app TLSv1.3"],
  ["requiressl=1&sslmode=disable", "app plaintext"],
  ["sslmode=disable&ssl=true", "app TLSv1.3"],
  ["ssl=true", /REFUSED.*sslmode=require to encrypt without verifying/, "app TLSv1.3"],
  ["ssl=true&sslmode=require", "app TLSv1.3"],
  ["ssl%6Dode=disable", "app plaintext"],
  ["ssl_max_protocol_version=tlsv1.2", "app TLSv1.2"],
  ["PGSSLMINPROTOCOLVERSION=TLSv1.3 ssl_max_protocol_version=TLSv1.2", /REFUSED/],
  [identity, "app TLSv1.3 /CN=client"],
  [`${identity}&sslcertmode=disable`, "app TLSv1.3"],
  ["sslcertmode=require", /INVALID.*sslcertmode/],
  ["PGGSSENCMODE=require ", /INVALID.*gssencmode \(from PGGSSENCMODE\)/],
  ["host=DIR&requirepeer=postgres", /INVALID.*requirepeer/],
  ["target_session_attrs=standby", /INVALID.*needs the primary/],
  ["min_protocol_version=3.2", /INVALID.*protocol 3.0/],
  ["scram_server_key=AAAA", /INVALID.*scram_server_key/],
  ["requirepeer=x&gssencmode=disable&target_session_attrs=read-write&keepalives=1", "app TLSv1.3"],
  ["options=-c%20my.mark%3Da+b", "app TLSv1.3 a+b"],
  ["options=-c+my.mark%3Da%2Bb", "app TLSv1.3 a+b", ""],
];

test.for(cases)("connecting to PostgreSQL with %s gives %s", async ([given, expected, ofPsql]) => {
  const words = given
    .split(" ")
    .map((word) => word.replace(/\bDIR/g, authority.dir).replace(/\bPORT/, String(server.port)));
  const last = words.pop()!;
  const url = last.startsWith("postgres:") ? last : `${server.url}?${last}`;
  const env = { HOME: authority.dir, ...Object.fromEntries(words.map((word) => word.split("="))) };
  const connects = typeof expected === "string";
  expect(await outcomeOf(url, env)).toEqual(connects ? expected : expect.stringMatching(expected));
  if (process.env.PSQL === undefined) return;
  const { stdout } = spawnSync(process.env.PSQL, ["-XAtwc", describeSession, url], { env, encoding: "utf8" });
  expect(stdout.trim()).toBe(ofPsql ?? (connects ? expected : ""));
});

test.each([
  ["sslMode=verify-full", "sslmode"],
  ["ssl-mode=require", "sslmode"],
  ["ringcache_shema=staging", "ringcache_schema"],
])("the misspelled parameter %s is refused", async (query, meant) => {
  await expect(connectPostgres({ url: `${server.url}?${query}`, runtime, log })).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringContaining(`did you mean ${meant}?`),
  });
});

test("another driver's security parameter causes a warning", async () => {
  const url = `${server.url}?sslfactory=org.postgresql.ssl.LibPQFactory&sslcompression=0&connection_limit=1`;
  const coordination = await connectPostgres({ url, runtime, log });
  onTestFinished(() => coordination.close());
  expect(coordination.warnings).toEqual([expect.stringContaining("unknown parameter sslfactory")]);
});

test("channel binding, which an Ed25519 certificate can't provide, is tried by default only with require_auth", async () => {
  const [cert, key] = [join(authority.dir, "other.pem"), join(authority.dir, "other-key.pem")];
  const other = await PostgresServer.start({ tls: { ca: cert, cert, key } });
  onTestFinished(() => other.stop());
  expect(await outcomeOf(other.url)).toBe("app TLSv1.3");
  for (const query of ["channel_binding=prefer", "require_auth=scram-sha-256"])
    expect(await outcomeOf(`${other.url}?${query}`)).toMatch(/^COORDINATION_.*digest/);
  if (process.env.PSQL !== undefined)
    expect(String(spawnSync(process.env.PSQL, [other.url]).stderr)).toContain("digest");
});

async function listen(mock: Server): Promise<string> {
  await new Promise<void>((resolve) => mock.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => void mock.close());
  return urlOf((mock.address() as AddressInfo).port);
}

function authenticationRequest(code: number, rest = ""): Buffer {
  return Buffer.concat([Buffer.from([0x52, 0, 0, 0, 8 + rest.length, 0, 0, 0, code]), Buffer.from(rest)]);
}

const scram = authenticationRequest(10, "SCRAM-SHA-256\0\0");
const accepted = Buffer.concat([authenticationRequest(0), Buffer.from("Z\0\0\0\x05I")]);

/** Logs in to a server that answers with `script`. */
async function expectRefusal(
  script: Buffer[],
  usesTls: boolean,
  query: string,
  message: RegExp,
): Promise<void> {
  const mock = usesTls ? createTlsServer(await contentsOf(certificate)) : createServer();
  const replies = [...script];
  const received = new Promise<string>((resolve) => {
    mock.on(usesTls ? "secureConnection" : "connection", (socket: NodeJS.ReadWriteStream) => {
      let text = "";
      socket.on("error", () => {}).on("close", () => resolve(text));
      socket.on("data", (chunk) => {
        text += chunk;
        socket.write(replies.shift() ?? "");
      });
    });
  });
  expect(await outcomeOf(`${await listen(mock)}?${query}`)).toMatch(message);
  expect(await received).not.toContain(password);
}

test.each([
  ["asks for a plain password", [authenticationRequest(3)], /"password", which require_auth/],
  [
    "switches from SCRAM to a plain password",
    [scram, authenticationRequest(3)],
    /"password", which require_auth/,
  ],
  ["doesn't complete SCRAM", [scram, accepted], /"none", which require_auth/],
  ["asks for GSSAPI", [authenticationRequest(7)], /REFUSED.*GSSAPI/],
  ["asks for OAuth", [authenticationRequest(10, "OAUTHBEARER\0\0")], /REFUSED.*OAuth/],
])("a server that %s is refused, and receives no password", async (_, script, message) => {
  for (const usesTls of [false, true]) {
    const mode = usesTls ? "require&sslnegotiation=direct" : "disable";
    await expectRefusal(script, usesTls, `require_auth=scram-sha-256&sslmode=${mode}`, message);
  }
});

test("with sslmode=require, an untrusted server that asks for a plain password receives none", async () => {
  const message = /REFUSED.*plain password, but its certificate isn't trusted/;
  await expectRefusal([authenticationRequest(3)], true, "sslmode=require&sslnegotiation=direct", message);
  for (const mode of ["prefer", "require", "no-verify"])
    expect(await outcomeOf(`${urlOf(server.port, "cleartext")}?sslmode=${mode}`)).toMatch(message);
});

test("the server's name is sent with TLS, unless sslsni=0", async () => {
  const names: unknown[] = [];
  const mock = createTlsServer(await contentsOf(certificate), (socket) => {
    names.push(socket.servername);
    socket.destroy();
  });
  const url = `${await listen(mock)}?host=db.test&hostaddr=127.0.0.1&sslmode=require&sslnegotiation=direct`;
  for (const query of ["", "&sslsni=0"]) await outcomeOf(url + query);
  expect(names).toEqual(["db.test", false]);
});
