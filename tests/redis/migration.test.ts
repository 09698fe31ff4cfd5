/** `ringcache import` and `export` between a three-node cluster and real servers. DEBUG DIGEST judges the round trips. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { Cluster as ClusterClient, Redis } from "ioredis";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { TestAuthority } from "../support/certificates.ts";
import { ask } from "../support/command.ts";
import { freePort } from "../support/free-port.ts";
import { NodeProcess, Program } from "../support/processes/node-process.ts";
import { decode, encode } from "../support/redis/resp.ts";
import { beforeAllWith, needsPrograms } from "../support/requirements.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { startRedisCluster, startRedisServer } from "../support/servers/redis.ts";

const cleanUps: (() => unknown)[] = [];
const binary = Buffer.from([0xff, 0, 0xfe, 13, 10]);
const mib = 1024 * 1024;
let redis: Redis;
let ring: Redis;
let nodeUrl: string;

const urlOf = (client: Redis): string => `redis://127.0.0.1:${client.options.port}`;
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const digest = (client: Redis): Promise<unknown> => client.call("DEBUG", "DIGEST");

function clientOf(port: number): Redis {
  const client = new Redis(port, "127.0.0.1");
  cleanUps.push(() => client.disconnect());
  return client;
}

async function startServer(args: string[] = [], program?: string): Promise<Redis> {
  const server = await startRedisServer(false, ["--enable-debug-command", "local", ...args], program);
  cleanUps.push(server.stop);
  return clientOf(server.port);
}

async function startDev(...args: string[]): Promise<{ url: string; port: number }> {
  const dev = new Program(["dev", "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0", ...args]);
  cleanUps.push(() => dev.kill());
  await dev.until(() => dev.stdout.includes("Ctrl-C") || undefined, "dev prints its addresses", 60_000);
  const [, url, port] = /^ {2}node-1 +(http\S+)(?: +redis\S+:(\d+))?$/m.exec(dev.stdout)!;
  return { url: url!, port: Number(port) };
}

/** The JSON summary, with the exit code and the named keys by reason. */
async function migrate(...args: string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await ask(["--url", nodeUrl, "--json", ...args]);
  if (stdout === "") return { code, stderr };
  const summary = JSON.parse(stdout) as { problems: { reason: string; keys: { key: string }[] }[] };
  const named = summary.problems.map(({ reason, keys }) => [reason, keys.map(({ key }) => key).sort()]);
  return { ...summary, code, named: Object.fromEntries(named) };
}

const success = { code: 0, problems: [], errors: [] };

