/** What `ringcache/postgres/register` does in each kind of process. */
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { password, urlOf } from "../../support/servers/postgres.ts";
import { useServer } from "../shop.ts";
import {
  hasSchema,
  listen,
  nodesOf,
  printed,
  projectOf,
  rolesOf,
  silently,
  threadCount,
  withObjects,
  withPool,
  writeAndFetch,
} from "./project.ts";

const { empty } = useServer();

async function open() {
  const shop = await empty();
  return { shop, ...projectOf(shop) };
}

test("the flag alone caches a server's queries, and the server ends on SIGTERM as it would without", async () => {
  const { shop, serve } = await open();
  const { program } = await serve();
  expect(await rolesOf(shop)).toEqual(["member"]);
  program.signal("SIGTERM");
  expect(await program.exited).toEqual({ code: null, signal: "SIGTERM" });
  expect(program.stderr).toBe("");
  expect(await rolesOf(shop)).toEqual([]);
});

test("a process or thread that never uses pg loads one file, starts nothing and says nothing", async () => {
  const { shop, run } = await open();
  const code = `${withPool} ${withObjects}
    import { createRequire } from "node:module";
    import { isMainThread, Worker } from "node:worker_threads";
    const server = process.getBuiltinModule("node:http").createServer(() => {}).listen(0, "127.0.0.1", () => {
      const files = Object.keys(createRequire(import.meta.url).cache).filter((file) => file.includes("/ringcache/dist/"));
      console.log(files.length, isMainThread ? ${threadCount} + process.listenerCount("SIGTERM") : 0);
      server.close();
      if (isMainThread) new Worker(new URL(import.meta.url));
    });`;
  expect(await run(code)).toEqual(silently("1 0\n1 0"));
  expect(await run(code, { DATABASE_URL: "" })).toEqual(silently("1 0\n1 0"));
  expect(await hasSchema(shop)).toBe(false);
});

test("a lone command starts no node, creates nothing, says nothing, and keeps its exit code", async () => {
  const { shop, run } = await open();
  const code = `${withPool}
    await pool.query("CREATE TABLE orders (id int)");
    for (let i = 0; i < 5; i++) await pool.query("UPDATE products SET price = $1", [await price() + 1]);
    console.log(await price(), ${threadCount});
    process.exitCode = 3;`;
  expect(await run(code)).toEqual({ code: 3, stdout: "15 0", stderr: "" });
  expect(await hasSchema(shop)).toBe(false);
});

test.for(["the database", "a folder", "NATS", "RINGCACHE_NATS without a scheme"])(
  "a command joins through %s as a client, and its first write shows at once",
  async (store) => {
    const { serve, run } = await open();
    const nats = store.includes("NATS") ? await startNatsServer() : undefined;
    onTestFinished(() => nats?.stop());
    const variables: Record<string, string> =
      store === "the database"
        ? {}
        : store.startsWith("RINGCACHE_NATS")
          ? { RINGCACHE_NATS: `127.0.0.1:${nats!.port}` }
          : { RINGCACHE_COORDINATION: nats?.url ?? "./store" };
    const lone = `${withPool} await pool.query("UPDATE products SET price = 1"); console.log(${threadCount});`;
    expect(await run(lone, variables)).toEqual(silently("0"));
    const { url } = await serve(undefined, variables);
    const code = `${withPool} ${withObjects} ${writeAndFetch(url)} console.log((await cache.status()).members.length);`;
    expect(await run(code, variables)).toEqual(silently("0\n1"));
  },
);

test("a command that found no member signals one that has joined since", async () => {
  const { start, serve } = await open();
  const code = `${withPool}
    await pool.query("UPDATE products SET price = 1");
    console.log("threads", ${threadCount});
    const [url] = await process.getBuiltinModule("node:events").once(process.stdin, "data");
    await pool.query("UPDATE products SET price = 0");
    console.log("price", await (await fetch(String(url))).text());`;
  const command = start(code);
  expect(await printed(command, /threads (\d+)/)).toBe("0");
  command.send((await serve()).url);
  expect(await printed(command, /price (\d+)/)).toBe("0");
});

test("a command is silent after the only member has crashed", async () => {
  const { serve, run } = await open();
  await (await serve()).program.kill();
  const code = `${withPool} await pool.query("UPDATE products SET price = 1"); console.log(${threadCount});`;
  expect(await run(code)).toEqual(silently("0"));
});

