/** Tests popular Redis clients against three nodes, over TLS and as a restricted user. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { Redis as Redis6 } from "ioredis6";
import { Redis as Valkey } from "iovalkey";
import { createClient, createCluster } from "redis";
import { createClient as createClient4 } from "redis4";
import { afterAll, beforeAll, expect, test } from "vitest";
import { hashOf } from "../../src/users/password.ts";
import { userLine } from "../../src/users/user-lines.ts";
import { contentsOf, TestAuthority } from "../support/certificates.ts";
import { Program } from "../support/processes/node-process.ts";

const run = promisify(execFile);
const ports = { http: 8061, redis: 6361, cluster: 16361 };
const who = { username: "shop", password: "s3cret" };

let authority: TestAuthority;
let dev: Program;
let ca: string;
let trusted: { readonly ca: Buffer };

beforeAll(async () => {
  authority = await TestAuthority.create();
  const made = await authority.make();
  ca = made.ca;
  trusted = { ca: (await contentsOf(made)).ca };
  const users = join(authority.dir, "users");
  const rights = { role: "write", keys: ["shop:*"], channels: ["news"] } as const;
  await writeFile(users, userLine(who.username, rights, await hashOf(Buffer.from(who.password))));
  dev = new Program([
    ...[
      "dev",
      "--http",
      `:${ports.http}`,
      "--redis",
      `:${ports.redis}`,
      "--redis-cluster",
      `:${ports.cluster}`,
    ],
    ...["--users", users, "--tls-cert", made.cert, "--tls-key", made.key],
  ]);
  await dev.until(() => dev.stdout.includes("Ctrl-C stops it") || undefined, "the server is ready", 60_000);
});
afterAll(async () => {
  await dev?.kill();
  await authority?.remove();
});

test.each([
  ["ioredis 5", Redis],
  ["ioredis 6", Redis6 as unknown as typeof Redis],
  ["iovalkey", Valkey as unknown as typeof Redis],
])("%s authenticates over TLS and is limited to the user's permissions", async (name, Client) => {
  const client = new Client(ports.redis, "127.0.0.1", { tls: trusted, ...who });
  const key = `shop:${name}`;
  expect(await client.pipeline().set(key, "1").incr(key).get(key).exec()).toEqual([
    [null, "OK"],
    [null, 2],
    [null, "2"],
  ]);
  await expect(client.get("other")).rejects.toThrow(/^NOPERM/);
  await expect(client.flushall()).rejects.toThrow(/^NOPERM/);
  await client.quit();
});

test.each([
  ["node-redis 6", createClient],
  ["node-redis 4", createClient4 as unknown as typeof createClient],
])("%s authenticates over TLS and is limited to the user's keys", async (name, create) => {
  const client = create({
    ...who,
    socket: { port: ports.redis + 1, host: "127.0.0.1", tls: true, ...trusted },
  });
  await client.connect();
  expect(await client.set(`shop:${name}`, "1")).toBe("OK");
  expect(await client.get(`shop:${name}`)).toBe("1");
  await expect(client.get("other")).rejects.toThrow(/^NOPERM/);
  await client.disconnect();
});

test("Redis Cluster clients authenticate to every node over TLS", async () => {
  const ioredis = new Redis.Cluster([{ host: "127.0.0.1", port: ports.cluster }], {
    redisOptions: { tls: trusted, ...who },
  });
  const nodeRedis = createCluster({
    rootNodes: [{ url: `rediss://127.0.0.1:${ports.cluster}` }],
    defaults: { ...who, socket: { tls: true, ...trusted } },
  });
  await nodeRedis.connect();
  const keys = Array.from({ length: 60 }, (_, i) => `shop:${i}`);
  await Promise.all(keys.map((key) => ioredis.set(key, key)));
  expect(await Promise.all(keys.map((key) => nodeRedis.get(key)))).toEqual(keys);
  expect(ioredis.nodes("master")).toHaveLength(3);
  await nodeRedis.close();
  ioredis.disconnect();
});

test("redis-cli authenticates over TLS", async () => {
  const args = [
    "-p",
    String(ports.redis),
    "--tls",
    "--cacert",
    ca,
    "--user",
    who.username,
    "--pass",
    who.password,
  ];
  expect((await run("redis-cli", [...args, "--no-auth-warning", "SET", "shop:cli", "1"])).stdout).toBe(
    "OK\n",
  );
  expect((await run("redis-cli", [...args, "--no-auth-warning", "ACL", "WHOAMI"])).stdout).toBe("shop\n");
});
