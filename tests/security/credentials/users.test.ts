/** `ringcache user`, and nodes that read its file. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { createClient } from "redis";
import { afterAll, beforeAll, expect, test } from "vitest";
import { eventually, Program } from "../../support/processes/node-process.ts";
import { PseudoTerminal } from "../../support/processes/pseudo-terminal.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-users-"));
const file = join(folder, "users");
const programs: Program[] = [];
let node: Program;

async function user(password: string, ...args: string[]): Promise<string> {
  const program = new Program(["user", ...args, "--users", file]);
  programs.push(program);
  if (password !== "") program.send(password);
  const { code } = await program.exited;
  return `${code} ${program.stdout}${program.stderr}`;
}

const ask = (path: string, authorization?: string): Promise<Response> =>
  fetch(`http://127.0.0.1:8071${path}`, {
    headers: authorization === undefined ? {} : { authorization: `Basic ${btoa(authorization)}` },
  });

beforeAll(async () => {
  expect(await user("root's", "add", "root", "admin")).toMatch(/^0 Saved user root \(role admin\)\./);
  expect(await user("s3cret", "add", "app", "write", "--keys", "app:*", "--channels", "")).toMatch(/^0 /);
  node = new Program([
    ...["dev", "--nodes", "1", "--http", ":8071", "--redis", ":6371", "--log-format", "json"],
    ...["--users", file],
  ]);
  programs.push(node);
  await node.until(() => node.stdout.includes("Ctrl-C stops it") || undefined, "the server is ready", 30_000);
});
afterAll(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  rmSync(folder, { recursive: true });
});

test("the users file stores only password hashes and has mode 0600, and `user list` omits the hashes", async () => {
  const text = readFileSync(file, "utf8");
  expect(text).toMatch(/^root admin \$scrypt\$\S+ ~\* &\*\napp write \$scrypt\$\S+ ~app:\*\n$/);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(await user("", "list")).toBe("0 root admin ~* &*\napp write ~app:*\n");
});

test.each([
  [["add", "a:b"], "x", /^2 .*A user name must be/],
  [["add", "ann", "king"], "x", /^2 .*role must be one of read, write, admin/],
  [["add", "ann"], "\n", /^1 .*The password must be 1 to 512 bytes/],
  [["remove", "nobody"], "", /^1 .*User nobody does not exist/],
  [["sing"], "", /^2 .*takes add, list or remove/],
])("user %j fails with a one-line explanation", async (args, password, sentence) => {
  expect(await user(password, ...args)).toMatch(sentence);
});

test("on a terminal, user add prompts for the password twice without echoing it", async () => {
  const terminal = new PseudoTerminal(["user", "add", "typed", "--users", file], 80, 24);
  programs.push(terminal);
  await terminal.shows(/Password for typed: /);
  terminal.type("hunter2\r");
  await terminal.shows(/Repeat password: /);
  terminal.type("hunter22\x7f\r");
  await terminal.shows(/Saved user typed \(role read\)/);
  expect(terminal.stdout).not.toContain("hunter");
});

test("HTTP and Redis share the same users, and follow changes to the file while the node runs", async () => {
  expect((await ask("/get?key=app:1")).status).toBe(401);
  expect((await ask("/get?key=app:1", "app:s3cret")).status).toBe(404);
  expect((await ask("/get?key=other", "app:s3cret")).status).toBe(403);
  const client = new Redis({ port: 6371, username: "app", password: "s3cret", retryStrategy: () => null });
  expect(await client.set("app:1", "x")).toBe("OK");
  await expect(client.set("other", "x")).rejects.toThrow(/^NOPERM/);
  await expect(client.publish("news", "x")).rejects.toThrow(/^NOPERM/);
  expect([await client.call("ACL", "WHOAMI"), (await client.keys("*").catch(String)) as string]).toEqual([
    "app",
    expect.stringContaining("NOPERM"),
  ]);
  const closed = new Promise((resolve) => client.once("end", resolve));
  client.on("error", () => {});
  await user("", "remove", "app");
  await user("new", "add", "late");
  await closed;
  expect((await ask("/get?key=app:1", "app:s3cret")).status).toBe(401);
  await eventually(
    () => ask("/get?key=app:1", "late:new"),
    ({ status }) => status === 200,
    "a new user is known",
  );
  const late = createClient({ url: "redis://late:new@127.0.0.1:6371" });
  await late.connect();
  expect(await late.get("app:1")).toBe("x");
  await late.close();
  const changes = [...node.stdout.matchAll(/"event":"user-changed","user":"(\w+)","change":"(\w+)"/g)];
  expect(changes.map(([, name, change]) => `${name} ${change}`)).toEqual(
    expect.arrayContaining(["app removed", "late added"]),
  );
});

test("failed HTTP and Redis logins are throttled and logged, and can't inject text into the log or terminal", async () => {
  // These names include a forged log line and an escape sequence that sets the terminal's title.
  const names = ["root", '\n{"event":"fake"}\n', "\x1b]0;owned\x07", "hunter2"];
  const startMs = performance.now();
  const lines = node.stdout.length;
  for (let i = 0; i < 8; i++) {
    const name = names[i % names.length]!;
    const [at, request] =
      i < 4
        ? [
            8071,
            `GET /stats HTTP/1.1\r\nHost: x\r\nAuthorization: Basic ${btoa(`${name}:${i}`)}\r\nConnection: close\r\n\r\n`,
          ]
        : [6371, `*3\r\n$4\r\nAUTH\r\n$${name.length}\r\n${name}\r\n$1\r\n${i}\r\n*1\r\n$4\r\nQUIT\r\n`];
    const socket = connect({ port: at, host: "127.0.0.1", localAddress: "127.0.0.9" });
    socket.write(request);
    let answer = "";
    for await (const chunk of socket) answer += chunk;
    expect(answer).toMatch(/^(HTTP\/1\.1 401 |-WRONGPASS )/);
  }
  expect(performance.now() - startMs).toBeGreaterThan(2_500);
  const logged = node.stdout
    .slice(lines)
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  const failures = logged.filter(({ event }) => event === "auth-failed");
  expect(failures.map(({ door: endpoint, address, user }) => `${endpoint} ${address} ${user}`)).toEqual([
    ...["http 127.0.0.9 root", ...Array(3).fill("http 127.0.0.9 ")],
    ...["redis 127.0.0.9 root", ...Array(3).fill("redis 127.0.0.9 ")],
  ]);
  for (const sign of ["fake", "owned", "hunter2"]) expect(node.stdout).not.toContain(sign);
  const metrics = await (await ask("/metrics", "root:root's")).text();
  for (const api of ["http", "redis"]) {
    expect(
      Number(new RegExp(`ringcache_auth_failures_total{door="${api}"} (\\d+)`).exec(metrics)?.[1]),
    ).toBeGreaterThan(3);
  }
  // Clients at other addresses aren't throttled.
  expect((await ask("/stats", "root:root's")).status).toBe(200);
});

test("an admin operation is logged with its user and address", async () => {
  const admin = new Redis({ port: 6371, username: "root", password: "root's" });
  await admin.flushall();
  await admin.quit();
  const line = await node.until(() => /.*"event":"flush".*/.exec(node.stdout)?.[0], "it is logged", 5_000);
  expect(JSON.parse(line)).toMatchObject({ user: "root", address: "127.0.0.1" });
});