test("a server that writes before it listens goes from client to member, with one thread and no failed call", async () => {
  const { shop, serve } = await open();
  await serve();
  const { program } = await serve(`${withPool} ${withObjects}
    await pool.query("UPDATE products SET price = 1");
    console.log("members", (await cache.status()).members.length);
    ${listen}
    let count = 0;
    while ((await cache.status()).members.length < 2 || ${threadCount} > 1) {
      const counts = await Promise.all([1, 2, 3].map(() => cache.increment("count")));
      if (counts.join() !== [++count, ++count, ++count].join()) throw new Error(counts.join());
    }
    console.log("threads", ${threadCount});`);
  expect(await printed(program, /members (\d+)/)).toBe("1");
  expect(await printed(program, /threads (\d+)/)).toBe("1");
  await expect.poll(() => rolesOf(shop)).toEqual(["member", "member"]);
  expect(program.stderr).toBe("");
});

test("bindToProcess makes a client a member, and resolves although the member can't join", async () => {
  const { serve, run } = await open();
  const { url } = await serve();
  const code = `${withObjects} await cache.whenJoined(); await cache.bindToProcess();
    console.log(await cache.status().then(({ members }) => members.length, ({ code }) => code));`;
  expect(await run(code)).toEqual(silently("2"));
  const portInUse = { RINGCACHE_PEER_PORT: new URL(url).host, RINGCACHE_REQUEST_DEADLINE: "1s" };
  expect(await run(code, portInUse)).toMatchObject({ code: 0, stdout: "NOT_READY" });
});

test.for([
  ["whenJoined", "await cache.whenJoined();"],
  ["a watch", "cache.watch()[Symbol.asyncIterator]().next();"],
])(
  "%s starts a member if the store was down during the lookup, and the cluster has none",
  async ([, wait]) => {
    const { start } = await open();
    const port = await freePort();
    const code = `${withObjects} process.once("worker", () => console.log("node started"));
    ${wait}
    let status;
    while (!status) status = await cache.status().catch(() => process.getBuiltinModule("node:timers/promises").setTimeout(50));
    console.log("members", status.members.length);`;
    const program = start(code, { RINGCACHE_COORDINATION: `nats://127.0.0.1:${port}` });
    await printed(program, /node (started)/);
    const nats = await startNatsServer({ port });
    onTestFinished(() => nats.stop());
    expect(await printed(program, /members (\d+)/)).toBe("1");
  },
);

test("a server says nothing while it waits for the lease of its predecessor", async () => {
  const { serve, start } = await open();
  const variables = { RINGCACHE_LEASE: "20s" };
  (await serve(undefined, variables)).program.signal("SIGSTOP");
  const code = `${withPool} ${withObjects} ${listen}
    while (!JSON.stringify(queries.status()).includes("has not joined")) await price();
    await price();
    console.log("still waiting");`;
  const program = start(code, variables);
  await printed(program, /still (waiting)/);
  expect(program.stderr).toBe("");
});

test("close() delivers a write that was the cache's first use", async () => {
  const { serve, run } = await open();
  await serve();
  expect(await run(`${withObjects} cache.set("key", 1); await cache.close();`)).toEqual(silently(""));
  expect(await run(`${withObjects} console.log(await cache.get("key"));`)).toEqual(silently("1"));
});

test("a job with RINGCACHE_ROLE=client ignores the ID and the data folder of the server", async () => {
  const { serve, run } = await open();
  const variables = { RINGCACHE_NODE: "web-1", RINGCACHE_DATA: "./data" };
  const { url } = await serve(undefined, variables);
  const code = `${withPool} ${withObjects} await cache.bindToProcess(); ${writeAndFetch(url)}`;
  expect(await run(code, { ...variables, RINGCACHE_ROLE: "client" })).toEqual(silently("0"));
});

test("one long statement doesn't make a command a member", async () => {
  const { shop, run } = await open();
  const code = `${withPool} process.on("worker", () => console.log("node started"));
    await price();
    await pool.query("SELECT pg_sleep(10.1)");`;
  expect(await run(code)).toEqual(silently(""));
  expect(await hasSchema(shop)).toBe(false);
});

test("a process without a server becomes a member if it keeps querying, unless RINGCACHE_ROLE is client", async () => {
  const { shop, start } = await open();
  const code = `${withPool} ${withObjects}
    while (queries.status().attached?.hits !== 1) await price();
    console.log("cached it");
    setInterval(price, 20);`;
  const programs = [start(code, { RINGCACHE_ROLE: "client" }), start(code)];
  for (const program of programs) await printed(program, /cached (it)/);
  expect(await rolesOf(shop)).toEqual(["client", "member"]);
  expect(programs.map(({ stderr }) => stderr)).toEqual(["", ""]);
});

