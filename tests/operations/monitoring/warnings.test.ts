/** Checks that `ringcache status` shows each node's warnings, whichever node it queries. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { certificatesOf } from "../../../src/coordination/postgres/tls.ts";
import { parsePostgresUrl } from "../../../src/coordination/postgres/url.ts";
import { createCache } from "../../../src/index.ts";
import { bundleExpiry } from "../../../src/net/tls/expiry.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { selfSigned } from "../../support/certificates.ts";
import { ask } from "../../support/command.ts";
import { Cluster, type NodeProcess, Program, settled } from "../../support/processes/node-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";

const dayMs = 86_400_000;

let dir: string;
let cluster: Cluster;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "ringcache-warnings-"));
  cluster = new Cluster(join(dir, "store"), ["--partitions", "4", "--lease", "5m"]);
});
afterEach(async () => {
  await cluster.end();
  rmSync(dir, { recursive: true });
});

async function status(node: Pick<NodeProcess, "httpPort">, ...args: string[]) {
  const url = ["--url", `http://127.0.0.1:${node.httpPort}`, ...args];
  const [text, json] = [await ask(["status", ...url]), await ask(["status", "--json", ...url])];
  const { healthy, warnings } = JSON.parse(json.stdout) as { healthy: boolean; warnings: string[] };
  const lines = [...text.stdout.matchAll(/^warning +(.*)$/gm)].map(([, line]) => line);
  return { code: text.code, state: /^state +(.*)/.exec(text.stdout)?.[1], healthy, warnings, lines };
}

const healthy = { code: 0, state: "healthy", healthy: true, warnings: [], lines: [] };

const refusal = (what: string) =>
  `cannot reload ${what}, so the previous version is in use: see file-refused in the log`;

function attention(...warnings: unknown[]) {
  const state = expect.stringMatching(`^ATTENTION: ${warnings.length} warnings?$`);
  return { code: 0, state, healthy: false, warnings, lines: warnings };
}

test("status shows the warnings of other members and of clients, also to a user without keys", async () => {
  const users = ["--users", join(dir, "users")];
  const add = new Program(["user", "add", "monitor", "read", "--keys", "", ...users]);
  add.send("password");
  await add.exited;
  const a = await cluster.start("a", { args: users });
  const data = join(dir, "b");
  const { cert, key } = selfSigned(dir, "b", 13);
  const b = await cluster
    .spawn("b", { args: ["--data", data, "--tls-cert", cert, "--tls-key", key, "--tls-ca", cert] })
    .serving();
  const tlsFiles = selfSigned(dir, "app", 2);
  const client = await createCache({
    coordination: cluster.nats,
    role: "client",
    node: "app",
    peerTls: "certificate",
    tlsFiles,
  });
  onTestFinished(() => client.close());
  const user = ["--user", "monitor:password"];
  await expect
    .poll(() => status(a, ...user))
    .toEqual(
      attention(
        `a certificate of app expires within 2 days: renew "CN=app" in ${tlsFiles.cert}`,
        `a certificate of b expires within 13 days: renew "CN=b" in ${cert}`,
      ),
    );
  await b.logged("certificate-expiring");
  const metrics = await client.node.metrics();
  expect(metrics).toMatch(/^ringcache_warnings 1$/m);
  const [, seconds] = /^ringcache_certificate_remaining_seconds\{file=".*app.pem"\} (\d+)$/m.exec(metrics)!;
  expect(Math.ceil((Number(seconds) * 1_000) / dayMs)).toBe(2);

  selfSigned(dir, "b", 15);
  selfSigned(dir, "app", 15);
  await expect.poll(() => status(a, ...user)).toEqual(healthy);
  expect(await client.node.metrics()).toMatch(/^ringcache_warnings 0$/m);
});

test("a member that doesn't answer is a warning", async () => {
  const nodes = [await cluster.start("a"), await cluster.start("b")] as const;
  await settled(nodes);
  await expect.poll(() => status(nodes[0])).toEqual(healthy);
  nodes[1].signal("SIGSTOP");
  await expect
    .poll(() => status(nodes[0]))
    .toEqual(attention("b doesn't answer a: it may be paused, overloaded or unreachable"));
  nodes[1].signal("SIGCONT");
  await expect.poll(() => status(nodes[0])).toEqual(healthy);
});

test("if a node has no GET /warnings, status takes the warnings from the samples", async () => {
  const node = await cluster.start("a");
  const report = await node.status();
  const members = ["a", "b", "c"].map((id) => ({ ...report.members[0], id }));
  const bodies: Record<string, object> = {
    "/status": { ...report, members, unowned_partitions: 0, unsettled_partitions: 0, warnings: ["own"] },
    "/cluster": { samples: { a: { warnings: ["own"] }, b: { warnings: ["the disk of b is full"] } } },
  };
  const older = createServer(({ url = "" }, res) =>
    res.writeHead(url in bodies ? 200 : 404).end(JSON.stringify(bodies[url] ?? {})),
  );
  await once(older.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void older.close());
  const { port } = older.address() as AddressInfo;
  expect(await status({ httpPort: port })).toEqual(
    attention("no report from c", "a: own", "the disk of b is full"),
  );
});

test("status waits for a slow node for as long as --timeout allows", async () => {
  const node = await cluster.start("a");
  await expect.poll(() => status(node)).toEqual(healthy);
  const slow = createServer(async ({ url }, res) => {
    const [answer] = await Promise.all([fetch(`http://127.0.0.1:${node.httpPort}${url}`), setTimeout(2_200)]);
    res.end(await answer.text());
  });
  await once(slow.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void slow.close());
  const url = `http://127.0.0.1:${(slow.address() as AddressInfo).port}`;
  const { stdout } = await ask(["status", "--json", "--timeout", "1m", "--url", url]);
  expect(JSON.parse(stdout)).toMatchObject({ healthy: true, samples: { a: expect.anything() } });
});

test("status warns of an expiring NATS client certificate or CA until its file is replaced", async () => {
  const server = selfSigned(dir, "server", 5);
  const own = selfSigned(dir, "own", 6);
  writeFileSync(join(dir, "trusted.pem"), readFileSync(own.cert));
  const ca = join(dir, "ca.pem");
  writeFileSync(
    ca,
    Buffer.concat([readFileSync(selfSigned(dir, "other", 900).cert), readFileSync(server.cert)]),
  );
  const nats = await startNatsServer({
    config: `tls { cert_file: "${server.cert}", key_file: "${server.key}", ca_file: "${join(dir, "trusted.pem")}", verify: true }`,
  });
  onTestFinished(() => nats.stop());
  const args = ["--nats-ca", ca, "--nats-cert", own.cert, "--nats-key", own.key];
  const node = await cluster.spawn("a", { nats: `tls://127.0.0.1:${nats.port}`, args }).serving();
  const ofCa = `a certificate of a expires within 5 days: renew "CN=server" in ${ca}`;
  await expect
    .poll(() => status(node))
    .toEqual(attention(expect.stringContaining('6 days: renew "CN=own"'), ofCa));
  selfSigned(dir, "own", 90);
  await expect.poll(() => status(node)).toEqual(attention(ofCa));

  // A renewed certificate beside the old key is refused, so the node can still reconnect.
  const [trusted, renewed] = [readFileSync(own.cert), readFileSync(selfSigned(dir, "renewed", 90).cert)];
  writeFileSync(own.cert, renewed);
  await expect.poll(() => status(node)).toEqual(attention(refusal(`${own.cert} and ${own.key}`), ofCa));
  writeFileSync(join(dir, "trusted.pem"), trusted);
  await nats.kill();
  await expect.poll(async () => (await node.status()).coordination).toBe("disconnected");
  await nats.restart();
  await expect.poll(async () => (await node.status()).coordination).toBe("connected");
  writeFileSync(own.cert, trusted);
  await expect.poll(() => status(node)).toEqual(attention(ofCa));
});

test("status warns of a secret file for as long as it can't be reloaded", async () => {
  const [password, secret] = [join(dir, "password"), join(dir, "secret")];
  const writeFiles = () => {
    writeFileSync(password, "a long password");
    for (const path of [secret, `${secret}.app`]) writeFileSync(path, "0f".repeat(32));
  };
  writeFiles();
  const node = await cluster
    .spawn("a", {
      args: ["--secret-file", secret, "--redis", "127.0.0.1:0"],
      launcher: ["env", `RINGCACHE_REDIS_PASSWORD_FILE=${password}`],
    })
    .serving();
  const client = await createCache({
    coordination: cluster.nats,
    role: "client",
    node: "app",
    secretFile: `${secret}.app`,
  });
  onTestFinished(() => client.close());
  writeFileSync(password, "");
  rmSync(`${secret}.app`);
  await expect
    .poll(() => status(node))
    .toEqual(
      attention(`a: ${refusal("RINGCACHE_REDIS_PASSWORD_FILE")}`, `app: ${refusal("the peer link secret")}`),
    );
  writeFiles();
  await expect.poll(() => status(node)).toEqual(healthy);
});

test("the expiry of a PostgreSQL URL's certificates is monitored, also in PKCS #12", () => {
  const [ca, own] = [selfSigned(dir, "ca", 3), selfSigned(dir, "own", 4)];
  const pfx = join(dir, "own.p12");
  execFileSync("openssl", [
    "pkcs12",
    "-export",
    "-in",
    own.cert,
    "-inkey",
    own.key,
    "-out",
    pfx,
    "-passout",
    "pass:p",
  ]);
  const daysOf = (query: string): [string, number][] => {
    const { tls } = parsePostgresUrl(`postgres://app@127.0.0.1/app?${query}`);
    const expiries = certificatesOf(() => tls, systemRuntime, silentLog)();
    return expiries.map(({ file, expiresAtMs }) => [file, Math.ceil((expiresAtMs - Date.now()) / dayMs)]);
  };
  expect(daysOf(`sslrootcert=${ca.cert}&sslcert=${own.cert}&sslkey=${own.key}`)).toEqual([
    [ca.cert, 3],
    [own.cert, 4],
  ]);
  expect(daysOf(`sslidentity=${pfx}&sslpassword=p`)).toEqual([[pfx, 4]]);
  expect(daysOf(`sslrootcert=${ca.cert}&sslmode=disable`)).toEqual([]);
});

test("an expired CA counts only if its bundle has no valid one", () => {
  const bundle = [1, 100]
    .map((days) => readFileSync(selfSigned(dir, `ca-${days}`, days).cert, "utf8"))
    .join("");
  const nextAfter = (days: number) =>
    bundleExpiry("ca.pem", bundle, Date.now() + days * dayMs).map(({ subject }) => subject);
  expect([0, 2, 200].map(nextAfter)).toEqual([["CN=ca-1"], ["CN=ca-100"], ["CN=ca-100"]]);
});
