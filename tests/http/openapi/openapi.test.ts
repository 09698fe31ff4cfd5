/** Schemathesis generates valid and invalid requests from `/openapi.json`, and checks a real cluster's responses. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { afterAll, expect, test } from "vitest";
import { Program } from "../../support/processes/node-process.ts";
import { beforeAllWith, runTool } from "../../support/requirements.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url));
const packages = pathOf("../../../.artefacts/schemathesis");
let dev: Program;

beforeAllWith(["pip3"], async () => {
  const flags = ["--quiet", "--upgrade", "--no-compile", "--target", packages];
  await runTool("python3", ["-m", "pip", "install", ...flags, "-r", pathOf("requirements.txt")]);
  const ports = ["--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
  dev = new Program(["dev", "--nodes", "2", ...ports, "--slow-log-threshold", "0ms"]);
  await dev.until(() => dev.stdout.includes("Ctrl-C stops it") || undefined, "it serves", 30_000);
  const redis = new Redis(/redis:\/\/\S+/.exec(dev.stdout)![0]);
  await redis.pipeline().hset("h", "f", "v").sadd("s", "m").rpush("l", "m").zadd("z", 1, "m").exec();
  redis.disconnect();
});
afterAll(() => dev?.kill());

test("responses match the OpenAPI document, and no request causes a server error", async () => {
  const url = `${/http:\/\/127\.0\.0\.1:\d+/.exec(dev.stdout)![0]}/openapi.json`;
  const args = [
    "-m",
    "schemathesis.cli",
    "--config-file",
    pathOf("schemathesis.toml"),
    "run",
    "--no-color",
    url,
  ];
  const {
    code = 0,
    stdout,
    stderr,
  } = await promisify(execFile)("python3", args, { cwd: packages }).catch((error) => error);
  expect(code, stdout + stderr).toBe(0);
  expect(Number(/Tested: (\d+)/.exec(stdout)?.[1])).toBeGreaterThanOrEqual(28);
});
