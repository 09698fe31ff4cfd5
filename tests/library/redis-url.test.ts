/** `sharedCache({ redis: true })` in real processes. `tests/docs/recipes/redis-libraries.test.ts` runs other libraries on it. */
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Queue, QueueEvents, Worker } from "bullmq";
import { buildSync } from "esbuild";
import { Redis } from "ioredis";
import { createClient } from "redis";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { createCache, type StatusReport } from "../../src/index.ts";
import { Program } from "../support/processes/node-process.ts";
import { folder, nats, type TestStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { root } from "../support/upstream.ts";

const keys = Array.from({ length: 32 }, (_, i) => `key:${i}`);
const increment = "return redis.call('INCRBY', KEYS[1], 1)";

async function newStore(backend = folder): Promise<TestStore> {
  const store = await backend.start();
  onTestFinished(() => store.stop());
  return store;
}

function spawn({ url }: TestStore, options: object = {}): SharedProcess {
  const child = new SharedProcess({ coordination: url, partitions: 8, redis: true, ...options });
  onTestFinished(async () => void (await child.kill()));
  return child;
}

const urlOf = (child: SharedProcess) => child.run<string>("return cache.redisUrl()");

function clientOf(url: string): Redis {
  const redis = new Redis(url, { maxRetriesPerRequest: null }).on("error", () => {});
  onTestFinished(() => redis.disconnect());
  return redis;
}

async function settled(child: SharedProcess, members: number): Promise<void> {
  const state = async () => {
    const status = await child.run<StatusReport>("return cache.status()");
    return [status.members.length, status.unsettled_partitions, status.under_replicated_partitions];
  };
  await expect.poll(state).toEqual([members, 0, 0]);
}

test("the URL needs its password, listens on loopback only, shares the keyspace and memory, and is never logged", async () => {
  const store = await newStore();
  const options = { maxMemory: "16mb", maxBuffers: "32mb", serializer: "string" };
  const [child, other] = await Promise.all([spawn(store, options).ready(), spawn(store, options).ready()]);
  const [url, otherUrl] = [new URL(await urlOf(child)), new URL(await urlOf(other))];
  expect(url.href).toMatch(/^redis:\/\/default:[0-9a-f]{48}@127\.0\.0\.1:\d+$/);
  expect(await child.run("return cache.namespace('a').redisUrl()")).toBe(url.href);
  expect(otherUrl.password).not.toBe(url.password);
  const [refused] = await once(connect(Number(url.port), "127.0.0.2"), "error");
  expect(refused.code).toBe("ECONNREFUSED");
  const stranger = connect(Number(url.port), url.hostname).setEncoding("utf8");
  stranger.end(`GET a\r\nAUTH ${otherUrl.password}\r\n`);
  expect((await stranger.toArray()).join("")).toMatch(/^-NOAUTH .*\r\n-WRONGPASS /);

  const redis = clientOf(url.href);
  await other.run("await cache.set('user', 'Alice')");
  await other.cacheNear(["user"]);
  expect(await redis.getset("user", "Bob")).toBe("Alice");
  expect(await other.run("return cache.get('user')")).toBe("Bob");
  expect(await redis.config("GET", "maxmemory")).toEqual(["maxmemory", String(16 * 2 ** 20)]);
  // The node's metrics count what a Redis client holds.
  await redis.multi({ pipeline: false });
  await redis.set("queued", Buffer.alloc(4 * 2 ** 20));
  const metrics = await child.run<string>("return cache.metrics()");
  expect(Number(/^ringcache_buffers_used_bytes\S* (\d+)/m.exec(metrics)![1])).toBeGreaterThan(4 * 2 ** 20);
  await redis.discard();

  const reports = await child.run("return [seen.lines, seen.warnings, await cache.status()]");
  const replies = [await redis.info(), await redis.config("GET", "*"), await redis.client("LIST")];
  expect(JSON.stringify(reports)).toContain("auth-failed");
  expect(JSON.stringify([reports, metrics, replies, child.stderr])).not.toContain(url.password);
});

test("after the thread has died, ioredis and node-redis reconnect to the same URL without an error reply", async () => {
  const store = await newStore();
  const [child, other] = await Promise.all([spawn(store).ready(), spawn(store).ready()]);
  await settled(other, 2);
  const url = await urlOf(child);
  const [redis, subscriber] = [clientOf(url), clientOf(url)];
  const nodeRedis = createClient({ url, socket: { reconnectStrategy: 5 } }).on("error", () => {});
  await nodeRedis.connect();
  onTestFinished(() => nodeRedis.destroy());
  // ioredis loses a subscription that is made during its handshake, with Redis too.
  await subscriber.get("news");
  await subscriber.subscribe("news");
  await redis.mset(keys.flatMap((key) => [key, key]));

  const reconnecting = new Promise((resolve) => nodeRedis.once("reconnecting", resolve));
  await child.run("void seen.threads[0].terminate()");
  await reconnecting;
  // A large timeout: node-redis limits the wait for a connection to 5 s.
  const patient = nodeRedis.withCommandOptions({ timeout: 120_000 });
  expect(await Promise.all([patient.mGet(keys), redis.mget(keys)])).toEqual([keys, keys]);
  expect(await urlOf(child)).toBe(url);
  const publisher = clientOf(await urlOf(other));
  const message = new Promise((resolve) => subscriber.once("message", (_, text) => resolve(text)));
  await expect.poll(() => publisher.publish("news", "again")).toBe(1);
  expect(await message).toBe("again");
});

test("if another program takes the port between two threads, the cache works, and clients return once it is free", async () => {
  const child = await spawn(await newStore()).ready();
  const url = await urlOf(child);
  const redis = clientOf(url);
  await redis.ping();
  await child.run(`
    const other = process.getBuiltinModule("node:net").createServer((socket) => socket.destroy());
    seen.other = other;
    await seen.threads[0].terminate();
    other.listen(${new URL(url).port}, "127.0.0.1");`);
  await expect.poll(() => child.run("return seen.events")).toContain("redis-port-failed");
  expect(await child.run("return seen.warnings")).toContainEqual(expect.stringContaining("already in use"));
  await expect.poll(() => child.run("return cache.set('key', 1)").then(() => true)).toBe(true);
  await child.run("seen.other.close()");
  expect(await redis.get("key")).toBe("1");
});

test("in an outage the URL is available, commands say LOADING, and they work once the store is back", async () => {
  const store = await newStore(nats);
  await store.terminate();
  const url = await urlOf(spawn(store));
  const impatient = new Redis(url, { enableReadyCheck: false });
  onTestFinished(() => impatient.disconnect());
  await expect(impatient.get("key")).rejects.toThrow(/^LOADING/);
  const written = clientOf(url).set("key", 1);
  await store.restart();
  expect(await written).toBe("OK");
});

test("scripts stay correct in the deployment that turns the option on, and afterwards run at their owners", async () => {
  const store = await newStore();
  const old = await Promise.all([1, 2].map(() => spawn(store, { redis: false }).ready()));
  await expect(urlOf(old[0]!)).rejects.toMatchObject({ code: "OPTION_INVALID" });
  const fleet = [await spawn(store).ready()];
  const redis = clientOf(await urlOf(fleet[0]!));
  const long = "for i = 1, 600 do redis.call('INCR', KEYS[1]) end return redis.call('GET', KEYS[1]) / 600";
  const undeclared = "redis.call('INCR', ARGV[1] .. ':a') return redis.call('INCR', ARGV[1] .. ':b')";
  let rounds = 0;
  const play = async (): Promise<void> => {
    const replies = await Promise.all([
      ...keys.map((key) => redis.eval(increment, 1, key)),
      redis.eval(long, 1, "long"),
      redis.eval(undeclared, 0, "undeclared"),
    ]);
    expect(new Set(replies)).toEqual(new Set([++rounds]));
  };
  const whilePlaying = async (change: Promise<unknown>): Promise<void> => {
    let isDone = false;
    const done = change.finally(() => {
      isDone = true;
    });
    do await play();
    while (!isDone);
    await done;
  };
  await play();
  // Pipelined scripts are batched only if all members advertise this.
  await using observer = await createCache({ coordination: store.url, role: "client" });
  const advertised = () =>
    observer.node.ring.map.members.map(({ about }) => about?.runsScripts === true).sort();
  await expect.poll(advertised).toEqual([false, false, true]);
  for (const leaving of old) {
    await whilePlaying(
      spawn(store)
        .ready()
        .then((child) => fleet.push(child)),
    );
    leaving.signal("SIGTERM");
    await whilePlaying(leaving.exited);
  }
  await settled(fleet[0]!, 3);
  await expect.poll(advertised).toEqual([true, true, true]);

  // A script's commands are counted where it runs.
  const clients = await Promise.all(fleet.map(async (child) => clientOf(await urlOf(child))));
  await Promise.all(clients.map((client) => client.config("RESETSTAT")));
  await play();
  const calls = await Promise.all(
    clients.map(async (client) =>
      Number(/cmdstat_incrby:calls=(\d+)/.exec(await client.info("commandstats"))?.[1]),
    ),
  );
  expect(Math.min(...calls)).toBeGreaterThan(0);
  expect(calls.reduce((sum, count) => sum + count)).toBe(keys.length);
});

test("a pool with a data folder keeps its scripts' results through a restart with fewer processes", async () => {
  const store = await newStore();
  const data = { dir: `${store.url}-data` };
  const play = async (child: SharedProcess) => {
    const redis = clientOf(await urlOf(child));
    return new Set(await Promise.all(keys.map((key) => redis.eval(increment, 1, key))));
  };
  const pool = await Promise.all([1, 2].map(() => spawn(store, { data, backups: 0 }).ready()));
  await settled(pool[0]!, 2);
  expect(await play(pool[0]!)).toEqual(new Set([1]));
  await Promise.all(pool.map((child) => child.kill()));
  expect(await play(spawn(store, { data, backups: 0, requestDeadlineMs: 60_000 }))).toEqual(new Set([2]));
});

test("redisUrl() throws if the join is refused, instead of leaving clients to wait", async () => {
  const store = await newStore();
  await spawn(store).ready();
  await expect(urlOf(spawn(store, { partitions: 16 }))).rejects.toMatchObject({
    code: "PARTITIONS_MISMATCH",
  });
});

test("a process with the client role serves Redis clients too", async () => {
  const store = await newStore();
  const member = await spawn(store).ready();
  const [local, remote] = [
    clientOf(await urlOf(spawn(store, { role: "client" }))),
    clientOf(await urlOf(member)),
  ];
  expect(await local.eval(increment, 1, "count")).toBe(1);
  await local.subscribe("news");
  expect(await remote.publish("news", "hello")).toBe(1);
});

test("a crash in the middle of a script with undeclared keys keeps its earlier writes and frees its keys", async () => {
  const store = await newStore();
  const [victim, survivor] = await Promise.all(
    [1, 2].map(() => spawn(store, { requestDeadlineMs: 120_000 }).ready()),
  );
  await settled(survivor!, 2);
  const redis = clientOf(await urlOf(victim!));
  const script = `
    for i = 1, 32 do redis.call('SET', 'first:' .. i, 1) end
    local untilTime = os.clock() + 80
    pcall(function() redis.call('GET', 'first:1') end)
    redis.log(redis.LOG_WARNING, 'waiting')
    while os.clock() < untilTime do end
    redis.call('SET', 'second', 1)`;
  redis.eval(script, 0).catch(() => {});
  await expect.poll(() => victim!.run("return JSON.stringify(seen.lines)")).toContain("waiting");
  await victim!.kill();
  const other = clientOf(await urlOf(survivor!));
  expect((await other.keys("first:*")).length).toBeGreaterThan(0);
  expect(await other.exists("second")).toBe(0);
  await Promise.all(keys.map((_, i) => other.set(`first:${i + 1}`, 2)));
});

test("close() answers the requests that have arrived, and ends although the client keeps sending", async () => {
  const store = await newStore();
  const [child, other] = await Promise.all(
    [1, 2].map(() => spawn(store, { requestDeadlineMs: 600_000 }).ready()),
  );
  const redis = new Redis(await urlOf(child!), { retryStrategy: null }).on("error", () => {});
  let answered = 0;
  const send = async (): Promise<void> => {
    for (;;) answered = Math.max(answered, await redis.incr("count"));
  };
  const senders = Promise.allSettled(Array.from({ length: 16 }, send));
  await expect.poll(() => answered).toBeGreaterThan(100);
  await child!.run("await cache.close()");
  for (const sender of await senders)
    expect(sender).toMatchObject({ reason: { message: "Connection is closed." } });
  expect(await other!.run("return cache.get('count')")).toBe(answered);
  await expect(urlOf(child!)).rejects.toMatchObject({ code: "CLOSED" });
});

test("BullMQ gets an error that names the recipe, and stores no part of a job", async () => {
  const url = await urlOf(spawn(await newStore()));
  // BullMQ warns about the eviction policy.
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const advice = /BullMQ needs streams.*PostgreSQL backend, see "Queues" in docs\/guides\/redis-clients.md/;
  const options = { connection: { url }, prefix: "jobs" };
  const queue = new Queue("mail", options);
  await expect(queue.add("welcome", {})).rejects.toThrow(advice);
  await expect(queue.add("reminder", {}, { delay: 1_000 })).rejects.toThrow(advice);
  await expect(queue.addBulk([{ name: "news", data: {} }])).rejects.toThrow(advice);
  await queue.close();
  const worker = new Worker("mail", async () => {}, options).on("error", () => {});
  expect(String(await once(worker, "error"))).toMatch(advice);
  await worker.close(true);
  const events = new QueueEvents("mail", options).on("error", () => {});
  expect(String(await once(events, "error"))).toMatch(advice);
  await events.close();
  const redis = clientOf(url);
  expect(await redis.keys("*")).toEqual(["jobs:mail:meta"]);
  await expect(redis.bzpopmin("jobs:mail:marker", 1)).rejects.toThrow(advice);
  await expect(redis.bzpopmin("scores", 1)).rejects.toThrow("with args beginning with: 'scores' '1'");
});

describe("a script", () => {
  /** `code` sees `sharedCache`, `Embedded`, `Redis` and `coordination`. */
  async function run(code: string, { coordination = "", flags = "", format = "" } = {}): Promise<Program> {
    const parent = mkdtempSync(join(tmpdir(), "ringcache-script-"));
    onTestFinished(() => rmSync(parent, { recursive: true }));
    const text = `import { Embedded, sharedCache } from "${join(root, "dist/index.js")}";
      import Redis from "${join(root, "node_modules/ioredis/built/index.js")}";
      const coordination = process.argv[2];
      (async () => { ${code} })();`;
    const file = join(parent, format === "cjs" ? "script.cjs" : "script.mjs");
    if (format === "") writeFileSync(file, text);
    else
      buildSync({
        stdin: { contents: text, resolveDir: root },
        bundle: true,
        platform: "node",
        outfile: file,
      });
    const script = new Program([coordination || join(parent, "store")], file, [
      "env",
      `NODE_OPTIONS=${flags}`,
    ]);
    expect(await script.exited, script.stderr).toEqual({ code: 0, signal: null });
    return script;
  }

  /** The loop is long enough to need a thread of its own. */
  const useRedis = (coordination: string) => `
    const cache = sharedCache({ coordination: ${coordination}, redis: true });
    const redis = new Redis(await cache.redisUrl());
    await cache.set("count", 1);
    console.log(await redis.eval("for i = 1, 3e6 do end ${increment}", 1, "count"), await cache.get("count"));
    await redis.quit();`;

  test.each([
    ["with an embedded cluster", "new Embedded()", {}],
    ["that is bundled into one file", "coordination", { format: "cjs" }],
  ])("%s runs Lua, and ends without close once its client has quit", async (_, coordination, options) => {
    const { stdout, stderr } = await run(useRedis(coordination), options);
    expect([stdout, stderr]).toEqual(["2 2\n", ""]);
  });

  test("that may not start threads serves Redis clients on its own event loop", async () => {
    const store = await newStore(nats);
    const code = `${useRedis("coordination").replace("for i = 1, 3e6 do end", "")} await cache.close();`;
    const { stdout, stderr } = await run(code, {
      coordination: store.url,
      flags: "--permission --allow-fs-read=* --allow-net",
    });
    expect([stdout, stderr.match(/could not start a thread/g)?.length]).toEqual(["2 2\n", 1]);
  });

  test("whose package lacks the Redis server's file has a working cache, a warning and an error from redisUrl", async () => {
    const copy = mkdtempSync(join(tmpdir(), "ringcache-copy-"));
    onTestFinished(() => rmSync(copy, { recursive: true }));
    cpSync(join(root, "dist"), copy, { recursive: true, filter: (path) => !path.includes("redis-program") });
    const { stdout, stderr } = await run(`
      const cache = (await import("${join(copy, "index.cjs")}")).sharedCache({ coordination, redis: true });
      console.log(await cache.redisUrl().catch(({ code }) => code), await cache.increment("count"));`);
    expect(stdout).toBe("PORT_UNUSABLE 1\n");
    expect(stderr).toContain("could not load its Redis server");
  });

  test("without WebAssembly gets an error for a Lua script", async () => {
    const code = useRedis("coordination").replace(
      '1, "count")',
      '1, "count").catch(({ message }) => message)',
    );
    const { stdout } = await run(code, { flags: "--jitless" });
    expect(stdout).toBe("ERR only built-in scripts are supported: Node.js runs without WebAssembly 1\n");
  });

  test("that exits in its first tick still stores its write", async () => {
    const store = await newStore();
    const member = await spawn(store).ready();
    const code = `void sharedCache({ coordination, partitions: 8, redis: true }).set("key", 1); process.exit(0);`;
    await run(code, { coordination: store.url });
    expect(await member.run("return cache.get('key')")).toBe(1);
  });

  test("loads the Redis server's code only with the option", async () => {
    const loaded = (redis: boolean) => `
      await sharedCache({ coordination, redis: ${redis} }).set("key", 1);
      const session = new (await import("node:inspector")).Session();
      session.connect();
      session.on("Debugger.scriptParsed", ({ params }) => params.url.includes("redis-program") && console.log("loaded"));
      session.post("Debugger.enable");`;
    expect([(await run(loaded(false))).stdout, (await run(loaded(true))).stdout]).toEqual(["", "loaded\n"]);
  });

  test("is refused a redis option that is not a boolean, without its value in the message", async () => {
    const { stdout } = await run(`
      try { sharedCache({ coordination, redis: "redis://:secret@host" }); } catch (error) { console.log(error.code, error.message); }`);
    expect(stdout).toMatch(/^OPTION_INVALID redis must be true or false/);
    expect(stdout).not.toContain("secret");
  });
});

test("FLUSHDB and FLUSHALL remove only the keys of Redis clients, also in a transaction or a script", async () => {
  const store = await newStore();
  const options = { noEvict: ["sess:*"] };
  const [child, other] = await Promise.all([spawn(store, options).ready(), spawn(store, options).ready()]);
  await settled(child, 2);
  const redis = clientOf(await urlOf(child));
  const second = clientOf(`${await urlOf(other)}/1`);
  const limit = '{ limit: 5, window: "1h" }';
  await other.run(`
    await cache.set("flag", true);
    await cache.increment("visits");
    await cache.getOrSet("page", () => "cached");
    await cache.namespace("carts", { evict: false }).set("7", 1);
    await cache.rateLimit("alice", ${limit});
    await cache.lock("job", { ttl: "1h" });`);
  const state = `return [
    (await cache.getMany(["flag", "visits", "page", "carts:7"])).size,
    (await cache.peekRateLimit("alice", ${limit})).remaining,
    await cache.lock("job", { ttl: "1h" }) === undefined]`;
  // A script with this many commands is forwarded to the owner of its key.
  const longScript = "for i = 1, 500 do redis.call('INCR', KEYS[1]) end return redis.call('FLUSHDB')";
  const flushes: [() => Promise<unknown>, number][] = [
    [() => redis.flushdb(), 1],
    [() => redis.flushall(), 0],
    [() => redis.multi().set("queued", 1).flushdb("ASYNC").exec(), 1],
    [() => redis.eval("return redis.call('FLUSHALL')", 0), 0],
    ...keys
      .slice(0, 4)
      .map((key): [() => Promise<unknown>, number] => [() => redis.eval(longScript, 1, key), 1]),
  ];
  const members = Array.from({ length: 2_000 }, (_, i) => `${i}`.padEnd(100));
  for (const [flush, leftInSecond] of flushes) {
    await redis
      .pipeline()
      .set("role", 1)
      .set("sess:1", 1)
      .hset("hash", "a", 1)
      .rpush("list", ...members)
      .exec();
    await second.set("role", 1);
    await flush();
    expect([await redis.exists("role", "sess:1", "hash", "list", "queued"), await second.dbsize()]).toEqual([
      0,
      leftInSecond,
    ]);
    expect([await redis.dbsize(), await other.run(state)]).toEqual([6, [4, 4, true]]);
  }
  // This flush finds no key of a Redis client.
  await redis.flushdb();
  expect(await other.run(state)).toEqual([4, 4, true]);
});
