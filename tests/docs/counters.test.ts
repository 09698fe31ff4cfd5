/** `examples/counters` with default settings, through what `docs/guides/owned-state.md` says it survives. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { root } from "../../site/pages.ts";
import { partitionOf, slotOf } from "../../src/ring/index.ts";
import { Program } from "../support/processes/node-process.ts";
import { needsPrograms } from "../support/requirements.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { PostgresServer } from "../support/servers/postgres.ts";

const partitionCount = 64;
const keys = Array.from({ length: 100 }, (_, i) => `counter_${i}`);
type Counts = Record<string, number>;

const countsOf = (count: (key: string) => number): Counts =>
  Object.fromEntries(keys.map((key) => [key, count(key)]));

class Instance extends Program {
  readonly requests = new Set<Promise<unknown>>();

  constructor(env: readonly string[]) {
    super([], join(root, "examples/counters/app.mjs"), ["env", "PORT=0", ...env]);
    onTestFinished(async () => void (await this.kill()));
  }

  port(): Promise<string> {
    return this.until(() => /port (\d+)/.exec(this.stdout)?.[1], "it listens", 120_000);
  }

  async count(key: string, method = "GET"): Promise<number> {
    const request = this.#request<{ count: number }>(`/counters/${key}`, method);
    this.requests.add(request);
    return (await request.finally(() => this.requests.delete(request))).count;
  }

  async counts(method = "GET"): Promise<Counts> {
    const counts: Counts = {};
    for (const key of keys) counts[key] = await this.count(key, method);
    return counts;
  }

  async partitions(): Promise<number[]> {
    return (await this.#request<{ partitions: number[] }>("/status", "GET")).partitions;
  }

  async stop(): Promise<void> {
    this.signal("SIGTERM");
    expect(await this.exited, this.stderr).toEqual({ code: 0, signal: null });
  }

  async #request<T>(path: string, method: string): Promise<T> {
    const response = await fetch(`http://127.0.0.1:${await this.port()}${path}`, { method });
    const body = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${body}`);
    return JSON.parse(body);
  }
}

class Deployment {
  /** Those that receive requests, oldest first. */
  readonly instances: Instance[] = [];
  readonly database: PostgresServer;
  readonly coordination: string;
  readonly #env: readonly string[];

  static async create(store: string, ...env: string[]): Promise<Deployment> {
    const database = await PostgresServer.start();
    onTestFinished(() => database.stop());
    if (store === "PostgreSQL") return new Deployment(database, database.url, env);
    const nats = await startNatsServer();
    onTestFinished(() => nats.stop());
    return new Deployment(database, nats.url, [...env, `COORDINATION=${nats.url}`]);
  }

  private constructor(database: PostgresServer, coordination: string, env: readonly string[]) {
    this.database = database;
    this.coordination = coordination;
    this.#env = [`DATABASE_URL=${database.url}`, ...env];
  }

  spawn(...env: string[]): Instance {
    return new Instance([...this.#env, ...env]);
  }

  async add(...started: Instance[]): Promise<void> {
    await Promise.all(started.map((one) => one.port()));
    this.instances.push(...started);
  }

  /** Starts four instances at once. With a `prefix`, they have fixed names. */
  async start(prefix?: string): Promise<void> {
    await this.add(...[1, 2, 3, 4].map((i) => this.spawn(...(prefix ? [`NODE_ID=${prefix}-${i}`] : []))));
    await this.balanced();
  }

  async balanced(): Promise<void> {
    const shares = () => Promise.all(this.instances.map(async (one) => (await one.partitions()).length));
    await expect.poll(shares).toEqual(this.instances.map(() => partitionCount / this.instances.length));
  }

  async stop(): Promise<void> {
    await Promise.all(this.instances.splice(0).map((one) => one.stop()));
  }

  async kill(): Promise<void> {
    const killed = this.instances.splice(0);
    // Paused first, so that none sees another one die.
    for (const one of killed) one.signal("SIGSTOP");
    await Promise.all(killed.map((one) => one.kill()));
  }

  counts(method = "GET"): Promise<Counts> {
    return this.instances[0]!.counts(method);
  }

  async saved(): Promise<Counts> {
    const rows = await this.database.sql<{ counts: Counts }>("SELECT counts FROM counters");
    const saved: Counts = Object.assign({}, ...rows.map(({ counts }) => counts));
    return countsOf((key) => saved[key] ?? 0);
  }
}

/** Eight callers that increment every key through every instance. */
class Load {
  readonly acknowledged = countsOf(() => 0);
  readonly failures: { key: string; error: unknown }[] = [];
  readonly #callers: Promise<void>[];
  #calls = 0;
  #isWanted = true;

  constructor(instances: readonly Instance[]) {
    this.#callers = Array.from({ length: 8 }, () => this.#call(instances));
    onTestFinished(() => this.stop());
  }

  /** Resolves after two more calls for each key. */
  async progress(): Promise<void> {
    const wanted = this.#calls + 2 * keys.length;
    await expect.poll(() => this.#calls).toBeGreaterThan(wanted);
  }

  async stop(): Promise<void> {
    this.#isWanted = false;
    await Promise.all(this.#callers);
  }

  /** A failed call may have taken effect. */
  expectKeptIn(counts: Counts): void {
    for (const key of keys) {
      const failed = this.failures.filter((failure) => failure.key === key).length;
      expect(counts[key], key).toBeGreaterThanOrEqual(this.acknowledged[key]!);
      expect(counts[key], key).toBeLessThanOrEqual(this.acknowledged[key]! + failed);
    }
  }

  async #call(instances: readonly Instance[]): Promise<void> {
    for (let turn = 0; this.#isWanted; turn++) {
      const key = keys[this.#calls++ % keys.length]!;
      await instances[turn % instances.length]!.count(key, "POST").then(
        () => this.acknowledged[key]!++,
        (error) => this.failures.push({ key, error }),
      );
      // Paces the load, because test files share the cores.
      await sleep(10);
    }
  }
}

/** Leaves every counter at 2, of which 1 is saved, and takes an instance out of the deployment. */
async function withUnsavedIncrements(deployment: Deployment) {
  await deployment.start();
  await deployment.counts("POST");
  await deployment.stop();
  await deployment.start();
  expect(await deployment.counts("POST")).toEqual(countsOf(() => 2));
  expect(await deployment.saved()).toEqual(countsOf(() => 1));
  const victim = deployment.instances.pop()!;
  const partitions = await victim.partitions();
  const isVictims = (key: string): boolean => partitions.includes(partitionOf(slotOf(key), partitionCount));
  expect(keys.filter(isVictims)).not.toEqual([]);
  return { victim, partitions, isVictims };
}

describe.each(["NATS", "PostgreSQL"])("counters that coordinate through %s", (store) => {
  test("a rolling restart under load fails no call, and the totals are exact, also after all have stopped", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store);
    await deployment.start();
    const load = new Load(deployment.instances);
    for (const old of [...deployment.instances]) {
      await load.progress();
      await deployment.add(deployment.spawn());
      // As a load balancer would. The other instances keep calling its keys.
      deployment.instances.shift();
      await Promise.allSettled(old.requests);
      await old.stop();
    }
    await load.progress();
    await load.stop();
    expect(load.failures).toEqual([]);
    expect(await deployment.counts()).toEqual(load.acknowledged);

    await deployment.stop();
    expect(await deployment.saved()).toEqual(load.acknowledged);
    await deployment.start();
    expect(await deployment.counts()).toEqual(load.acknowledged);
  });

  test("stopping all processes under load loses no acknowledged increment", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store);
    await deployment.start();
    const load = new Load([...deployment.instances]);
    await load.progress();
    await deployment.stop();
    await load.stop();
    load.expectKeptIn(await deployment.saved());
  });

  test("kill -9 loses only the unsaved increments of the killed process", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store);
    const { victim, isVictims } = await withUnsavedIncrements(deployment);
    await victim.kill();
    await expect.poll(() => deployment.counts()).toEqual(countsOf((key) => (isVictims(key) ? 1 : 2)));
  });

  test("with write-through, neither kill -9 nor a pause under load loses an acknowledged increment", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store, "WRITE_THROUGH=1");
    await deployment.start();
    const load = new Load(deployment.instances);
    for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
      await load.progress();
      const victim = deployment.instances.shift()!;
      victim.signal(signal);
      await deployment.add(deployment.spawn());
      await deployment.balanced();
      victim.signal("SIGCONT");
    }
    await load.progress();
    await load.stop();
    load.expectKeptIn(await deployment.counts());
  });

  test("the late save of a paused and replaced process is rejected", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store);
    const { victim, partitions, isVictims } = await withUnsavedIncrements(deployment);
    victim.signal("SIGSTOP");
    await deployment.add(deployment.spawn());
    await deployment.balanced();
    await deployment.counts("POST");
    await deployment.counts("POST");
    victim.signal("SIGCONT");
    const rejected = () => victim.stderr.match(/\d+(?= has a newer owner, so its save was rejected)/g) ?? [];
    await expect.poll(() => new Set(rejected().map(Number))).toEqual(new Set(partitions));
    // Only the paused process has these counters at 2.
    const saved = await deployment.saved();
    expect(keys.filter((key) => isVictims(key) && saved[key] === 2)).toEqual([]);
    expect(await victim.counts()).toEqual(countsOf((key) => (isVictims(key) ? 3 : 4)));
  });

  test("after all processes are killed, new ones on the same machine serve, with or without the same names", async (context) => {
    needsPrograms(context, "postgres");
    const deployment = await Deployment.create(store, "WRITE_THROUGH=1");
    await deployment.start("app");
    await deployment.counts("POST");
    await deployment.kill();
    await deployment.start("app");
    expect(await deployment.counts("POST")).toEqual(countsOf(() => 2));

    await deployment.kill();
    await deployment.start();
    expect(await deployment.counts()).toEqual(countsOf(() => 2));
  });
});
