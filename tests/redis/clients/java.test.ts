/** Java clients: see `java/Clients.java`. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { beforeAllWith, runTool } from "../../support/requirements.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const packages = pathOf(".artefacts/java");
const cwd = pathOf("tests/redis/clients/java");

let subject: RedisSubject;

beforeAllWith(["mvn"], async () => {
  await runTool("mvn", ["-q", "-B", "dependency:copy-dependencies", `-DoutputDirectory=${packages}`], {
    cwd,
  });
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());

function expectToPass(client: string): void {
  const ports = [subject.ports[0], subject.ports[1], subject.clusterPorts[0]].map(String);
  const args = ["-XX:TieredStopAtLevel=1", "-cp", `${packages}/*`, "Clients.java", client, ...ports];
  const { status, stdout, stderr } = spawnSync("java", args, { cwd, encoding: "utf8", timeout: 80_000 });
  expect({ status, stdout }, stderr).toEqual({ status: 0, stdout: "ok\n" });
}

test.for(["Jedis", "Lettuce", "Redisson"])("%s works with one node and with the cluster", (client) =>
  expectToPass(client),
);

test("Redisson's map cache reports every expiry to a listener on another node", () =>
  expectToPass("RMapCache"));

test("Redisson's map cache stores and reads 5,000 entries at once", () => expectToPass("large maps"));
