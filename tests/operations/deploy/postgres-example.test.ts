/** `examples/postgres` without Docker: its files are checked, and its application runs as processes. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { parse as parseYaml } from "yaml";
import { parsePostgresUrl } from "../../../src/coordination/postgres/url.ts";
import { Program } from "../../support/processes/node-process.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";

interface Service {
  readonly build: { context: string; dockerfile: string };
  readonly environment: Record<string, string>;
}

const example = fileURLToPath(new URL("../../../examples/postgres", import.meta.url));
const read = (name: string): string => readFileSync(join(example, name), "utf8");

test("the Compose file has PostgreSQL and three instances that can log in to it and be built", () => {
  const { services } = parseYaml(read("compose.yaml"), { merge: true }) as {
    services: Record<string, Service>;
  };
  const { postgres, ...instances } = services;
  expect(Object.keys(instances)).toEqual(["app-1", "app-2", "app-3"]);
  const { POSTGRES_USER: user, POSTGRES_PASSWORD: password, POSTGRES_DB: database } = postgres!.environment;
  const copied = [...read("Dockerfile").matchAll(/^COPY (?!--from)(.*) \S+$/gm)].flatMap(([, paths]) =>
    paths!.split(" "),
  );
  expect(read("Dockerfile.dockerignore").split("\n")).toEqual(
    expect.arrayContaining(copied.map((path) => `!${path}`)),
  );
  for (const { build, environment } of Object.values(instances)) {
    const servers = [{ host: "postgres", port: 5432 }];
    expect(parsePostgresUrl(environment.DATABASE_URL!)).toMatchObject({ servers, user, password, database });
    expect(
      [build.dockerfile, ...copied].filter((path) => !existsSync(join(example, build.context, path))),
    ).toEqual([]);
  }
});

async function startInstances() {
  const server = await PostgresServer.start();
  const flags = JSON.parse(/^CMD (.*)/m.exec(read("Dockerfile"))![1]!).slice(1, -1);
  const launcher = ["env", `NODE_OPTIONS=${flags.join(" ")}`, `DATABASE_URL=${server.url}`, "PORT=0"];
  const instances = [1, 2, 3].map(() => new Program([], join(example, "app.mjs"), launcher));
  onTestFinished(async () => {
    await Promise.all(instances.map((instance) => instance.kill()));
    await server.stop();
  });
  const ports = await Promise.all(
    instances.map((one) => one.until(() => /port (\d+)/.exec(one.stdout)?.[1], "it listens", 120_000)),
  );
  return { server, instances, ports };
}

test("three instances see each other's writes and a change in psql, and keep results through a graceful stop and a crash", async (context) => {
  needsPrograms(context, "postgres");
  const { server, instances, ports } = await startInstances();
  const user = async (index: number, init?: RequestInit): Promise<unknown> =>
    (await fetch(`http://127.0.0.1:${ports[index]}/users/1`, init)).json();
  const untilCached = async (index = 1): Promise<void> => {
    const hits = async (): Promise<number> =>
      (
        (await (await fetch(`http://127.0.0.1:${ports[index]}/statements`)).json()) as { hits: number }[]
      ).reduce((sum, each) => sum + each.hits, 0);
    const before = await hits();
    await expect.poll(() => user(index).then(hits)).toBeGreaterThan(before);
  };
  expect(await user(1)).toBeNull();
  await untilCached();
  const saved = await user(0, { method: "PUT", body: "Alice" });
  expect(saved).toEqual({ name: "Alice" });
  expect([await user(1), await user(2)]).toEqual([saved, saved]);
  await untilCached();

  const [, statement] = /psql -U app -c "(.+)"/.exec(read("compose.yaml"))!;
  await server.run("psql", "-c", statement!, server.url);
  // The promise holds for reads that start more than a second after the commit.
  await sleep(1_010);
  const changed = await user(0);
  expect(changed).toEqual({ name: "Bob" });
  expect([await user(1), await user(2)]).toEqual([changed, changed]);

  // After a change that the log doesn't show, only the cached results have the previous name.
  for (const index of [0, 2]) await untilCached(index);
  await server.sql(
    "UPDATE users SET name = ''; DELETE FROM ringcache.ringcache_changes WHERE xid = pg_current_xact_id()",
  );
  for (const index of [0, 2]) await expect.poll(() => user(index)).toEqual(changed);

  instances[0]!.signal("SIGTERM");
  expect(await instances[0]!.exited).toEqual({ code: 0, signal: null });
  await instances[1]!.kill();
  await expect.poll(() => user(2)).toEqual(changed);
});

test("with PostgreSQL stopped, the instances give up their handover on SIGTERM, and name the cause", async (context) => {
  needsPrograms(context, "postgres");
  const { server, instances } = await startInstances();
  await server.terminate();
  for (const instance of instances) instance.signal("SIGTERM");
  for (const instance of instances) {
    expect(await instance.exited).toEqual({ code: 0, signal: null });
    expect(instance.stderr).toMatch(/gave up.*PostgreSQL at \S+ is unreachable/);
    expect(instance.stderr).not.toContain("drainTimeoutMs");
  }
});
