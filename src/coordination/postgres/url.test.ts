import { expect, test } from "vitest";
import { parsePostgresUrl } from "./url.ts";

const at = (host: string, port = 5432) => ({ host, port });

test.each([
  ["postgres://u:p@db/app", { servers: [at("db")], user: "u", password: "p", database: "app" }],
  ["postgresql://u@db:6432", { servers: [at("db", 6432)], password: "", database: "u" }],
  [" POSTGRES://u@[::1]:1/a%20b\n", { servers: [at("::1", 1)], location: "postgres://[::1]:1/a%20b" }],
  ["postgres://u@a:1,b/app", { servers: [at("a", 1), at("b")], location: "postgres://a:1,b:5432/app" }],
  ["postgres://u@%2Frun%2Fpg/app", { servers: [at("/run/pg")], location: "postgres://%2Frun%2Fpg:5432/app" }],
  ["postgres://u:p@/app?host=/cloudsql/a:b:c", { servers: [at("/cloudsql/a:b:c")], password: "p" }],
  ["postgres://u@localhost:1/app?host=/run/pg", { servers: [at("/run/pg", 1)] }],
  [
    "postgres://db/app?user=me@corp&password=a+b@c",
    { servers: [at("db")], user: "me@corp", password: "a+b@c" },
  ],
  ["postgres://me@server:p@db/app", { user: "me@server", password: "p" }],
  [
    "postgres://u@db/app?options=-c%20a%3Db&connect_timeout=15",
    { options: "-c a=b", connectTimeoutMs: 15_000 },
  ],
  [
    "postgres://u@db/app?schema=public&pgbouncer=true&connection_limit=1",
    { schema: "ringcache", isPooled: true },
  ],
  [
    "postgres://u@db/app?ringcache_schema=c",
    { schema: "c", location: "postgres://db:5432/app?ringcache_schema=c" },
  ],
  ["postgres://u@db/app?sslmode=require&channel_binding=require", { tls: { channelBinding: "require" } }],
  ["postgres://u@db/app?sslcert=ca.pem", { tls: { mode: "verify-ca", files: { ca: "ca.pem", cert: "" } } }],
])("parses the PostgreSQL URL %j", (url, expected) => {
  expect(parsePostgresUrl(url)).toMatchObject(expected);
});

test.each(["p@ss", "a:b", "123/x", "a#b", "a?b", "12?x=1", "100%", "a b", "[ü]&="])(
  "accepts the password %j, percent-encoded or not",
  (password) => {
    for (const written of [password, encodeURIComponent(password)]) {
      expect(parsePostgresUrl(`postgres://u:${written}@db/app?sslmode=require`)).toMatchObject({
        password,
        location: "postgres://db:5432/app",
        tls: { mode: "require" },
      });
    }
  },
);

test.each([
  ["", "prefer"],
  ["sslmode=disable&sslrootcert=ca.pem", "disable"],
  ["sslmode=require&sslrootcert=ca.pem", "verify-ca"],
  ["sslrootcert=system", "verify-full"],
  ["sslmode=no-verify", "require"],
  ["ssl=true", "verify-full"],
  ["ssl=0", "disable"],
  ["sslmode=require&sslaccept=strict", "verify-full"],
])("?%s means sslmode=%s", (query, mode) => {
  expect(parsePostgresUrl(`postgres://u@db/app?${query}`).tls.mode).toBe(mode);
});

test("libpq's environment variables supply only what the URL omits", () => {
  const env = {
    PGHOST: "h",
    PGPORT: "1",
    PGUSER: "u",
    PGPASSWORD: "p",
    PGDATABASE: "d",
    PGSSLMODE: "require",
  };
  expect(parsePostgresUrl("postgres://", env)).toMatchObject({
    ...{ user: "u", password: "p", location: "postgres://h:1/d", tls: { mode: "require" } },
  });
  expect(parsePostgresUrl("postgres://me:pw@db:2/app?sslmode=disable", env)).toMatchObject({
    ...{ user: "me", password: "pw", location: "postgres://db:2/app", tls: { mode: "disable" } },
  });
});

test.each([
  ["mysql://u:secret@db/app", "must look like"],
  ["postgres://u:secret/app?user=u", "invalid port"],
  ["postgres://u:secret@db:70000/app", "invalid port"],
  ["postgres://u:secret@[db/app", "invalid host"],
  ["postgres://db/app", "no user name"],
  ["postgres://u:secret@db/app?sslmode=secret", "invalid sslmode"],
  ["postgres://u:secret@db/app?sslmode=verify-ca", "needs sslrootcert"],
  ["postgres://u:secret@db/app?sslkey=key.pem", "together"],
  ['postgres://u:secret@db/app?ringcache_schema=a"b', "invalid ringcache_schema"],
])("rejects the PostgreSQL URL %s without revealing its password", (url, problem) => {
  expect(() => parsePostgresUrl(url)).toThrow(
    expect.objectContaining({ code: "OPTION_INVALID", message: expect.stringContaining(problem) }),
  );
  expect(() => parsePostgresUrl(url)).not.toThrow("secret");
});
