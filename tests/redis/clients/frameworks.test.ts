/** Frameworks in their default configuration, against three nodes and against Redis as the control. */
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startRedisNodes } from "../../support/redis/subject.ts";
import { beforeAllWith, needsPrograms, runTool } from "../../support/requirements.ts";
import { startRedisServer } from "../../support/servers/redis.ts";
import { installProject, root } from "../../support/upstream.ts";

const source = "tests/redis/clients/frameworks";
const pythonPackages = join(root, ".artefacts/django");
let requirePackage: NodeJS.Require;
let djangoInstalled: Promise<void> | undefined;

beforeAllWith(["redis-server", "nats-server"], () => {
  requirePackage = createRequire(join(installProject(source, "frameworks"), "package.json"));
});

async function observe(program: string, file: string, args: readonly unknown[]) {
  const env = { ...process.env, PYTHONPATH: pythonPackages };
  const { stdout } = await promisify(execFile)(program, [join(root, source, file), ...args.map(String)], {
    env,
  });
  return JSON.parse(stdout);
}

async function startControl(args: readonly string[] = []) {
  const server = await startRedisServer();
  const admin = new Redis(server.port);
  if (args.includes("--eviction")) await admin.config("SET", "maxmemory-policy", "noeviction");
  admin.disconnect();
  return { ports: [server.port, server.port, server.port], end: () => server.stop() };
}

describe.each([
  ["ringcache", startRedisNodes],
  ["redis-server", startControl],
] as const)("%s", (_, start) => {
  let subject: Awaited<ReturnType<typeof start>>;
  let ports: number[];
  let clients: Redis[] = [];

  beforeAll(async () => {
    subject = await start();
    ports = subject.ports.slice(0, 2);
    clients = subject.ports.map((port) => new Redis(port));
  });
  afterAll(async () => {
    for (const client of clients) client.disconnect();
    await subject?.end();
  });

  test("Laravel: cache, tags, locks and rate limiters", async (context) => {
    needsPrograms(context, "php");
    expect(await observe("php", "laravel.php", ports)).toEqual({
      cache: [{ a: [1], b: "2" }, false, true, 3],
      tags: ["1", null],
      locks: [true, false, false, true, true],
      allowed: 5,
      throttled: 15,
      funnel: ["full", "ran"],
      flushed: [null, false],
    });
  });

  test("Symfony: Lock, and RedisTagAwareAdapter without eviction", async (context) => {
    needsPrograms(context, "php");
    const own = await start(["--eviction", "none"]);
    context.onTestFinished(() => own.end());
    expect(await observe("php", "symfony.php", own.ports.slice(0, 2))).toEqual({
      exclusive: [true, false, false],
      shared: [true, true, false],
      tags: [true, 600, true, 200],
      removal: [true, 199, true, 0],
    });
  });

  test("phpredis sessions with locking lose no write", async (context) => {
    needsPrograms(context, "php");
    const written = await Promise.all(subject.ports.map((port) => observe("php", "session.php", [port])));
    expect(written.flat().sort((a, b) => a - b)).toEqual(Array.from({ length: 75 }, (_, i) => i + 1));
  });

  test("Rails caches in database 1", async (context) => {
    needsPrograms(context, "ruby");
    expect(await observe("ruby", "rails.rb", ports)).toEqual({
      fetch: ["first", "first"],
      multi: { "view/a": [1], "view/b": 2 },
      counter: [1, 2],
      matched: [false, true],
      cleared: [null, "kept"],
    });
  });

  test.for(["django.core.cache.backends.redis.RedisCache", "django_redis.cache.RedisCache"])(
    "Django caches in database 1: %s",
    { timeout: 300_000 },
    async (backend, context) => {
      needsPrograms(context, "pip3");
      const install = [
        "-m",
        "pip",
        "install",
        "--quiet",
        "--upgrade",
        "--no-compile",
        "--target",
        pythonPackages,
      ];
      djangoInstalled ??= runTool("python3", [
        ...install,
        "Django==5.2.1",
        "django-redis==5.4.0",
        "redis==5.2.1",
      ]);
      await djangoInstalled;
      expect(await observe("python3", "django_cache.py", [backend, ...ports])).toEqual({
        cache: [{ a: [1], b: 2 }, false, true, 3],
        cleared: [null, "kept"],
      });
    },
  );

  test("redlock grants overlapping keys without a hash tag to exactly one client", async () => {
    const { default: Redlock } = requirePackage("redlock");
    const redlocks = clients.map((client) => new Redlock([client], { retryCount: 0 }));
    for (let round = 0; round < 20; round++) {
      const attempts = redlocks.map((redlock, i) =>
        redlock.acquire([`seat:${i}`, `seat:${(i + 1) % 3}`], 60_000),
      );
      const locks = (await Promise.allSettled(attempts)).flatMap((one) =>
        one.status === "fulfilled" ? [one.value] : [],
      );
      expect(locks).toHaveLength(1);
      await (await locks[0].extend(60_000)).release();
    }
  });

  test("bottleneck shares its concurrency limit and reservoir", async () => {
    const Bottleneck = requirePackage("bottleneck");
    const options = { id: "jobs", datastore: "ioredis", Redis, maxConcurrent: 2, reservoir: 16 };
    const limiters = subject.ports.map((port) => new Bottleneck({ ...options, clientOptions: { port } }));
    const errors: unknown[] = [];
    for (const limiter of limiters) limiter.on("error", (error: unknown) => errors.push(error));
    await Promise.all(limiters.map((limiter) => limiter.ready()));
    let running = 0;
    const job = async () => {
      const seen = ++running;
      await limiters[0].running();
      running--;
      return seen;
    };
    const seen = await Promise.all(Array.from({ length: 6 }, (_, i) => limiters[i % 3].schedule(job)));
    expect(Math.max(...seen)).toBeLessThanOrEqual(2);
    expect([await limiters[1].currentReservoir(), errors]).toEqual([10, []]);
    await Promise.all(limiters.map((limiter) => limiter.disconnect()));
  });

  test("ioredis's defineCommand runs a transfer atomically", async () => {
    const lua = `
      if tonumber(redis.call("GET", KEYS[1])) < 1 then return 0 end
      redis.call("DECR", KEYS[1])
      return redis.call("INCR", KEYS[2])`;
    for (const client of clients) client.defineCommand("transfer", { numberOfKeys: 2, lua });
    const defined = clients as (Redis & { transfer(from: string, to: string): Promise<number> })[];
    await clients[0]!.set("account:a", 100);
    await Promise.all(
      Array.from({ length: 150 }, (_, i) => defined[i % 3]!.transfer("account:a", "account:b")),
    );
    expect(await clients[1]!.mget("account:a", "account:b")).toEqual(["0", "100"]);
  });
});