test("a worker thread's write shows at once in its process's server, whose client it is", async () => {
  const { shop, serve } = await open();
  const worker = JSON.stringify(`(async () => {
    const pool = new (require("pg").Pool)({ connectionString: process.env.DATABASE_URL, idleTimeoutMillis: 0 });
    await pool.query("UPDATE products SET price = 0");
    console.log("price", await (await fetch(require("node:worker_threads").workerData)).text());
  })()`);
  const { program, url } = await serve(`${withPool} ${listen}
    import { Worker } from "node:worker_threads";
    process.getBuiltinModule("node:fs").writeFileSync("worker.cjs", ${worker});
    process.stdin.once("data", (url) => new Worker("./worker.cjs", { workerData: String(url) }));`);
  program.send(url);
  expect(await printed(program, /price (\d+)/)).toBe("0");
  await expect.poll(() => rolesOf(shop)).toEqual(["client", "member"]);
});

test("the imported objects work in a lone process, and are the same in every copy of the module", async () => {
  const { run } = await open();
  const code = `${withPool} ${withObjects}
    import { Cache } from "ringcache";
    const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);
    delete require.cache[require.resolve("ringcache/postgres/register")];
    const copy = require("ringcache/postgres/register");
    await cache.namespace("users").set("1", "Alice");
    const options = { ttl: 60, reads: { products: { id: 7 } } };
    let loads = 0;
    for (let calls = 0; calls === loads; calls++) await queries.getOrSet("price", () => (loads++, price()), options);
    console.log(await copy.cache.namespace("users").get("1"), copy.cache === cache, copy.queries === queries, cache instanceof Cache);
    await cache.close();
    console.log(await price());`;
  expect(await run(code)).toMatchObject({ code: 0, stdout: "Alice true true true\n10" });
});

test.for([
  ["before", "const own = open(); await price();"],
  ["after", "await price(); const own = open();"],
])("sharedCache, called %s the first query, shares the node", async ([, order]) => {
  const { shop, serve } = await open();
  const { program } = await serve(`${withPool} ${withObjects}
    import { sharedCache } from "ringcache";
    const open = () => sharedCache({ coordination: process.env.DATABASE_URL });
    ${order}
    await own.set("key", 1);
    console.log("value", await cache.get("key"));
    ${listen}`);
  expect(await printed(program, /value (\d)/)).toBe("1");
  expect(await rolesOf(shop)).toEqual(["member"]);
  expect(program.stderr).toBe("");
});

test("sharedCache keeps its own options, although the flag has opened a node first", async () => {
  const { run } = await open();
  const code = `${withPool} import { sharedCache } from "ringcache";
    await price();
    console.log(await sharedCache({ coordination: process.env.DATABASE_URL, redis: true }).redisUrl());`;
  expect(await run(code)).toEqual(silently(expect.stringMatching(/^redis:/)));
});

test.for([
  ["before", "await attach(); await price();"],
  ["after", "await price(); await attach();"],
])(
  "an application that attaches its own query cache %s its first query sees all writes",
  async ([, order]) => {
    const { serve, run } = await open();
    const { program, url } = await serve(`${withPool}
    import { sharedCache } from "ringcache";
    import { queryCache } from "ringcache/postgres";
    const url = process.env.DATABASE_URL;
    const own = queryCache(sharedCache({ coordination: url }), { url, tables: ["products"] });
    const attach = () => own.install().then(() => own.attach(pg));
    ${order}
    for (let i = 0; i < 200; i++) {
      await pool.query("UPDATE products SET price = $1", [i]);
      for (const read of [await price(), await price(), await price()]) if (read !== i) throw new Error(read);
    }
    ${listen}`);
    expect(await run(withPool + writeAndFetch(url))).toEqual(silently("0"));
    expect(program.stderr).toBe("");
  },
);

