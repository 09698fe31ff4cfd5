/** The code of `docs/guides/owned-state.md` as printed. `../counters.test.ts` puts its example under load. */
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { Redis } from "ioredis";
import { expect, onTestFinished, type TestContext, test } from "vitest";
import { ask } from "../../support/command.ts";
import { freePort } from "../../support/free-port.ts";
import { NodeProcess, Program } from "../../support/processes/node-process.ts";
import { recipe } from "../../support/recipes.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { root } from "../../support/upstream.ts";
import { projectOf, RecipeProcess } from "./recipe-process.ts";

const counters = recipe("State that follows its owner");
const keys = JSON.stringify(Array.from({ length: 50 }, (_, i) => `key:${i}`));
const all = (count: number): number[] => Array(50).fill(count);

async function startDatabase(context: TestContext): Promise<PostgresServer> {
  needsPrograms(context, "postgres");
  const database = await PostgresServer.start();
  onTestFinished(() => database.stop());
  return database;
}

async function start(project: string, env: readonly string[]): Promise<RecipeProcess> {
  const started = new RecipeProcess(project, env);
  await started.output();
  return started;
}

async function stop({ program }: RecipeProcess): Promise<void> {
  program.signal("SIGTERM");
  await program.exited;
  expect(program.stderr).toBe("");
}

const add = (one: RecipeProcess, by: number): Promise<number[]> =>
  one.evaluate(`Promise.all(${keys}.map((key) => ring.callOwner(key, "add", ${by})))`);

test.for(["NATS", "PostgreSQL"])(
  "the counters survive a join, a handover and a stop of the last process, with %s",
  async (store, context) => {
    const env = [`DATABASE_URL=${(await startDatabase(context)).url}`];
    if (store === "NATS") {
      const nats = await startNatsServer();
      onTestFinished(() => nats.stop());
      env.push(`COORDINATION=${nats.url}`);
    }
    const project = projectOf(counters);
    const first = await start(project, env);
    expect(await add(first, 1)).toEqual(all(1));
    const second = await start(project, env);
    expect(await add(second, 1)).toEqual(all(2));
    await stop(first);
    expect(await add(second, 1)).toEqual(all(3));
    await stop(second);
    const third = await start(project, env);
    expect(await add(third, 1)).toEqual(all(4));
    expect(await third.output()).toBe("3\n");
  },
);

test.for(["SIGTERM", "SIGKILL"] as const)(
  "the counters load after the store changes from PostgreSQL to NATS and back, and each cluster ends with %s",
  async (signal, context) => {
    const [{ url }, nats] = [await startDatabase(context), await startNatsServer()];
    onTestFinished(() => nats.stop());
    const rest = counters.replace(/^(async )?function (add|onRelease)\(.*?^}$/gms, "");
    const project = projectOf(signal === "SIGTERM" ? counters : rest + recipe("Losing nothing"));
    for (const [round, store] of [url, nats.url, url, nats.url].entries()) {
      const env = [`DATABASE_URL=${url}`, `COORDINATION=${store}`];
      const both = [new RecipeProcess(project, env), new RecipeProcess(project, env)];
      if (signal === "SIGKILL" && round > 1) {
        const recover = ["recover", "--accept-loss", "--coordination", store, "--platform", "counters"];
        const isServing = () => both.some(({ program }) => program.stdout !== "");
        await expect.poll(async () => isServing() || (await ask(recover)).code === 0).toBe(true);
      }
      for (const one of both) await one.output();
      expect(await add(both[0]!, 1)).toEqual(all(round + 1));
      for (const { program } of both) program.signal(signal);
      for (const { program } of both) await program.exited;
    }
  },
);

test("a save that fails halfway cancels the move, and loses no increment", async (context) => {
  const database = await startDatabase(context);
  const [project, env] = [projectOf(counters), [`DATABASE_URL=${database.url}`]];
  const first = await start(project, env);
  await add(first, 1);
  // Rejects the saves of odd partitions.
  await database.sql("ALTER TABLE counters ADD CONSTRAINT odd CHECK (partition % 2 = 0 OR counts = '{}')");
  const second = new RecipeProcess(project, env);
  await expect.poll(() => database.output).toContain('violates check constraint "odd"');
  expect(await add(first, 1)).toEqual(all(2));
  await database.sql("ALTER TABLE counters DROP CONSTRAINT odd");
  await second.output();
  expect(await add(second, 1)).toEqual(all(3));
});

