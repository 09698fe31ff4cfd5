import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { Environment } from "../../config/variables/variable.ts";
import { withFiles } from "./environment.ts";
import { inputWarnings } from "./input-warnings.ts";
import { type CommandLine, parse } from "./parse.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-environment-"));
const secret = join(folder, "secret");
writeFileSync(secret, "hunter2\n");
afterAll(() => rmSync(folder, { recursive: true }));

function valuesOf(env: Environment) {
  const request = parse(["start"], withFiles(env));
  if (request.kind !== "run") throw new Error("not a command to run");
  return request.values;
}

test("a _FILE variable reads the value from a file and strips the trailing newline", () => {
  expect(valuesOf({ RINGCACHE_REDIS_PASSWORD_FILE: secret })["redis-password"]).toBe("hunter2");
  expect(
    valuesOf({ RINGCACHE_REDIS_PASSWORD_FILE: "", RINGCACHE_REDIS_PASSWORD: "x" })["redis-password"],
  ).toBe("x");
});

test("the _FILE variable of an option that takes a file yields the path, not the content", () => {
  expect(valuesOf({ RINGCACHE_USERS_FILE: secret }).users).toBe(secret);
});

test("an unreadable _FILE fails only the commands that use the option", () => {
  const none = join(folder, "none");
  expect(() => valuesOf({ RINGCACHE_NATS_FILE: none })).toThrow(/^Cannot read RINGCACHE_NATS_FILE: ENOENT/);
  expect(valuesOf({ RINGCACHE_URL_FILE: none }).node).toBe("node-1");
});

test("the error for an invalid _FILE doesn't reveal its content", () => {
  writeFileSync(secret, "nats://user:hunter2@host:port\n");
  let message = "";
  try {
    valuesOf({ RINGCACHE_NATS_FILE: secret });
  } catch (error) {
    message = String(error);
  }
  expect(message).toContain("RINGCACHE_NATS must be a NATS address");
  expect(message).not.toContain("hunter2");
});

test("a preceding line that Node has added to a variable's name is removed", () => {
  expect(valuesOf({ " \nRINGCACHE_NODE": "a", "# note\n\tRINGCACHE_ZONE": "z" })).toMatchObject({
    node: "a",
    zone: "z",
  });
  expect(valuesOf({ "# RINGCACHE_ZONE": "z" }).zone).toBe("");
});

test("a byte order mark from an environment file is not part of a variable's name", () => {
  expect(valuesOf({ "\uFEFFRINGCACHE_REDIS_PASSWORD": "pw" })["redis-password"]).toBe("pw");
  expect(valuesOf({ "\uFEFFRINGCACHE_USERS_FILE": secret }).users).toBe(secret);
  expect(valuesOf({ "\uFEFFRINGCACHE_NODE": "file", RINGCACHE_NODE: "real" }).node).toBe("real");
  expect(() =>
    inputWarnings(parse(["start"], {}) as CommandLine, { "\uFEFFRINGCACHE_MAXMEMORY": "1gb" }),
  ).toThrow(/^RINGCACHE_MAXMEMORY is unknown; did you mean RINGCACHE_MAX_MEMORY/);
});