test("the variables configure the node, and are read only at the first connection", async () => {
  const { shop, serve } = await open();
  const port = await freePort();
  const variables = {
    RINGCACHE_DATABASE_URL: `${shop.urlFor()}?schema=public&sslmode=disable&pgbouncer=true`,
    RINGCACHE_EXCEPT: " sessions , categories,",
    RINGCACHE_PLATFORM: "shop",
    RINGCACHE_NODE: "web-1",
    RINGCACHE_ZONE: "east",
    RINGCACHE_PEER_PORT: `127.0.0.1:${port}`,
    RINGCACHE_MAX_MEMORY: "32mb",
    RINGCACHE_LEASE: "4s",
    RINGCACHE_LOG_LEVEL: "info",
    RINGCACHE_HTTP: "ignored",
  };
  const { program } = await serve(`${withPool}
    Object.assign(process.env, ${JSON.stringify(variables)}, { DATABASE_URL: "" });
    setInterval(() => pool.query("SELECT * FROM categories"), 10);
    ${listen}`);
  expect(await nodesOf(shop, "shop")).toMatchObject([
    { id: "web-1", zone: "east", port, leaseMs: 4_000, about: { memory: 32 * 2 ** 20 } },
  ]);
  expect(
    await shop.sql("SELECT DISTINCT tgrelid::regclass AS name FROM pg_trigger WHERE NOT tgisinternal"),
  ).toEqual([{ name: "products" }]);
  expect(JSON.parse(program.stderr.split("\n")[0]!)).toMatchObject({ level: "info" });
});

test("the ringcache command ignores the flag and its variables", async () => {
  const { shop, start } = await open();
  const variables = {
    RINGCACHE_COORDINATION: "./store",
    RINGCACHE_HTTP: "127.0.0.1:0",
    RINGCACHE_EXCEPT: "logs",
  };
  const program = start("node_modules/ringcache/dist/cli/main.js", {
    ...variables,
    RINGCACHE_DATABASE_URL: shop.urlFor(),
  });
  await printed(program, /"event":"(serving)"/);
  expect(program.stdout + program.stderr).not.toMatch(/warn|unknown/i);
  expect(await hasSchema(shop)).toBe(false);
});

test.for([
  [{ DATABASE_URL: "" }, "set DATABASE_URL or RINGCACHE_DATABASE_URL"],
  [{ RINGCACHE_DATABASE_URL: `mysql://app:${password}@127.0.0.1/app` }, "RINGCACHE_DATABASE_URL is invalid"],
  [{ RINGCACHE_MAX_MEMORY: "much" }, "RINGCACHE_MAX_MEMORY must be a size"],
  [{ RINGCACHE_COORDINATION: `http://app:${password}@127.0.0.1` }, "coordination"],
  [{ RINGCACHE_EXCEPT: "a.b.c" }, "a.b.c"],
] as const)("with %j, the application runs uncached after one warning", async ([variables, problem]) => {
  const { shop, run } = await open();
  const code = `${withPool.replace("process.env.DATABASE_URL", `"${shop.urlFor()}"`)} ${withObjects}
    await pool.query("UPDATE products SET price = 1");
    const options = { ttl: 60, reads: { products: { id: 7 } } };
    console.log(await price(), await cache.getOrSet("a", price), await queries.getOrSet("a", price, options));
    console.log(await cache.set("a", 1).catch(({ code }) => code));`;
  const { stderr, ...rest } = await run(code, variables);
  expect(rest).toEqual({ code: 0, stdout: "1 1 1\nNOT_READY" });
  expect(stderr.match(/Warning: .*/g)).toEqual([expect.stringContaining(problem)]);
  expect(stderr).not.toContain(password);
});

test("without a URL, the query cache's errors and status name the missing variable", async () => {
  const { run } = await open();
  const code = `${withObjects}
    const options = { ttl: 60, reads: { products: { id: 7 } }, whenUnavailable: "throw" };
    const calls = [queries.getOrSet("a", () => 1, options), queries.sync(), queries.install(), queries.uninstall()];
    const errors = await Promise.all(calls.map((call) => call.catch(({ code, message }) => [code, message])));
    console.log(JSON.stringify([...errors, queries.status().warnings]));`;
  const reason = expect.stringContaining("set DATABASE_URL or RINGCACHE_DATABASE_URL");
  expect(JSON.parse((await run(code, { DATABASE_URL: "" })).stdout)).toEqual([
    ["DATABASE_UNAVAILABLE", reason],
    ["NOT_READY", reason],
    ["NOT_READY", reason],
    ["NOT_READY", reason],
    [reason],
  ]);
});

test("an unreachable database or store fails no statement, and delays no connection", async () => {
  const { run } = await open();
  const closed = urlOf(await freePort());
  const code = `${withPool.replace("allowExitOnIdle", "connectionTimeoutMillis: 2000, query_timeout: 5000, $&")}
    await pool.query("UPDATE products SET price = 1").then(async () => console.log(await price()), ({ code }) => console.log(code));`;
  for (const name of ["RINGCACHE_DATABASE_URL", "RINGCACHE_COORDINATION"])
    expect(await run(code, { [name]: closed })).toMatchObject({ code: 0, stdout: "1" });
  expect(await run(code, { DATABASE_URL: closed })).toEqual(silently("ECONNREFUSED"));
});
