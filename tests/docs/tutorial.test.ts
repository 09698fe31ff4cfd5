/**
 * Follows docs/start/tutorial.md with the page's own files and commands. Only the ports differ, and the packages are linked
 * instead of installed, so their commands run without `npx`. `tests/package` covers the installation.
 */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { createCache } from "../../src/index.ts";
import { fetchWithToken } from "../http/dashboard/application.ts";
import { freePort } from "../support/free-port.ts";
import { Program } from "../support/processes/node-process.ts";
import { Shell } from "../support/runbook.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { installProject, root } from "../support/upstream.ts";

const page = readFileSync(join(root, "docs/start/tutorial.md"), "utf8");
const waitMs = 90_000;

/** Executes the page's `sh` blocks in order, in a folder of its own. */
class Tutorial {
  readonly dir = mkdtempSync(join(tmpdir(), "tutorial-"));
  readonly shell = new Shell(this.dir);
  readonly blocks = [...page.matchAll(/^```sh\n(.*?)\n```$/gms)].map(([, block]) => block!);

  install(): void {
    const tools = join(installProject("tests/support/projects/deployment-tools", "tutorial"), "node_modules");
    const packages: Record<string, string> = {
      fastify: join(root, "node_modules/fastify"),
      pm2: join(tools, "pm2"),
      ringcache: root,
    };
    mkdirSync(join(this.dir, "node_modules"));
    for (const specifier of /^npm install (.*)$/m.exec(this.blocks.shift()!)![1]!.split(" ")) {
      const name = basename(specifier);
      symlinkSync(packages[name]!, join(this.dir, "node_modules", name));
    }
    for (const [, name, code] of page.matchAll(/Save this as\s`(\S+)`:\n\n```js\n(.*?)^```$/gms))
      writeFileSync(join(this.dir, name!), code!);
    this.shell.placeholders["npx "] = "";
    Object.assign(this.shell.env, {
      PATH: `${join(tools, ".bin")}:${this.shell.env.PATH}`,
      PM2_HOME: join(this.dir, "pm2"),
      // PM2 would look for updates otherwise.
      PM2_DISCRETE_MODE: "true",
      PM2_DISABLE_VERSION_CHECK: "true",
    });
    onTestFinished(() => this.shell.run("pm2 kill").then(() => rmSync(this.dir, { recursive: true })));
  }

  usePort(port: number | string): void {
    this.shell.env.PORT = String(port);
    this.shell.placeholders[":3000/"] = `:${port}/`;
  }

  /** Returns the output of each command in the next block. */
  async runNext(): Promise<string[]> {
    const outputs: string[] = [];
    for (const line of this.blocks.shift()!.split("\n")) outputs.push(await this.shell.succeed(line));
    return outputs;
  }

  /** Runs a server on a free port, as in another terminal. Resolves when it has printed its URL. */
  async serve(command = this.blocks.shift()!) {
    const env = Object.entries({ ...this.shell.env, PORT: "0", RINGCACHE_HTTP: "127.0.0.1:0" });
    const script = `cd "$0" && exec ${this.shell.filled(command)}`;
    const launcher = ["env", "-i", ...env.map((pair) => pair.join("=")), "sh", "-c", script, this.dir];
    const program = new Program([], undefined, launcher);
    onTestFinished(() => program.kill().then(() => {}));
    const url = await program.until(() => /(http:\S+)\n/.exec(program.stdout)?.[1], command, waitMs);
    const interrupt = async (): Promise<void> => {
      program.signal("SIGINT");
      expect(await program.exited).toEqual({ code: 0, signal: null });
    };
    return { url: new URL(url), interrupt };
  }

  /** Waits until PM2 has four processes, `count` of which are not in `before`. Returns their IDs. */
  newProcesses(count: number, before: readonly string[] = []): Promise<string[]> {
    return vi.waitFor(async () => {
      const pids = (await this.shell.succeed("pm2 pid shop")).match(/^[1-9]\d*$/gm) ?? [];
      expect(pids).toHaveLength(4);
      expect(pids.filter((pid) => !before.includes(pid))).toHaveLength(count);
      return pids;
    }, waitMs);
  }

