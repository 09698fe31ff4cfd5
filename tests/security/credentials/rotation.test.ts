/** Secrets in files, replaced under running nodes. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { selfSigned } from "../../support/certificates.ts";
import { expectEntries, writeEntries } from "../../support/clients/numbered-entries.ts";
import { Cluster, type NodeProcess, Program, settled } from "../../support/processes/node-process.ts";
import { RespConnection } from "../../support/redis/resp.ts";
import { commandsOf, inlineCommand, Shell } from "../../support/runbook.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";
import { PostgresServer, password } from "../../support/servers/postgres.ts";

let dir: string;
let cluster: Cluster;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "ringcache-rotation-"));
  cluster = new Cluster(join(dir, "store"), ["--partitions", "8"]);
});
afterEach(async () => {
  await cluster.end();
  rmSync(dir, { recursive: true });
});

function write(name: string, content: string | Uint8Array): string {
  writeFileSync(join(dir, name), content);
  return join(dir, name);
}

async function serve(config: string): Promise<NatsServer> {
  const jetstream = !config.includes("store_dir");
  const nats = await startNatsServer({ config, jetstream, storeDir: join(dir, "nats") });
  onTestFinished(() => nats.stop());
  return nats;
}

/** A node whose store is named only by `variable`. */
function startWith(variable: string, id: string, ...args: string[]): Promise<NodeProcess> {
  return cluster.spawn(id, { nats: "", launcher: ["env", variable], args }).serving();
}

const withJetstream = (config: string): string =>
  `jetstream { store_dir: "${join(dir, "nats")}" }\n${config}`;
const userWith = (secret: string): string =>
  withJetstream(`authorization { user: cache, password: ${secret} }`);

test.each(["with", "without"])("the manual's steps rotate the NATS password, %s disks", async (disks) => {
  const nats = await serve(userWith("OLD"));
  const shell = new Shell(dir);
  Object.assign(shell.placeholders, {
    "/etc/ringcache": dir,
    "nats:4222": `127.0.0.1:${nats.port}`,
    PID: String(nats.pid),
  });
  const [setUp, replace, reload, check] = commandsOf("reference/nats.md", "Rotating credentials") as [
    string,
    string,
    string,
    string,
  ];
  const [, variable, url] = /^export (\S+) +# contains (\S+)$/.exec(shell.filled(setUp))!;
  write("nats-url", url!);
  const start = (id: string) =>
    startWith(variable!, id, ...(disks === "with" ? ["--data", join(dir, id)] : []));
  const nodes = [await start("a"), await start("b")] as const;
  await settled(nodes);
  await writeEntries(nodes[0], 1);
  shell.env.RINGCACHE_URL = `http://127.0.0.1:${nodes[0].httpPort}`;

  await shell.succeed(replace);
  for (const node of nodes) await node.logged("file-reloaded");
  write("nats/server.conf", userWith("NEW"));
  await shell.succeed(reload);
  for (const node of nodes) await node.logged("nats-reconnected");
  await expect.poll(() => shell.succeed(check)).toMatch(/^state +healthy$/m);
  await expectEntries(nodes[1], 1);

  // A join needs the store to accept the writes of all nodes.
  await writeEntries(nodes[1], 2);
  const joined = await start("c");
  await settled([...nodes, joined]);
  await expectEntries(joined, 2);
  for (const node of nodes) expect(node.stdout + node.stderr).not.toMatch(/OLD|NEW/);
});

test("a NATS token may change at the server first; files that can't be used are refused", async () => {
  const nats = await serve(withJetstream("authorization { token: first }"));
  const urlWith = (token: string): string => nats.url.replace("//", `//${token}@`);
  const node = await startWith(`RINGCACHE_COORDINATION_FILE=${write("url", urlWith("first"))}`, "a");
  for (const [content, error] of [
    ["", "is empty"],
    ["nats://hidden@127.0.0.1:1", "needs a restart"],
    ["redis://hidden@127.0.0.1:1", "not supported"],
  ] as const) {
    write("url", content);
    node.signal("SIGHUP");
    await node.logged("file-refused", undefined, (line) => String(line.error).includes(error));
  }
  await nats.reload(withJetstream("authorization { token: second }"));
  await node.logged("nats-disconnected");
  expect((await node.http.request("GET", "/warnings")).body).toEqual({
    warnings: expect.arrayContaining(["no connection to the coordination store"]),
  });
  write("url", `${urlWith("second")}\r\n`);
  await node.logged("nats-reconnected");
  expect(node.stdout).not.toContain("hidden");
});

