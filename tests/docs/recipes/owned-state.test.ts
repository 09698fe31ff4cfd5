/** The code of `docs/guides/owned-state.md` as printed. `../counters.test.ts` puts its example under load. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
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
    const cache = await createCache({ coordination: process.env.DATABASE_URL, onOwn, onRelease, whenHookFails: "retry" });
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

test("a server with --hooks starts with the entries that it had when it stopped", async (context) => {
  const { url } = await startDatabase(context);
  const launcher = ["env", `DATABASE_URL=${url}`, "sh", "-c", 'cd "$0" && exec "$@"', cacheProject()];
  const command = recipe("A cache that loads and saves its entries", 1);
  const [, nats, ...args] = /^npx ringcache start --coordination (\S+) (\S+) (\S+)\n$/.exec(command)!;
  const serve = (): Promise<NodeProcess> => {
    const node = new NodeProcess({
      node: "node-1",
      nats: nats!.replace('"$DATABASE_URL"', url),
      args,
      launcher,
    });
    onTestFinished(async () => void (await node.kill()));
    return node.serving();
  };
  const cli = ({ httpPort }: NodeProcess, ...words: string[]) =>
    ask([...words, "--url", `http://127.0.0.1:${httpPort}`]);
  const first = await serve();
  expect((await cli(first, "set", "user:1", "Alice")).code).toBe(0);
  await first.terminate();
  expect((await cli(await serve(), "get", "user:1")).stdout).toContain("Alice");
});