/** A proxy to `redis` that awaits `hook` before it forwards a request for a page. */
async function beforePages(hook: (page: number) => unknown): Promise<string> {
  let pages = 0;
  const proxy = createServer((client) => {
    const server = connect(redis.options.port!, "127.0.0.1");
    server.on("error", () => {}).pipe(client);
    client.on("error", () => {}).on("close", () => server.destroy());
    client.on("data", async (chunk) => {
      client.pause();
      if (/SSCAN|LRANGE/.test(String(chunk))) await hook(++pages);
      server.write(chunk);
      client.resume();
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void proxy.close());
  await once(proxy, "listening");
  return `redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

/** A proxy that replaces commands, as a managed service restricts them. */
async function restricted(port: number, replace: (args: string[]) => string[] | undefined): Promise<string> {
  const proxy = createServer((client) => {
    const server = connect(port, "127.0.0.1");
    server.on("error", () => {}).pipe(client);
    client.on("error", () => {}).on("close", () => server.destroy());
    let input = Buffer.alloc(0);
    client.on("data", (chunk: Buffer) => {
      input = Buffer.concat([input, chunk]);
      for (let next = decode(input); next !== undefined; next = decode(input)) {
        const other = replace(next.node.elements!.map(({ text }) => text!));
        server.write(other === undefined ? input.subarray(0, next.end) : encode(other));
        input = input.subarray(next.end);
      }
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void proxy.close());
  await once(proxy, "listening");
  return `redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

/** INFO replies with that text, and the named commands are unknown. */
function withInfo(text: string, ...unknown: string[]): (args: string[]) => string[] | undefined {
  return ([name]) => (name === "INFO" ? ["ECHO", text] : unknown.includes(name!) ? ["NOPE"] : undefined);
}

const sparseInfo = "# Server\r\nredis_version:7.1\r\n";

/** Writes 14 keys. */
async function populate(client: Redis): Promise<void> {
  const scores = ["inf", "-inf", "0.1", "5e-324", "1.7976931348623157e308", "9007199254740993"];
  await Promise.all([
    client.mset(
      "",
      "empty key",
      "empty",
      "",
      binary,
      binary,
      "long",
      "x".repeat(4_097),
      "large",
      "y".repeat(mib),
    ),
    client.set("session", "Ada", "EX", 1_000),
    client.hset("a{}b", binary, binary, "", "", "__proto__", "1"),
    client.expire("a{}b", 2_000),
    client.sadd("{open", binary, ""),
    client.rpush("{tag}list", binary, "", "a", "a"),
    client.call("ZADD", "close}", ...scores.flatMap((score) => [score, score]), 1, binary),
    client.hset("hash", ...range(5_000)),
    client.sadd("set", range(2_500)),
    client.rpush("list", ...range(2_000)),
    client.call("ZADD", "zset", ...range(2_500).flatMap((i) => [i / 7, i])),
  ]);
}

beforeAllWith(["redis-server"], async () => {
  const dev = await startDev();
  nodeUrl = dev.url;
  ring = clientOf(dev.port);
  redis = await startServer(["--databases", "32"]);
});

beforeEach(async () => {
  await Promise.all([redis, ring].flatMap((client) => [client.select(0), client.flushall()]));
});

afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

test("a round trip preserves all types, TTLs and databases, and a read-only user can import", async () => {
  for (const database of [0, 15]) {
    await redis.select(database);
    await populate(redis);
  }
  const before = await digest(redis);
  await redis.call("ACL", "SETUSER", "reader", "on", ">p@ss/#:%", "~*", "+@read", "+select");
  const url = urlOf(redis).replace("//", `//reader:${encodeURIComponent("p@ss/#:%")}@`);
  expect(await migrate("import", url, "--verify")).toMatchObject({ ...success, copied: 28, verified: 28 });
  expect(await migrate("import", url)).toMatchObject({ ...success, copied: 0, unchanged: 28 });
  await redis.flushall();
  expect(await migrate("export", urlOf(redis), "--verify")).toMatchObject({ ...success, verified: 28 });
  expect(await digest(redis)).toBe(before);
  expect(await redis.ttl("session")).toBeCloseTo(1_000, -3);
  expect(await redis.ttl("a{}b")).toBeCloseTo(2_000, -3);
});

test("a round trip through Redis Cluster preserves database 0 and names the keys of other databases", async () => {
  const cluster = await startRedisCluster();
  onTestFinished(cluster.stop);
  const url = `redis://127.0.0.1:${cluster.ports[1]}`;
  await Promise.all([populate(redis), populate(ring)]);
  const before = await digest(redis);
  await ring.select(3);
  await ring.set("elsewhere", "1");
  const named = { "the target has no database 3": ["elsewhere"] };
  expect(await migrate("export", url, "--verify")).toMatchObject({
    code: 1,
    verified: 14,
    skipped: 1,
    named,
  });
  const client = new ClusterClient([url]);
  expect(await client.scard("set")).toBe(2_500);
  client.disconnect();
  await Promise.all([redis.flushall(), ring.flushall()]);
  expect(await migrate("import", url, "--verify")).toMatchObject({ ...success, copied: 14 });
  await migrate("export", urlOf(redis));
  expect(await digest(redis)).toBe(before);
});

test("field TTLs survive a round trip with Valkey, and a target without them skips the hash", async (context) => {
  needsPrograms(context, "valkey-server");
  const valkey = await startServer([], "valkey-server");
  await populate(valkey);
  await valkey.call("HEXPIRE", "hash", 1_000, "FIELDS", 1, "2");
  expect(await migrate("import", urlOf(valkey), "--verify")).toMatchObject({ ...success, verified: 14 });
  await valkey.flushall();
  expect(await migrate("export", urlOf(valkey), "--verify")).toMatchObject({ ...success, verified: 14 });
  expect(await valkey.call("HTTL", "hash", "FIELDS", 2, "0", "2")).toEqual([-1, expect.closeTo(1_000, -3)]);
  await valkey.call("HPERSIST", "hash", "FIELDS", 1, "2");
  expect(await migrate("export", urlOf(valkey), "--verify")).toMatchObject({ code: 1, mismatched: 1 });

  const old = await startServer(["--rename-command", "HPTTL", ""], "valkey-server");
  expect(await migrate("export", urlOf(old))).toMatchObject({
    code: 1,
    named: { "the target has no field TTLs": ["hash"] },
  });
  expect(await old.dbsize()).toBe(13);
});

test.for([
  ["has no Keyspace section", `${sparseInfo}redis_mode:standalone\r\n`, []],
  ["omits a database", `${sparseInfo}# Keyspace\r\ndb0:keys=1\r\n`, []],
  ["is its only introspection command", sparseInfo, ["HELLO", "DBSIZE", "ROLE", "CLUSTER", "MEMORY"]],
] as const)("all databases are imported from a server whose INFO %s", async ([, info, unknown]) => {
  for (const database of [0, 3, 15]) await redis.multi().select(database).set("k", database).exec();
  const url = await restricted(redis.options.port!, withInfo(info, ...unknown));
  expect(await migrate("import", url, "--verify")).toMatchObject({ ...success, copied: 3, verified: 3 });
  await ring.select(15);
  expect(await ring.get("k")).toBe("15");
});

test.for([
  ["denies SELECT", ["NOPE"]],
  ["accepts any number in SELECT", ["PING"]],
] as const)(
  "a server that %s needs a database in the URL, unless INFO lists them",
  async ([reason, select]) => {
    await redis.set("k", "v");
    const urlWith = (info: string): Promise<string> =>
      restricted(redis.options.port!, (args) => (args[0] === "SELECT" ? [...select] : withInfo(info)(args)));
    const url = await urlWith(sparseInfo);
    expect(await migrate("import", url)).toEqual({ code: 1, stderr: expect.stringContaining(reason) });
    expect(await migrate("import", `${url}/0`)).toMatchObject({ ...success, copied: 1 });
    expect(await migrate("import", await urlWith("db0:keys=1\r\n"))).toMatchObject({
      ...success,
      unchanged: 1,
    });
  },
);

test("all nodes of a cluster are imported if neither INFO nor HELLO says that it is one", async () => {
  const cluster = await startRedisCluster();
  onTestFinished(cluster.stop);
  await ring.mset(...range(200));
  await migrate("export", `redis://127.0.0.1:${cluster.ports[0]}`);
  await ring.flushall();
  const url = await restricted(cluster.ports[0]!, withInfo(sparseInfo, "HELLO"));
  expect(await migrate("import", url, "--verify")).toMatchObject({ ...success, copied: 100, verified: 100 });
});

test("a target that hides its evictions is verified without --verify", async () => {
  await ring.mset(...range(200).flatMap((i) => [`key:${i}`, "x".repeat(40_000)]));
  const small = await startServer(["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]);
  const url = await restricted(small.options.port!, withInfo(sparseInfo));
  const { code, named } = await migrate("export", url);
  expect([code, Object.keys(named as object)]).toEqual([1, ["missing in the target"]]);
});

test("a disconnected replica is reported if INFO doesn't mention it", async () => {
  const replica = await startServer(["--replicaof", "127.0.0.1", `${await freePort()}`]);
  const errorsWithout = async (...unknown: string[]): Promise<unknown> =>
    (await migrate("import", await restricted(replica.options.port!, withInfo(sparseInfo, ...unknown))))
      .errors;
  expect(await errorsWithout()).toEqual([expect.stringContaining("disconnected")]);
  expect(await errorsWithout("ROLE")).toEqual([expect.stringContaining("whether it is in sync")]);
});

test("field TTLs are not dropped if the source disables HPTTL", async (context) => {
  needsPrograms(context, "valkey-server");
  const valkey = await startServer([], "valkey-server");
  await valkey.call("HSETEX", "hash", "EX", 1_000, "FIELDS", 1, "f", "v");
  const urlWithout = async (...unknown: string[]): Promise<string> =>
    restricted(valkey.options.port!, withInfo(await valkey.info(), ...unknown));
  expect(await migrate("import", await urlWithout("HPTTL", "HTTL"))).toMatchObject({ code: 1, skipped: 1 });
  expect(await migrate("import", await urlWithout("HPTTL"), "--verify")).toMatchObject(success);
  expect(await ring.call("HTTL", "hash", "FIELDS", 1, "f")).toEqual([expect.closeTo(1_000, -3)]);
});

test("an export is verified without the commands that came after Redis 6.0", async () => {
  const docs = (await redis.call("COMMAND", "DOCS")) as [string, string[]];
  const sinceOf = (fields: string[]): number => Number.parseFloat(fields[fields.indexOf("since") + 1]!);
  const later = docs.filter((_, i) => i % 2 === 0 && sinceOf(docs[i + 1] as string[]) > 6) as string[];
  expect(later).toEqual(expect.arrayContaining(["smismember", "zmscore"]));
  const old = await startServer(later.flatMap((name) => ["--rename-command", name, ""]));
  await populate(ring);
  expect(await migrate("export", urlOf(old), "--verify")).toMatchObject({ ...success, verified: 14 });
  await old.multi().srem("set", 7).sadd("set", "other").zincrby("zset", 1, 7).exec();
  expect(await migrate("export", urlOf(old), "--verify", "--dry-run")).toMatchObject({
    code: 1,
    named: { "different in the target": ["set", "zset"] },
  });
});

test("imported HyperLogLogs count as in Redis, can be added to, and export back", async () => {
  const keys = ["sparse", "dense"];
  const countsOf = (client: Redis): Promise<number[]> => Promise.all(keys.map((key) => client.pfcount(key)));
  await redis
    .multi()
    .pfadd("sparse", ...range(500))
    .pfadd("dense", ...range(20_000))
    .exec();
  expect(await migrate("import", urlOf(redis), "--verify")).toMatchObject({ ...success, verified: 2 });
  expect(await countsOf(ring)).toEqual(await countsOf(redis));
  for (const client of [redis, ring])
    for (const key of keys) await client.pfadd(key, ...range(300).map((i) => `new ${i}`));
  const expected = await countsOf(redis);
  expect(await migrate("export", urlOf(redis), "--replace", "--verify")).toMatchObject({
    ...success,
    copied: 2,
  });
  expect([await countsOf(redis), await countsOf(ring)]).toEqual([expected, expected]);
});

test("TTLs beyond ringcache's latest expiry time are clamped, and pass --verify", async () => {
  await Promise.all([redis.set("string", "1"), redis.sadd("set", "1"), redis.rpush("list", ...range(1_500))]);
  await redis.expire("string", Number.MAX_SAFE_INTEGER);
  for (const key of ["set", "list"]) await redis.pexpireat(key, "9223372036854775807");
  expect(await migrate("import", urlOf(redis), "--verify")).toMatchObject({ ...success, verified: 3 });
  for (const key of ["string", "set", "list"]) expect(await ring.pexpiretime(key)).toBe(8.64e15);
});

test("the summary names what is skipped, and --dry-run predicts it without writing", async () => {
  await redis.xadd(binary, "*", "a", "1");
  await redis.setrange("huge", 16 * mib, "x");
  await redis.setrange("largest", 16 * mib - 1, "x");
  await redis.zadd("wide", 1, "x".repeat(4 * mib + 1));
  await redis.sadd("fine", "1");
  await redis.select(20);
  await redis.mset("high", "1", "other", "2");
  const named = {
    "unsupported type stream": ["\\xff\\x00\\xfe\\x0d\\x0a"],
    "string larger than 16 MiB": ["huge"],
    "zset member larger than 4 MiB": ["wide"],
    "the target has no database 20": ["high", "other"],
  };
  expect(await migrate("import", urlOf(redis), "--dry-run")).toMatchObject({ code: 1, copied: 2, named });
  expect(await ring.dbsize()).toBe(0);
  expect(await migrate("import", urlOf(redis), "--verify")).toMatchObject({ code: 1, verified: 2, named });
  const { stdout, stderr } = await ask(["import", urlOf(redis), "--url", nodeUrl]);
  expect(stdout).toContain('Skipped, 1 key: string larger than 16 MiB\n  [db0] "huge"\n');
  expect(stderr).toMatch(/^\[\.+\] 0\/5 keys of database 0 read$/m);
  expect(stderr).not.toContain("\x1b");

  expect(await migrate("import", `${urlOf(redis)}/20`, "--database", "0", "--match", "h*")).toMatchObject(
    success,
  );
  expect((await ring.keys("*")).sort()).toEqual(["fine", "high", "largest"]);
});

test("keys that differ are kept and fail --verify, until --replace overwrites them", async () => {
  await Promise.all([populate(redis), populate(ring)]);
  await Promise.all([
    ring.persist("session"),
    ring.setrange("long", 4_096, "!"),
    ring.set("{open", "another type"),
    ring.hset("hash", "4998", "!"),
    ring.multi().srem("set", 7).sadd("set", "!").exec(),
    ring.lset("list", 1_999, "!"),
    ring.zincrby("zset", 1e-12, "7"),
    ring.del("empty"),
  ]);
  const named = {
    "different in the target": ["hash", "list", "long", "session", "set", "zset", "{open"],
    "missing in the target": ["empty"],
  };
  expect(await migrate("import", urlOf(redis), "--dry-run", "--verify")).toMatchObject({ code: 1, named });
  expect(await migrate("import", urlOf(redis))).toMatchObject({
    code: 1,
    copied: 1,
    skipped: 7,
    unchanged: 6,
  });
  expect(await ring.get("{open")).toBe("another type");
  expect(await migrate("import", urlOf(redis), "--replace", "--verify")).toMatchObject({
    ...success,
    verified: 14,
  });
});

test.for([
  ["vanishes", () => redis.del("k"), 0],
  ["changes its type", () => redis.set("k", "text"), 1],
  ["is rotated", () => redis.rpoplpush("k", "k"), 1],
  ["loses its temporary key", () => ring.flushall(), 1],
] as const)("a list that %s between two pages is not half copied", async ([, change, keys]) => {
  await redis.rpush("k", ...range(2_500));
  const url = await beforePages((page) => page === 2 && change());
  expect(await migrate("import", url, "--verify")).toMatchObject({
    ...success,
    copied: keys,
    verified: keys,
  });
  expect(await ring.dbsize()).toBe(keys);
});

test("a source that stops replying ends the run, and its temporary key is removed", async () => {
  await redis.sadd("k", range(2_500));
  const url = await beforePages((page) => page === 2 && new Promise(() => {}));
  expect(await migrate("import", url, "--timeout=2s")).toMatchObject({
    code: 1,
    errors: [expect.stringContaining("no reply")],
  });
  expect(await ring.dbsize()).toBe(0);
});

test("a collection that keeps changing is skipped", async () => {
  await redis.sadd("k", range(2_500));
  expect(await migrate("import", await beforePages(() => redis.spop("k")))).toMatchObject({
    code: 1,
    skipped: 1,
  });
  expect(await ring.dbsize()).toBe(0);
});

test.for(["SIGINT", "SIGKILL"] as const)(
  "%s leaves the old value, and a second run finishes the copy",
  async (signal) => {
    await redis.sadd("k", range(10_000));
    await ring.set("k", "old");
    const url = await beforePages((page) => page === 3 && program.signal(signal));
    const program: Program = new Program(["import", url, "--url", nodeUrl, "--replace"]);
    expect(await program.exited).toMatchObject(signal === "SIGINT" ? { code: 1 } : { signal });
    expect(program.stderr).toContain("keys of database 0");
    expect(await ring.get("k")).toBe("old");
    const ttls = await Promise.all((await ring.keysBuffer("k?*")).map((key) => ring.ttl(key)));
    expect(ttls.map((ttl) => ttl > 0)).toEqual(signal === "SIGINT" ? [] : [true]);
    expect(await migrate("export", urlOf(redis), "--match", "k?*")).toMatchObject({ ...success, copied: 0 });
    expect(await migrate("import", urlOf(redis), "--replace", "--verify")).toMatchObject(success);
    expect(await ring.keys("*")).toEqual(["k"]);
  },
);

test("TLS with a private CA, client certificates and passwords works on both sides", async (context) => {
  needsPrograms(context, "openssl");
  const authority = await TestAuthority.create();
  onTestFinished(() => authority.remove());
  const { ca, cert, key } = await authority.make();
  const port = await freePort();
  const secure = await startServer([
    "--tls-port",
    `${port}`,
    "--tls-cert-file",
    cert,
    "--tls-key-file",
    key,
    "--tls-ca-cert-file",
    ca,
  ]);
  await secure.set("k", "v");
  await secure.config("SET", "requirepass", "s3cret/#");
  const dev = await startDev("--nodes=1", "--tls-cert", cert, "--tls-key", key, "--redis-password", "node");
  const common = [
    "--url",
    dev.url,
    "--tls-ca",
    ca,
    "--redis-password",
    "node",
    "--remote-cert",
    cert,
    "--remote-key",
    key,
  ];
  const trusting = [...common, "--remote-ca", ca];
  const results = [
    await migrate("import", `rediss://:s3cret/#@localhost:${port}`, ...trusting),
    await migrate(
      "export",
      `rediss://localhost:${port}`,
      ...trusting,
      "--replace",
      "--remote-password",
      "s3cret/#",
    ),
    await migrate("import", `rediss://:s3cret@localhost:${port}`, ...trusting),
    await migrate("import", `rediss://:s3cret/#@localhost:${port}`, ...common),
  ];
  expect(results).toMatchObject([
    { ...success, copied: 1 },
    { ...success, copied: 1 },
    { code: 1, stderr: expect.stringContaining("rejected the user name or password") },
    { code: 1, stderr: expect.stringContaining("certificate") },
  ]);
  expect(JSON.stringify(results)).not.toContain("s3cret");
});

test("a replica can be the source but not the target, and is reported if it is disconnected", async () => {
  await redis.set("k", "v");
  await redis.config("SET", "repl-diskless-sync-delay", 0);
  const replica = await startServer(["--replicaof", "127.0.0.1", `${redis.options.port}`]);
  await expect.poll(() => replica.info()).toContain("master_link_status:up");
  expect(await migrate("import", urlOf(replica))).toMatchObject({ ...success, copied: 1 });
  expect(await migrate("export", urlOf(replica))).toMatchObject({
    code: 1,
    errors: [expect.stringContaining("READONLY")],
  });
  await replica.replicaof("127.0.0.1", replica.options.port!);
  expect(await migrate("import", urlOf(replica))).toMatchObject({
    code: 1,
    errors: [expect.stringContaining("disconnected")],
  });
});

test.for([
  ["none", "noeviction", "OOM"],
  ["lru", "allkeys-lru", "evicted"],
] as const)(
  "a target that is too small fails the run, with eviction %s",
  async ([eviction, policy, message]) => {
    await redis.call("DEBUG", "POPULATE", 1_000, "key", 40_000);
    const { url } = await startDev("--nodes=1", "--max-memory=16mb", "--eviction", eviction);
    const small = await startServer(["--maxmemory", "4mb", "--maxmemory-policy", policy]);
    const failure = { code: 1, errors: [expect.stringContaining(message)] };
    expect(await migrate("import", urlOf(redis), "--url", url)).toMatchObject(failure);
    expect(await migrate("export", urlOf(small), "--url", url)).toMatchObject(failure);
  },
);

test("a copy onto its own source, and a node without a Redis port, are refused", async () => {
  const { url } = await startDev("--nodes=1", "--redis=off");
  for (const [message, ...args] of [
    ["is a ringcache node", urlOf(ring)],
    ["is not a ringcache node", urlOf(redis), "--node-redis", `:${redis.options.port}`],
    ["Start it with --redis", urlOf(redis), "--url", url],
  ]) {
    expect(await migrate("import", ...args)).toEqual({ code: 1, stderr: expect.stringContaining(message!) });
  }
});

test("an export through a client node names the library entries that lose metadata", async (context) => {
  needsPrograms(context, "nats-server");
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  const cache = await createCache({ coordination: nats.url, compress: { aboveBytes: 100 } });
  onTestFinished(() => cache.close());
  const sidecar = new NodeProcess({
    node: "sidecar",
    nats: nats.url,
    args: ["--role=client", "--redis=127.0.0.1:0"],
  });
  onTestFinished(async () => void (await sidecar.kill()));
  await sidecar.serving();
  await cache.set("compressed", "x".repeat(10_000));
  await cache.set("tagged", 1, { tags: ["a"] });
  await cache.set("invalidated", 1, { tags: ["b"] });
  await cache.invalidateTag("b");
  await cache.set("sliding", 1, { idle: "10m" });
  await cache.namespace("v8", { serializer: "structured" }).set("map", new Map([[1, 2]]));
  await cache.lock("job", { ttl: "10m" });
  const named = {
    "Redis has no tags, stale periods or sliding expiry": ["sliding", "tagged"],
    "a library lock becomes a plain string": ["lock:job"],
    "a serialized value becomes plain bytes": ["v8:map"],
  };
  const args = ["export", urlOf(redis), "--url", `127.0.0.1:${sidecar.httpPort}`, "--verify"];
  expect(await migrate(...args, "--match", "c*")).toMatchObject({ ...success, verified: 1 });
  expect(await migrate(...args)).toMatchObject({ code: 1, errors: [], copied: 4, altered: 4, named });
  expect(await redis.get("compressed")).toBe(JSON.stringify("x".repeat(10_000)));

  const kept = cache.namespace("kept", { evict: false });
  await kept.set("session", 1, { ttl: "10m" });
  await kept.getOrSet("loaded", () => 1);
  await kept.rateLimit("ip", { limit: 1, window: "10m" });
  expect(await migrate(...args, "--match", "kept:*")).toMatchObject({ ...success, verified: 3, altered: 0 });
});

test("a million members are read within a 32 MB heap", async () => {
  await redis.eval("for i = 1, 1e6 do redis.call('SADD', 'k', 'member:' .. i) end", 0);
  const launcher = ["env", "NODE_OPTIONS=--max-old-space-size=32"];
  const program = new Program(["import", urlOf(redis), "--url", nodeUrl, "--dry-run"], undefined, launcher);
  expect((await program.exited).code, program.stderr).toBe(0);
  expect(program.stdout).toBe("Would copy 1 key.\n");
});
