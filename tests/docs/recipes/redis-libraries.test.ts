/** The recipes for Redis libraries and queues in docs/guides/redis-clients.md, with the real libraries. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { filesOf, recipe } from "../../support/recipes.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { projectOf, RecipeProcess } from "./recipe-process.ts";

interface Round {
  readonly visits: number;
  readonly cookie: string;
  /** These three are HTTP statuses. */
  readonly express: number;
  readonly fastify: number;
  readonly login: number;
}

const poll = { timeout: 90_000 };
const counters = {
  express: { key: "limit:express:127.0.0.1", limit: 100 },
  fastify: { key: "limit:fastify:127.0.0.1", limit: 100 },
  login: { key: "limit:login:alice", limit: 5 },
} as const;

function createProject(): string {
  const project = projectOf(readFileSync(new URL("redis-libraries-app.mjs", import.meta.url), "utf8"));
  const recipes = [
    recipe("Redis clients"),
    recipe("socket.io"),
    recipe("GraphQL subscriptions"),
    recipe("express-rate-limit"),
    recipe("@fastify/rate-limit"),
    recipe("rate-limiter-flexible"),
    recipe("Redlock"),
    recipe("connect-redis"),
  ];
  const fork = recipe("Redlock").replace(
    'Redlock from "redlock"',
    '{ Redlock } from "@sesamecare-oss/redlock"',
  );
  const files = {
    ...filesOf(recipes.join("")),
    "fork-locks.mjs": fork,
    "original.count": "",
    "fork.count": "",
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  return project;
}

function roundsOf({ program }: RecipeProcess): Round[] {
  return [...program.stdout.matchAll(/^round (.*)\n/gm)].map(([, json]) => JSON.parse(json!));
}

/** Waits until each process has finished further rounds. */
async function progress(fleet: readonly RecipeProcess[]): Promise<void> {
  const goals = fleet.map((app) => roundsOf(app).length + 10);
  for (const [i, app] of fleet.entries())
    await app.program.until(() => roundsOf(app).length >= goals[i]! || undefined, "rounds", poll.timeout);
}

/** The receiver has the sender's rounds in order and without gaps, starting at `fromRound` or earlier. */
async function expectMessages(receiver: RecipeProcess, sender: RecipeProcess, fromRound: number) {
  const all = roundsOf(sender).map((_, i) => i + 1);
  for (const library of ["socket", "graphql"]) {
    const got = () => receiver.evaluate<number[]>(`received.${library}[${sender.program.pid}] ?? []`);
    await expect.poll(async () => (await got()).at(-1), { ...poll, message: library }).toBe(all.length);
    const rounds = await got();
    expect(rounds[0], library).toBeLessThanOrEqual(fromRound);
    expect(rounds, library).toEqual(all.slice(rounds[0]! - 1));
  }
}

/** Writes several times as many cached values as fit. */
async function flood(fleet: readonly RecipeProcess[]): Promise<void> {
  for (const app of fleet) await app.evaluate('redis.config("SET", "maxmemory", "4mb")');
  const kept = await fleet[0]!.evaluate<number>(`(async () => {
    const keys = Array.from({ length: 3000 }, (_, i) => "page:" + i);
    for (let i = 0; i < keys.length; i += 50)
      await Promise.all(keys.slice(i, i + 50).map((key) => cache.set(key, "x".repeat(8000))));
    return redis.exists(keys);
  })()`);
  expect(kept).toBeLessThan(1_000);
}

test("Redis libraries lose nothing and see no error in a rolling deployment, a kill -9 and a full cache", {
  timeout: 600_000,
}, async () => {
  const project = createProject();
  const launch = async (): Promise<RecipeProcess> => {
    const app = new RecipeProcess(project);
    await app.evaluate("0");
    return app;
  };
  const old = await Promise.all([launch(), launch(), launch()]);
  await Promise.all(old.map((app) => app.evaluate("start()")));
  await progress(old);

  const fleet: RecipeProcess[] = [];
  /** For each new process, the first round that each running process began after it had subscribed. */
  const firstRounds: Map<RecipeProcess, number>[] = [];
  for (const [i, leaving] of old.entries()) {
    fleet.push(await launch());
    const next = new Map<RecipeProcess, number>();
    for (const app of [...old.slice(i), ...fleet]) next.set(app, await app.evaluate("nextRound"));
    firstRounds.push(next);
    await fleet.at(-1)!.evaluate("start()");
    // Redlock isn't fair: one process can wait for a lock, and publish nothing, while the others finish many rounds.
    await progress([leaving, ...fleet]);
    leaving.program.signal("SIGTERM");
    expect(await leaving.program.exited, leaving.program.stderr).toEqual({ code: 0, signal: null });
    // It has kept receiving during its handover.
    const received: Record<string, number[]>[] = JSON.parse(
      /^received (.*)$/m.exec(leaving.program.stdout)![1]!,
    );
    for (const rounds of received.flatMap(Object.values))
      expect(rounds).toEqual(rounds.map((_: number, i: number) => rounds[0] + i));
  }

  const [first, second, victim] = fleet as [RecipeProcess, RecipeProcess, RecipeProcess];
  const isSafe =
    "cache.status().then((status) => status.under_replicated_partitions + status.unsettled_partitions)";
  await expect.poll(() => first.evaluate(isSafe), poll).toBe(0);
  await victim.program.kill();
  const survivors = [first, second];
  await progress(survivors);
  const everyone = [...old, ...fleet];
  while (everyone.flatMap(roundsOf).length <= counters.express.limit) await progress(survivors);
  await first.evaluate('new Promise((held) => withLock("held", () => new Promise(() => held())))');
  await flood(survivors);
  expect(await second.evaluate('redis.exists("redlock:held")')).toBe(1);
  await progress(survivors);
  await Promise.all(survivors.map((app) => app.evaluate("stop()")));

  for (const [i, receiver] of survivors.entries())
    for (const [sender, round] of firstRounds[i]!) await expectMessages(receiver, sender, round);
  await expectMessages(first, second, 1);

  // The killed process may have begun one round that it never reported.
  const rounds = everyone.flatMap(roundsOf);
  const orOneMore = (count: number) => expect.toBeOneOf([count, count + 1]);
  for (const [name, { key, limit }] of Object.entries(counters)) {
    const statuses = rounds.map((round) => round[name as keyof typeof counters]);
    expect(new Set(statuses), name).toEqual(new Set([200, 429]));
    expect(limit, name).toEqual(orOneMore(statuses.filter((status) => status === 200).length));
    expect(Number(await second.evaluate(`redis.get("${key}")`)), name).toEqual(orOneMore(rounds.length));
  }
  for (const file of ["original.count", "fork.count"])
    expect(readFileSync(join(project, file)).length, file).toEqual(orOneMore(rounds.length));
  const origin = await second.evaluate<string>("origin");
  for (const app of everyone) {
    const own = roundsOf(app);
    expect(own.map(({ visits }) => visits)).toEqual(own.map((_, i) => i + 1));
    const visits = await (await fetch(`${origin}/visits`, { headers: { cookie: own[0]!.cookie } })).json();
    expect(visits).toEqual(app === victim ? orOneMore(own.length) : own.length);
    expect(app.program.stderr).toBe("");
  }
});

test("a Redis library costs one operation for each of its commands on keys", async () => {
  const app = new RecipeProcess(createProject());
  const costs = {
    'fetch(origin + "/limited")': 1,
    'app.inject("/").then(() => 0)': 1,
    'logins.consume("alice")': 1,
    'withLock("job", async () => {})': 2,
    "visit()": 2,
    'io.emit("other")': 0,
    'pubsub.publish("other", 1)': 0,
  };
  for (const [use, operations] of Object.entries(costs)) {
    await app.evaluate(use);
    const before = await app.operations();
    await app.evaluate(use);
    expect.soft((await app.operations()) - before, use).toBe(operations);
  }
});

test("the queue recipe runs BullMQ on the cache's database, and its jobs survive a stop of all processes", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const project = projectOf(recipe("Queues"));
  const launch = () => new RecipeProcess(project, [`DATABASE_URL=${postgres.url}`]);
  const [one, other] = [launch(), launch()];
  await expect.poll(() => other.evaluate("reports.getCompletedCount()"), poll).toBe(2);
  expect(await one.evaluate('cache.get("report:May")')).toBe("report for May");
  const schemas = await postgres.sql("SELECT 1 FROM pg_namespace WHERE nspname = 'bullmq'");
  expect(schemas).toHaveLength(1);

  await Promise.all([one, other].map((app) => app.evaluate("worker.close()")));
  await one.evaluate('reports.add("monthly", { month: "June" }).then(() => 0)');
  for (const { program } of [one, other]) {
    expect(program.stderr).toBe("");
    program.signal("SIGTERM");
    await program.exited;
  }
  const next = launch();
  await expect.poll(() => next.evaluate('cache.get("report:June")'), poll).toBe("report for June");
});
