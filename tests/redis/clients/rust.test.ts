/** redis-rs: see `rust/src/main.rs`. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { beforeAllWith, runTool } from "../../support/requirements.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const target = pathOf(".artefacts/rust");
const cwd = pathOf("tests/redis/clients/rust");

let subject: RedisSubject;

beforeAllWith(["cargo"], async () => {
  await runTool("cargo", ["build", "--quiet", "--locked", "--target-dir", target], { cwd });
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());

test("redis-rs works with one node and with the cluster", () => {
  const ports = [subject.ports[0], subject.ports[1], subject.clusterPorts[0]].map(String);
  const { status, stdout, stderr } = spawnSync(`${target}/debug/clients`, ports, {
    encoding: "utf8",
    timeout: 60_000,
  });
  expect({ status, stdout, stderr }).toEqual({ status: 0, stdout: "ok\n", stderr: "" });
});
