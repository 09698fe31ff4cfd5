/** Python packages: see `packages.py`. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { beforeAllWith, runTool } from "../../support/requirements.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const packages = pathOf(".artefacts/python");

let subject: RedisSubject;

beforeAllWith(["pip3"], async () => {
  const list = pathOf("tests/redis/clients/python-packages.txt");
  await runTool("python3", [
    "-m",
    "pip",
    "install",
    "--quiet",
    "--upgrade",
    "--no-compile",
    "--target",
    packages,
    "-r",
    list,
  ]);
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());

test("redis-py's locks, django-redis, Flask-Limiter, cashews and aiocache work over several nodes", () => {
  const { status, stdout, stderr } = spawnSync(
    "python3",
    [pathOf("tests/redis/clients/packages.py"), String(subject.ports[0]), String(subject.ports[1])],
    { env: { ...process.env, PYTHONPATH: packages }, encoding: "utf8", timeout: 60_000 },
  );
  expect(status, stderr).toBe(0);
  expect(stdout.trim().split("\n")).toEqual([
    "redis_py",
    "django_redis",
    "flask_limiter",
    "cashews",
    "aiocache",
  ]);
});