test("a damaged nkey file doesn't end the connection to NATS, and a new key is used", async () => {
  const [old, next] = [createUser(), createUser()];
  const accepting = (user: typeof old): string =>
    `authorization { users: [{ nkey: ${user.getPublicKey()} }] }`;
  const nats = await serve(accepting(old));
  const node = await cluster
    .spawn("a", { nats: nats.url, args: ["--nats-nkey", write("nkey", old.getSeed())] })
    .serving();
  write("nkey", "half-written");
  await nats.restart();
  await node.logged("file-refused");
  await node.logged("nats-reconnected");
  write("nkey", next.getSeed());
  await nats.restart(accepting(next));
  await expect.poll(() => node.events("nats-reconnected")).toHaveLength(2);
});

test("a new client certificate and CA for NATS are used from the next connection", async () => {
  const renew = (): string => {
    const { cert, key } = selfSigned(dir, "both", 90);
    return `tls { cert_file: "${cert}", key_file: "${key}", ca_file: "${cert}", verify: true }`;
  };
  const nats = await serve(renew());
  const [cert, key] = [join(dir, "both.pem"), join(dir, "both-key.pem")];
  const args = ["--nats-ca", cert, "--nats-cert", cert, "--nats-key", key];
  const node = await cluster.spawn("a", { nats: nats.url, args }).serving();
  // Between the two writes of a renewal, the certificate doesn't match the key.
  const current = readFileSync(key);
  write("both-key.pem", readFileSync(selfSigned(dir, "other", 90).key));
  await nats.restart(`tls { cert_file: "${cert}", key_file: "${write("server-key.pem", current)}" }`);
  await node.logged("file-refused");
  await node.logged("nats-reconnected");
  const before = node.events("nats-reconnected").length;
  await nats.restart(renew());
  await node.logged("file-reloaded", 30_000, ({ what }) => what === `${cert} and ${key}`);
  await expect.poll(() => node.events("nats-reconnected").length).toBeGreaterThan(before);
});

test("the manual's steps rotate the PostgreSQL password", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const variable = `RINGCACHE_COORDINATION_FILE=${write("url", postgres.url)}`;
  const nodes = [await startWith(variable, "a"), await startWith(variable, "b")] as const;
  await settled(nodes);
  await writeEntries(nodes[0], 1);
  const admin = await postgres.admin();
  await admin.query(inlineCommand("reference/postgres.md", "Rotating the password", "ALTER ROLE"));
  write("url", postgres.url.replace(password, "NEW"));
  for (const node of nodes) await node.logged("file-reloaded");
  await admin.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'");
  await admin.end();
  for (const node of nodes) await node.logged("store-reconnected");
  await expectEntries(nodes[1], 1);
});

test("the Redis password follows its file, and an empty file doesn't turn it off", async () => {
  const launcher = ["env", `RINGCACHE_REDIS_PASSWORD_FILE=${write("password", "old\n")}`];
  const node = await cluster.spawn("a", { launcher, args: ["--redis", "127.0.0.1:0"] }).serving();
  const port = Number(String(node.events("serving")[0]!.redis).split(":")[1]);
  const logIn = async (secret: string): Promise<string> => {
    const connection = await RespConnection.connect(port);
    const reply = String(await connection.command("AUTH", secret));
    connection.close();
    return reply.slice(0, 3);
  };
  const open = await RespConnection.connect(port);
  onTestFinished(() => open.close());
  expect(String(await open.command("AUTH", "old"))).toBe("+OK\r\n");
  write("password", " new \n");
  await node.logged("file-reloaded");
  expect([await logIn("old"), await logIn("new"), await logIn(" new ")]).toEqual(["-WR", "-WR", "+OK"]);
  expect(String(await open.command("GET", "key"))).toMatch(/^-NOAUTH/);
  write("password", "");
  await node.logged("file-refused");
  expect([await logIn(""), await logIn(" new ")]).toEqual(["-WR", "+OK"]);
});

test("a running command follows RINGCACHE_USER_FILE", async () => {
  const shell = new Shell(dir);
  const setPassword = async (secret: string): Promise<string> => {
    await shell.succeed("ringcache user add monitor read --users users", `${secret}\n`);
    return write("user", `monitor:${secret}\n`);
  };
  const launcher = ["env", `RINGCACHE_USER_FILE=${await setPassword("old-password")}`];
  const node = await cluster.start("a", { args: ["--users", join(dir, "users")] });
  const top = cluster.add(
    new Program(["top", "--json", "--url", `http://127.0.0.1:${node.httpPort}`], undefined, launcher),
  );
  await expect.poll(() => top.stdout).toContain('"healthy":true');
  await setPassword("new-password");
  await node.logged("user-changed");
  const reports = (): number => top.stdout.split('"healthy":true').length;
  const before = reports();
  await expect.poll(reports).toBeGreaterThan(before + 1);
});
