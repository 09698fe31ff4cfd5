/**
 * Tests that need the built program in its own process; `npm test` builds it first. `run.test.ts` tests the
 * commands.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { StoreService } from "../../tests/support/node/store-service.ts";
import { PseudoTerminal } from "../../tests/support/processes/pseudo-terminal.ts";
import { needsPrograms } from "../../tests/support/requirements.ts";
import { systemRuntime } from "../base/runtime.ts";
import { type HttpApi, startHttp } from "../http/server.ts";
import { silentLog } from "../telemetry/log.ts";

const program = fileURLToPath(new URL("../../dist/cli/main.js", import.meta.url));

interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Keeps the developer's own RINGCACHE_ variables away from the program. */
function cleanEnv(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("RINGCACHE_")));
}

async function run(
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
  input: string | Buffer = "",
): Promise<Ended> {
  const child = spawn(process.execPath, [program, ...args], { env: { ...cleanEnv(), ...env } });
  const output = { stdout: "", stderr: "" };
  // latin1 maps each byte to one character, which preserves binary values.
  child.stdout.setEncoding(args.includes("--raw") ? "latin1" : "utf8").on("data", (text: string) => {
    output.stdout += text;
  });
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    output.stderr += text;
  });
  child.stdin.on("error", () => {});
  child.stdin.end(input);
  const [code] = (await once(child, "close")) as [number | null];
  return { code, ...output };
}

let http: HttpApi;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  if (!existsSync(program)) throw new Error("dist is missing: run `npm run build` first");
  const service = new StoreService(systemRuntime);
  http = await startHttp({ host: "127.0.0.1", port: 0, service, log: silentLog, runtime: systemRuntime });
  env = { RINGCACHE_URL: `http://127.0.0.1:${http.port}` };
});
afterAll(() => http.close());

test("--version prints the version of the package", async () => {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  const { version } = JSON.parse(manifest) as { version: string };
  expect(await run(["--version"])).toEqual({ code: 0, stdout: `${version}\n`, stderr: "" });
});

test("dev exits with code 2 if its ports would exceed 65535", async () => {
  const { code, stdout, stderr } = await run(["dev", "--http", ":65535"]);
  expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
  expect(stderr).toBe("ringcache: --http 65535 leaves no room for 3 ports.\n");
});

test("get prints a large value without truncating it", async () => {
  const value = "0123456789".repeat(10_000);
  await run(["set", "large", value], env);
  expect((await run(["get", "large"], env)).stdout).toBe(`${value}\n`);
});

test("a binary value round-trips through set from stdin and get --raw", async () => {
  const value = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  expect(await run(["set", "bytes", "-", "--ttl", "60"], env, value)).toMatchObject({ code: 0 });
  expect((await run(["get", "bytes", "--raw"], env)).stdout).toBe(value.toString("latin1"));
});

test("get escapes control characters on a terminal, but not with --raw or to a pipe", async (context) => {
  needsPrograms(context, "script");
  const value = "\x1b]0;owned\x07\tline\nnext\u009b2J\u202e";
  expect((await run(["set", "evil", value], env)).code).toBe(0);
  const url = ["--url", `http://127.0.0.1:${http.port}`];
  const shown = new PseudoTerminal(["get", "evil", ...url], 120, 20);
  await shown.exited;
  expect(shown.stdout).toContain("\\u001b]0;owned\\u0007\tline\r\nnext\\u009b2J\\u202e\r\n");
  const raw = new PseudoTerminal(["get", "evil", "--raw", ...url], 120, 20);
  await raw.exited;
  expect(raw.stdout).toContain("\x1b]0;owned\x07");
  expect((await run(["get", "evil"], env)).stdout).toBe(`${value}\n`);
});
