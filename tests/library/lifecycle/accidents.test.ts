/** A mistake in a deployment neither loses the cache, nor selects another one. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { sharedCache } from "../../../src/index.ts";
import { Program } from "../../support/processes/node-process.ts";
import { startNatsStore, startPostgresStore } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

let home: string;
let project: string;

beforeEach(() => {
  home = realpathSync(mkdtempSync(join(tmpdir(), "ringcache-accidents-")));
  project = join(home, "shop");
  mkdirSync(join(project, "node_modules"), { recursive: true });
  symlinkSync(fileURLToPath(new URL("../../..", import.meta.url)), join(project, "node_modules/ringcache"));
  writeFileSync(join(project, "package.json"), "{}");
  onTestFinished(() => rmSync(home, { recursive: true }));
});

function track<P extends Program>(program: P): P {
  onTestFinished(async () => void (await program.kill()));
  return program;
}

const start = (options: Record<string, unknown>, launcher?: string[]) =>
  track(new SharedProcess(options, launcher));

let scripts = 0;
/** Runs a script of the project in the working directory `cwd`. */
function script(cwd: string, code: string): Program {
  const file = join(project, `script-${++scripts}.mjs`);
  writeFileSync(file, `import { sharedCache } from "ringcache"; ${code}`);
  return track(new Program([cwd], file, ["sh", "-c", 'cd "$2" && exec "$0" "$1"']));
}

async function outputOf(program: Program): Promise<string> {
  expect((await program.exited).code, program.stderr).toBe(0);
  return program.stdout.trim();
}

describe("bindToProcess", () => {
  test("rejects with a mistyped store password", async () => {
    const store = await startPostgresStore();
    onTestFinished(() => store.stop());
    const coordination = Object.assign(new URL(store.url), { password: "mistyped" }).href;
    await expect(start({ coordination }).ready()).rejects.toMatchObject({ code: "COORDINATION_REFUSED" });
  });

  test("rejects if the data folder can't be created", async () => {
    const app = start({
      coordination: join(home, "store"),
      data: { dir: join(project, "package.json/data") },
    });
    await expect(app.ready()).rejects.toThrow("ENOTDIR");
  });

  test("waits out an outage only in a process that keeps state in the cache", async () => {
    const store = await startNatsStore();
    onTestFinished(() => store.stop());
    await store.terminate();
    const options = { coordination: store.url };
    const stateful = [start(options), start(options), start({ ...options, redis: true })];
    await stateful[0]!.run('await import("ringcache/session")');
    await stateful[1]!.run('await import("ringcache/store")');
    const bind = "seen.bound = cache.bindToProcess().then(() => (seen.isBound = true))";
    for (const app of stateful) await app.run(bind);
    await start(options).ready();
    for (const app of stateful) {
      await expect(app.run("await cache.get('key')")).rejects.toMatchObject({ code: "NOT_READY" });
      expect(await app.run("return seen.isBound === true")).toBe(false);
    }
    await store.restart();
    for (const app of stateful) await app.run("await seen.bound; await cache.set('key', 1)");
  });

  test("lets a process with sessions replace the one that has locked its data folder", async () => {
    const options = { coordination: join(home, "store"), node: "web", data: { dir: join(home, "data") } };
    const old = await start(options).ready();
    await old.fill(50);
    const fresh = start(options);
    await fresh.run('await import("ringcache/session"); await cache.bindToProcess()');
    old.signal("SIGTERM");
    await fresh.run("await cache.whenJoined()");
    expect(await fresh.count(50)).toBe(50);
  });
});

describe("the environment", () => {
  test("RINGCACHE_PLATFORM names the cluster, unless platform is given", async () => {
    const coordination = join(home, "store");
    const staging = ["env", "RINGCACHE_PLATFORM=staging"];
    await start({ coordination }).fill(1);
    await start({ coordination, platform: "staging" }).fill(2);
    await start({ coordination, platform: "preview" }).fill(3);
    expect(await start({ coordination }, staging).count(3)).toBe(2);
    expect(await start({ coordination, platform: "preview" }, staging).count(3)).toBe(3);
  });

  test("a misspelled RINGCACHE_PLATFORM is refused, unless platform is given", () => {
    vi.stubEnv("RINGCACHE_PLATFROM", "staging");
    onTestFinished(() => void vi.unstubAllEnvs());
    const coordination = join(home, "store");
    expect(() => sharedCache({ coordination })).toThrow("did you mean RINGCACHE_PLATFORM?");
    return sharedCache({ coordination, platform: "staging" }).close();
  });
});

describe("a script that runs from another directory", () => {
  const open = 'const cache = sharedCache({ coordination: "./.ringcache", data: { dir: "./data" } });';
  const remove = `${open} console.log(await cache.delete("key"))`;

  async function startApp(cwd: string): Promise<void> {
    const app = script(cwd, `${open} await cache.set("key", 1); console.log("set"); process.stdin.resume()`);
    await app.until(() => app.stdout.includes("set") || undefined, "the key is set", 60_000);
  }

  async function failureOf(program: Program): Promise<string> {
    expect((await program.exited).code).toBe(1);
    return program.stderr;
  }

  test("reaches the application's cache and data folder", async () => {
    await startApp(project);
    expect(await outputOf(script(home, remove))).toBe("true");
    expect([".ringcache", "data"].filter((name) => existsSync(join(home, name)))).toEqual([]);
  });

  test("fails if the project has no cache, or both places have one", async () => {
    expect(await failureOf(script(home, remove))).toContain(`neither exists: run the process in ${project}`);
    await startApp(project);
    mkdirSync(join(home, ".ringcache"), { mode: 0o700 });
    expect(await failureOf(script(home, remove))).toContain("both exist");
  });

  test.each([
    [
      "already has the folders",
      () => [".ringcache", "data"].map((name) => mkdirSync(join(home, name), 0o700)),
    ],
    ["is the root of a workspace", () => writeFileSync(join(home, "package.json"), "{}")],
  ])("uses its working directory if that %s", async (_, prepare) => {
    prepare();
    await startApp(home);
    expect(await outputOf(script(home, remove))).toBe("true");
    expect(existsSync(join(project, ".ringcache"))).toBe(false);
  });
});
