/** Flags, variables and files as people write them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { createSecureContext } from "node:tls";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../tests/support/free-port.ts";
import { StoreService } from "../../tests/support/node/store-service.ts";
import { encodings, paddedEncodings } from "../../tests/support/text-encodings.ts";
import { certificate, privateKey } from "../../tests/support/tls-certificate.ts";
import { systemRuntime as runtime } from "../base/runtime.ts";
import type { Environment } from "../config/variables/variable.ts";
import { startHttp } from "../http/server.ts";
import { openCertificates } from "../net/tls/certificates.ts";
import { openLinks } from "../peers/links.ts";
import { silentLog as log } from "../telemetry/log.ts";
import { withFiles } from "./args/environment.ts";
import { inputWarnings } from "./args/input-warnings.ts";
import type { Values } from "./args/options.ts";
import { type CommandLine, parse } from "./args/parse.ts";
import { urlOrDev } from "./client/find-dev.ts";
import { askPassword } from "./client/password.ts";
import { readClientTls } from "./client/tls.ts";
import { readUsers } from "./node/users-file.ts";
import type { Terminal } from "./terminal/terminal.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-input-"));
afterAll(() => rmSync(folder, { recursive: true }));

function fileWith(name: string, content: string | Buffer): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

function commandLineOf(line: string, env: Environment = {}): CommandLine {
  return parse(line.split(" "), withFiles(env)) as CommandLine;
}

function valuesOf(line: string, env: Environment = {}): Values {
  return commandLineOf(line, env).values;
}

test.each<[string, Partial<Values>]>([
  ["start --max-memory 1.5g", { "max-memory": 1.5 * 1024 ** 3 }],
  ["start --drain-timeout 1h", { "drain-timeout": 3_600_000 }],
  ["start --log-level INFO --fsync no", { "log-level": "info", fsync: "never" }],
  ["start --insecure=false --redis OFF", { insecure: false, redis: undefined }],
  ["start --redis 0", { redis: { host: "", port: 0 } }],
  ["set k v --ttl 10m", { ttl: 600 }],
  ["status --url 8081", { url: "http://localhost:8081" }],
  ["status --url https://8081/", { url: "https://localhost:8081" }],
])("`ringcache %s` is understood", (line, values) => {
  expect(valuesOf(line)).toMatchObject(values);
});

test.each(["--http 8080:8080", "--advertise 7400"])("%s is refused: a port is not a host", (flag) => {
  expect(() => valuesOf(`start ${flag}`)).toThrow("must be");
});

test.each(['"$"', "'$'", "$ ", "$\r", ' "$"\r'])("a variable may be written as %j", (form) => {
  const env = {
    RINGCACHE_INSECURE: "1",
    RINGCACHE_NODE: "a",
    RINGCACHE_DATA: "/a b",
    RINGCACHE_HOST: "a, b",
  };
  const written = Object.entries(env).map(([name, value]) => [name, form.replace("$", value)]);
  expect(valuesOf("start", Object.fromEntries(written))).toMatchObject({
    insecure: true,
    node: "a",
    data: "/a b",
    host: ["a", "b"],
  });
});

test("passwords and existing paths keep their quotes and spaces", () => {
  const line = commandLineOf("start", { RINGCACHE_REDIS_PASSWORD: '"pw" \r' });
  expect(line.values["redis-password"]).toBe('"pw" ');
  expect(inputWarnings(line, {})).toEqual([expect.stringContaining("part of the password")]);
  const path = fileWith("spaced ", "");
  expect(valuesOf("start", { RINGCACHE_USERS: path }).users).toBe(path);
});

test.each(encodings)(
  "a password with %s is read from a file and from stdin; an empty file is refused",
  async (_, encode) => {
    const env = { RINGCACHE_REDIS_PASSWORD_FILE: fileWith("password", encode("pä ss\n")) };
    expect(valuesOf("start", env)["redis-password"]).toBe("pä ss");
    const stdin = Readable.from([...encode("pä ss\n")].map((byte) => Buffer.of(byte)));
    expect(String(await askPassword({ stdin } as Terminal, ""))).toBe("pä ss");
    fileWith("password", encode("\n"));
    expect(() => valuesOf("start", env)).toThrow("is empty");
  },
);

test.each(paddedEncodings)("users, secret and PEM files with %s are read", async (_, encode) => {
  expect(await readUsers(fileWith("users", encode("# all\nann read hash\n")))).toBe("# all\nann read hash\n");
  const [cert, key] = [fileWith("cert", encode(certificate)), fileWith("key", encode(privateKey))];
  const certificates = await openCertificates({ cert, key, ca: cert }, runtime, log);
  certificates.close();
  expect(String(certificates.value.cert).trim()).toBe(certificate.trim());
  createSecureContext(await readClientTls({ ...valuesOf("status"), "tls-cert": cert, "tls-key": key }));
  const secretFile = fileWith("secret", encode(`${"ab".repeat(32)}\n`));
  (await openLinks({ peerTls: "secret", certificates: undefined, secretFile, runtime, log })).close();
});

test.each([
  ["RINGCACHE_MAXMEMORY", "RINGCACHE_MAX_MEMORY"],
  ["RINGCACHE_PASSWORD", "RINGCACHE_REDIS_PASSWORD"],
  ["RINGCACHE_NATS_URL", "RINGCACHE_NATS"],
  ["ringcache_node", "RINGCACHE_NODE"],
  ["RINGCACHE_PLATFROM", "RINGCACHE_PLATFORM"],
  ["RINGCACHE_DATA_DIR", "RINGCACHE_DATA"],
])("the unknown variable %s is refused unless %s is set", (name, near) => {
  expect(() => inputWarnings(commandLineOf("start"), { [name]: "x" })).toThrow(`did you mean ${near}?`);
  expect(inputWarnings(commandLineOf("start"), { [name]: "x", [near]: "x" })).toEqual([
    `${name} is unknown and ignored; did you mean ${near}?`,
  ]);
});

test.each(["start --data folder", "status"])(
  "an unknown variable that %s doesn't need only warns",
  (line) => {
    const env = { RINGCACHE_DATA_DIR: "folder", RINGCACHE_IMAGE_TAG: "1" };
    expect(inputWarnings(commandLineOf(line), env)).toHaveLength(2);
  },
);

test("Kubernetes service links and other commands' variables cause no warning", () => {
  const env = {
    RINGCACHE_PORT: "tcp://cache:8080",
    RINGCACHE_SERVICE_HOST: "cache",
    RINGCACHE_URL_FILE: "a",
  };
  expect(inputWarnings(commandLineOf("start"), env)).toEqual([]);
});

test("--host with an address warns and names --http", () => {
  expect(inputWarnings(commandLineOf("start --host 127.0.0.1 --insecure"), {})).toEqual([
    expect.stringContaining("use --http 127.0.0.1:8080"),
  ]);
  expect(inputWarnings(commandLineOf("start --host cache.example"), {})).toEqual([]);
});

test("commands fall back only to a development cluster, and only if no node is at the default URL", async () => {
  const serve = async (isDev: boolean): Promise<string> => {
    const http = await startHttp({
      host: "127.0.0.1",
      port: 0,
      service: new StoreService(runtime),
      isDev,
      log,
      runtime,
      limits: { closeGraceMs: 0 },
    });
    onTestFinished(() => http.close());
    return `http://127.0.0.1:${http.port}`;
  };
  const [node, dev] = [await serve(false), await serve(true)];
  const closed = `http://127.0.0.1:${await freePort()}`;
  const find = (url: string, devUrl: string): Promise<string> =>
    urlOrDev({ values: valuesOf(`status --url ${url}`), runtime }, devUrl);
  expect([await find(closed, dev), await find(node, dev), await find(closed, node)]).toEqual([
    dev,
    node,
    closed,
  ]);
});