  /** A reader pauses between steps. The test waits instead, because a value loaded during a move may not be stored. */
  async balanced(members: number, coordination = join(this.dir, ".ringcache")): Promise<void> {
    const observer = await createCache({ coordination, role: "client" });
    try {
      await vi.waitFor(async () => {
        const status = observer.node.status();
        expect(status.members.map(({ partitions }) => partitions > 0)).toEqual(Array(members).fill(true));
        expect(status.unsettled_partitions).toBe(0);
        await this.shell.succeed("curl -sf 127.0.0.1:3000/version");
      }, waitMs);
    } finally {
      await observer.close();
    }
  }
}

async function cacheQuery(tutorial: Tutorial): Promise<void> {
  const app = await tutorial.serve();
  tutorial.usePort(app.url.port);
  const [first, second, update, third] = (await tutorial.runNext()).map((text) => JSON.parse(text));
  expect(second).toEqual(first);
  expect(update).toEqual({ invalidated: true });
  expect(Date.parse(third.loadedAt)).toBeGreaterThan(Date.parse(first.loadedAt));
  await app.interrupt();
}

async function runFourProcesses(tutorial: Tutorial): Promise<void> {
  tutorial.usePort(await freePort());
  await tutorial.runNext();
  await tutorial.balanced(4);
  expect(await tutorial.runNext()).toEqual(["", "all cached\n"]);
  expect(readFileSync(join(tutorial.dir, "before.txt"), "utf8").match(/loadedAt/g)).toHaveLength(100);
}

async function killProcess(tutorial: Tutorial): Promise<void> {
  const before = await tutorial.newProcesses(4);
  await tutorial.runNext();
  // Until PM2 notices the crash, it may pass a connection to the dead process.
  await tutorial.newProcesses(1, before);
  expect(await tutorial.runNext()).toEqual(["all cached\n"]);
  await tutorial.balanced(4);
}

async function watchAndDeploy(tutorial: Tutorial): Promise<void> {
  const dashboard = await tutorial.serve();
  expect(await (await fetch(dashboard.url)).text()).toContain("<html");
  await expect
    .poll(async () => (await fetchWithToken(dashboard.url, "namespaces")).text())
    .toContain('"products"');
  // A member that answers slowly causes a temporary warning, and with it ATTENTION.
  expect(await tutorial.runNext()).toEqual([
    expect.stringMatching(/healthy|ATTENTION/),
    expect.stringContaining('{"id":"1","loadedAt":'),
  ]);

  const before = await tutorial.newProcesses(4);
  await tutorial.runNext();
  await tutorial.newProcesses(4, before);
  expect(await tutorial.runNext()).toEqual(["version 2", "all cached\n"]);
  // The old processes exit by themselves, not at PM2's kill timeout.
  const log = () => readFileSync(join(tutorial.dir, "pm2/pm2.log"), "utf8");
  await expect.poll(() => log().match(/exited with code \[0\] via signal \[SIGINT\]/g)).toHaveLength(4);
  await dashboard.interrupt();
}

/** A fifth process, which has only the database in common with the others, stands in for the second machine. */
async function useSeveralMachines(tutorial: Tutorial, databaseUrl: string): Promise<void> {
  await tutorial.runNext();
  tutorial.shell.env.DATABASE_URL = databaseUrl;
  tutorial.usePort(await freePort());
  await tutorial.runNext();
  const other = await tutorial.serve('env COORDINATION="$DATABASE_URL" node app.mjs');
  await tutorial.balanced(5, databaseUrl);
  const product = await (await fetch(`${other.url}products/1`)).text();
  expect(product).toContain("loadedAt");
  expect(await tutorial.shell.succeed("curl -s 127.0.0.1:3000/products/1")).toBe(product);
  await other.interrupt();
}

test("the tutorial's application keeps its entries through a crash and a deployment, and runs on PostgreSQL", {
  timeout: 600_000,
}, async () => {
  // Started first so that it stops last: without their store, nodes would wait for their drain timeout.
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const tutorial = new Tutorial();
  tutorial.install();
  await cacheQuery(tutorial);
  await runFourProcesses(tutorial);
  await killProcess(tutorial);
  await watchAndDeploy(tutorial);
  await useSeveralMachines(tutorial, postgres.url);
  await tutorial.runNext();
  expect(JSON.parse(await tutorial.shell.succeed("pm2 jlist"))).toEqual([]);
  // `tests/docs/shop.test.ts` runs the last block.
  expect(tutorial.blocks).toEqual(["npm run example -- examples/shop/main.mjs"]);
});