test.for(["NATS", "PostgreSQL"])(
  "a process that can't reach %s for 5 s, but reaches its peers, loses no counter",
  async (store, context) => {
    const database = await startDatabase(context);
    const nats = await startNatsServer();
    onTestFinished(() => nats.stop());
    const direct = store === "NATS" ? nats.url : database.url;
    const tunnelled = new URL(direct);
    const port = String(await freePort());
    const openTunnel = async (): Promise<Program> => {
      const tunnel = new Program(
        [port, "127.0.0.1", new URL(direct).port],
        join(root, "tests/coordination/tunnel.mjs"),
      );
      onTestFinished(async () => void (await tunnel.kill()));
      await expect.poll(() => tunnel.stdout).toContain("open");
      return tunnel;
    };
    tunnelled.port = port;
    const envOf = (url: string) => [
      `COORDINATION=${url}`,
      `DATABASE_URL=${store === "NATS" ? database.url : url}`,
    ];
    const [project, tunnel] = [projectOf(counters), await openTunnel()];
    const [first] = [await start(project, envOf(direct)), await start(project, envOf(direct))];
    const cutOff = await start(project, envOf(tunnelled.href));
    await add(first, 1);
    await tunnel.kill();
    await Promise.all([
      sleep(5_000),
      expect.poll(() => cutOff.evaluate("ring.ownedPartitions().length")).toBe(0),
    ]);
    await openTunnel();
    expect(await add(first, 1)).toEqual(all(2));
  },
);

test("a process whose rows a second cluster has taken warns, and exits with code 1", async (context) => {
  const env = [`DATABASE_URL=${(await startDatabase(context)).url}`];
  const production = await start(
    projectOf(counters.replace("platform:", "drainTimeoutMs: 1_000, platform:")),
    env,
  );
  await stop(await start(projectOf(counters), [...env, "COORDINATION=./.ringcache"]));
  production.program.signal("SIGTERM");
  expect(await production.program.exited).toMatchObject({ code: 1 });
  expect(production.program.stderr).toContain("onRelease has not saved 64 partitions");
});

test("each key's timer fires once, on the owner that has taken it over", async (context) => {
  const env = [`DATABASE_URL=${(await startDatabase(context)).url}`];
  const timers = `
    let clockMs = 0;
    const fired = [];
    class Date extends globalThis.Date { static now = () => globalThis.Date.now() + clockMs; }
    function schedule(time, context) {
      owned.get(context.partition).set(context.key, time);
      callAt(time, "fire", context);
    }
    function fire(_, { key, partition }) {
      fired.push(key);
      owned.get(partition).delete(key);
    }
    async function ownAndSchedule(partitions, context) {
      await onOwn(partitions, context);
      for (const partition of partitions) {
        for (const [key, time] of owned.get(partition))
          if (key !== "visits") callAt(time, "fire", { key, ring: context.ring, signal: context.signalFor(partition) });
      }
    }`;
  const program = counters.replace(
    "onOwn, onRelease, handlers: { add }",
    "onOwn: ownAndSchedule, onRelease, handlers: { add, schedule, fire }",
  );
  const project = projectOf(
    `${recipe("A timer per key") + timers}\nclockMs = Number(process.env.CLOCK_MS ?? 0);\n${program}`,
  );
  const schedule = (one: RecipeProcess, time: string) =>
    one.evaluate(`Promise.all(${keys}.map((key) => ring.callOwner(key, "schedule", ${time})))`);
  const first = await start(project, env);
  await schedule(first, "0");
  await expect.poll(() => first.evaluate("fired.length")).toBe(50);
  // Beyond the limit of setTimeout, and overdue for the second process.
  const monthMs = 30 * 86_400_000;
  await schedule(first, `new Date(Date.now() + ${monthMs})`);
  const second = await start(project, [...env, `CLOCK_MS=${monthMs}`]);
  expect(await first.evaluate("fired.length")).toBe(50);
  await stop(first);
  await expect.poll(() => second.evaluate("fired.toSorted()")).toEqual(JSON.parse(keys).toSorted());
  await stop(second);
});

test("the counters that write through survive kill -9", async (context) => {
  const env = [`DATABASE_URL=${(await startDatabase(context)).url}`];
  const rest = counters.replace(/^(async )?function (add|onRelease)\(.*?^}$/gms, "");
  const project = projectOf(rest + recipe("Losing nothing"));
  const [first, second] = [await start(project, env), await start(project, env)];
  expect(await add(first, 2)).toEqual(all(2));
  await first.program.kill();
  await expect.poll(() => second.evaluate("ring.ownedPartitions().length")).toBe(64);
  expect(await add(second, 1)).toEqual(all(3));
});

function cacheProject(): string {
  const project = projectOf(`
    import { createCache } from "ringcache";
    import { onOwn, onRelease } from "./hooks.mjs";
    const cache = await createCache({ coordination: process.env.COORDINATION ?? process.env.DATABASE_URL, onOwn, onRelease });
    await cache.bindToProcess();`);
  writeFileSync(join(project, "hooks.mjs"), recipe("A cache that loads and saves its entries"));
  return project;
}

