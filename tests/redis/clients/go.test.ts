/** Go clients: see `go/main.go`. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { beforeAllWith, runTool } from "../../support/requirements.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const program = pathOf(".artefacts/go-clients");
const cwd = pathOf("tests/redis/clients/go");

let subject: RedisSubject;

beforeAllWith(["go"], async () => {
  // Compiling takes far longer than the tests, so skip optimization and debug information.
  await runTool("go", ["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o", program, "."], {
    cwd,
  });
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());

test.for([
  ["go-redis", "works"],
  ["rueidis", "caches a value until another client changes it"],
])("%s %s, with one node and with the cluster", ([client]) => {
  const ports = [subject.ports[0], subject.ports[1], subject.clusterPorts[0]].map(String);
  const { status, stdout, stderr } = spawnSync(program, [client!, ...ports], {
    encoding: "utf8",
    timeout: 60_000,
  });
  expect({ status, stdout, stderr }).toEqual({ status: 0, stdout: "ok\n", stderr: "" });
});