test("CLI commands authenticate with a password from a file, a variable or a prompt", async () => {
  const secret = join(folder, "secret");
  writeFileSync(secret, "root:root's\n");
  const run = async (env: Record<string, string>, ...args: string[]): Promise<string> => {
    const program = new Program(["owner", "k", "--url", "http://127.0.0.1:8071", ...args], undefined, [
      "env",
      ...Object.entries(env).map(([name, value]) => `${name}=${value}`),
    ]);
    programs.push(program);
    const { code } = await program.exited;
    return `${code} ${program.stdout}${program.stderr}`;
  };
  expect(await run({ RINGCACHE_USER_FILE: secret })).toBe("0 node-1\n");
  expect(await run({ RINGCACHE_USER: "root:root's" })).toBe("0 node-1\n");
  expect(await run({})).toMatch(/^1 .*\(UNAUTHORIZED\)\n$/);
  expect(await run({}, "--user", "root")).toMatch(/^2 .*--user needs a password/);
  expect(await run({ RINGCACHE_USER_FILE: secret, RINGCACHE_USER: "root:x" })).toMatch(/^2 .*both set/);
  expect(await run({ RINGCACHE_USER_FILE: join(folder, "none") })).toMatch(
    /^1 .*Cannot read RINGCACHE_USER_FILE: ENOENT/,
  );
  const terminal = new PseudoTerminal(
    ["get", "none", "--url", "http://127.0.0.1:8071", "--user", "root"],
    80,
    24,
  );
  programs.push(terminal);
  await terminal.shows(/Password for root: /);
  terminal.type("root's\r");
  await terminal.shows(/exit=1/);
  expect(terminal.screen).not.toContain("root's");
  expect(terminal.screen).not.toContain("UNAUTHORIZED");
});

test("an invalid users file leaves the users unchanged, and is logged without its content", async () => {
  const text = readFileSync(file, "utf8");
  writeFileSync(file, `${text}ann admin hunter2\n`);
  await node.until(() => node.stdout.includes('"event":"file-refused"') || undefined, "it is logged", 10_000);
  expect(node.stdout).not.toContain("hunter2");
  expect((await ask("/stats", "root:root's")).status).toBe(200);
  writeFileSync(file, text);
});

test("a node doesn't start with an unreadable users file, or with both --users and --redis-password", async () => {
  const start = async (...args: string[]): Promise<string> => {
    const program = new Program(["dev", ...args]);
    programs.push(program);
    const { code } = await program.exited;
    return `${code} ${program.stderr}`;
  };
  expect(await start("--users", join(folder, "none"))).toMatch(
    /^1 ringcache: the users file can't be used: ENOENT/,
  );
  expect(await start("--users", file, "--redis-password", "x")).toMatch(
    /^2 .*add the user `default` instead/,
  );
});