test("a cache with the hooks starts with the entries that it had when its processes stopped", async (context) => {
  const env = [`DATABASE_URL=${(await startDatabase(context)).url}`];
  const project = cacheProject();
  const first = await start(project, env);
  await first.evaluate(`cache.setMany(${keys}.map((key) => [key, { version: 1 }]))`);
  const second = await start(project, env);
  await second.evaluate(`cache.setMany(${keys}.map((key) => [key, { version: 2 }]))`);
  await second.evaluate('cache.delete("key:0")');
  await Promise.all([first, second].map(stop));
  const third = await start(project, env);
  expect(await third.evaluate(`Promise.all(${keys}.map((key) => cache.get(key)))`)).toEqual([
    null,
    ...Array(49).fill({ version: 2 }),
  ]);
});

test("a cache with the hooks saves its entries when it stops while NATS is down", async (context) => {
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  const [project, env] = [cacheProject(), [`DATABASE_URL=${(await startDatabase(context)).url}`]];
  const first = await start(project, [...env, `COORDINATION=${nats.url}`]);
  await first.evaluate(`cache.setMany(${keys}.map((key) => [key, 1]))`);
  await nats.kill();
  first.program.signal("SIGTERM");
  await first.program.exited;
  const second = await start(project, env);
  expect(await second.evaluate(`Promise.all(${keys}.map((key) => cache.get(key)))`)).toEqual(all(1));
});

/** Starts servers with the guide's command, and another module if one is named. */
async function servers(context: TestContext) {
  const [database, project] = [await startDatabase(context), cacheProject()];
  copyFileSync(new URL("hooks-0.9.0.mjs", import.meta.url), join(project, "old.mjs"));
  const launcher = ["env", `DATABASE_URL=${database.url}`, "sh", "-c", 'cd "$0" && exec "$@"', project];
  const command = recipe("A cache that loads and saves its entries", 1);
  const [, store, flag, printed] = /^npx ringcache start --coordination (\S+) (\S+) (\S+)\n$/.exec(command)!;
  const nats = store!.replace('"$DATABASE_URL"', database.url);
  const serve = async (module = printed!): Promise<[NodeProcess, Redis]> => {
    const args = [flag!, module, "--redis", "127.0.0.1:0"];
    const node = new NodeProcess({ node: "node-1", nats, args, launcher });
    onTestFinished(async () => void (await node.kill()));
    const redis = new Redis(`redis://${(await node.logged("serving")).redis}`, { retryStrategy: () => null });
    onTestFinished(() => redis.disconnect());
    return [node, redis];
  };
  return { serve, project };
}

const gzipped = gzipSync("<h1>Hello</h1>");

test("a server with --hooks starts with the whole entries that it had when it stopped", async (context) => {
  const { serve } = await servers(context);
  const [first, before] = await serve();
  const cli = ({ httpPort }: NodeProcess, ...words: string[]) =>
    ask([...words, "--url", `http://127.0.0.1:${httpPort}`]);
  expect((await cli(first, "set", "user:1", "Alice")).code).toBe(0);
  await first.http.request("POST", "/set", { key: "tagged", value: "1", tags: ["users"] });
  await before.set("page", gzipped);
  await before.set("code", "1234", "EX", 3);
  await before.set("session", "1", "EX", 600);
  await before.hset("cart", { apples: 2 });
  await before.pipeline().select(3).set("page", "of database 3").select(0).exec();
  const expiries = [await before.pexpiretime("code"), await before.pexpiretime("session")];
  await first.terminate();
  await expect.poll(() => Date.now()).toBeGreaterThan(expiries[0]!);

  const [second, after] = await serve();
  expect((await cli(second, "get", "user:1")).stdout).toContain("Alice");
  expect(await after.getBuffer("page")).toEqual(gzipped);
  expect(await after.get("code")).toBe(null);
  expect([await after.pexpiretime("session"), await after.pexpiretime("page")]).toEqual([expiries[1], -1]);
  expect(await after.hgetall("cart")).toEqual({ apples: "2" });
  expect(await after.get("tagged")).toBe("1");
  await second.http.request("POST", "/invalidate", { tag: "users" });
  expect(await after.get("tagged")).toBe(null);
  await after.select(3);
  expect(await after.get("page")).toBe("of database 3");
});

test("the module of 0.9.0 saves all values but a gzipped one, and the changelog's step moves them to today's", async (context) => {
  const { serve, project } = await servers(context);
  const [first, redis] = await serve("./old.mjs");
  await redis.mset("{user}:1", "Alice", "{user}:page", gzipped);
  await first.terminate();
  expect(first.events("hook-failed")).toEqual([]);
  expect(first.events("hook-skipped")).toMatchObject([{ entries: 1 }]);
  const step = 'export { onOwn } from "./old.mjs"; export { onRelease } from "./hooks.mjs";';
  writeFileSync(join(project, "step.mjs"), step);
  for (const module of ["./old.mjs", "./step.mjs", "./hooks.mjs"]) {
    const [node, redis] = await serve(module);
    expect(await redis.mget("{user}:1", "{user}:page")).toEqual(["Alice", null]);
    await node.terminate();
  }
});
