/** Runs a recipe as printed, in processes that share a working directory and therefore `./.ringcache`. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { expect, onTestFinished } from "vitest";
import { Program } from "../../support/processes/node-process.ts";
import { root } from "../../support/upstream.ts";

/** Follows the recipe, and evaluates each line of stdin in its scope. */
export const driver = `
(await import("node:readline")).createInterface(process.stdin).on("line", async (line) => {
  const [id, expression] = JSON.parse(line);
  console.log("result", id, JSON.stringify({ value: await eval("(async () => (" + expression + "))()") }));
});`;

export class RecipeProcess {
  readonly program: Program;
  #evaluations = 0;

  /** `env`: assignments such as `NAME=value`. */
  constructor(project: string, env: readonly string[] = []) {
    this.program = new Program([], join(project, "app.mjs"), [
      "env",
      ...env,
      "sh",
      "-c",
      'cd "$0" && exec "$@"',
      project,
    ]);
    onTestFinished(async () => void (await this.program.kill()));
  }

  /** What the recipe itself has printed, once it has run to its end. */
  async output(): Promise<string> {
    await this.evaluate("0");
    return this.program.stdout.replace(/^result .*\n/gm, "");
  }

  async evaluate<T>(expression: string): Promise<T> {
    const id = this.#evaluations++;
    this.program.send(JSON.stringify([id, expression]));
    const find = () => new RegExp(`^result ${id} (.*)\n`, "m").exec(this.program.stdout)?.[1];
    return JSON.parse(await this.program.until(find, expression, 90_000)).value;
  }

  /** Serves the recipe's Express or Fastify `app`, and returns its origin. */
  async listen(): Promise<string> {
    const port = await this.evaluate(`new Promise((resolve) => {
      const server = app.listen({ port: 0, host: "127.0.0.1" }, () => resolve((app.server ?? server).address().port));
    })`);
    return `http://127.0.0.1:${port}`;
  }

  /** The number of operations that the application has passed to its node. */
  async operations(): Promise<number> {
    const lines = (await this.evaluate<string>("cache.metrics()")).matchAll(
      /^ringcache_operations_total\S* (\d+)$/gm,
    );
    return [...lines].reduce((sum, [, count]) => sum + Number(count), 0);
  }

  keys(of = "cache"): Promise<string[]> {
    return this.evaluate(`(await import('node:stream')).Readable.from(${of}.keys()).toArray()`);
  }
}

/** A folder with the recipe and the development dependencies, which exists until the test ends. */
export function projectOf(text: string): string {
  const project = mkdtempSync(join(tmpdir(), "recipe-"));
  onTestFinished(() => rmSync(project, { recursive: true }));
  const modules = join(project, "node_modules");
  mkdirSync(modules);
  for (const name of readdirSync(join(root, "node_modules")))
    symlinkSync(join(root, "node_modules", name), join(modules, name));
  symlinkSync(root, join(modules, "ringcache"));
  writeFileSync(join(project, "app.mjs"), transformSync(text, { loader: "ts" }).code + driver);
  return project;
}

export function twoProcesses(text: string): Promise<[RecipeProcess, RecipeProcess]> {
  return twoProcessesIn(projectOf(text));
}

/** Starts one after the other, and waits until no partition moves, because a value loaded during a move may not be stored. */
export async function twoProcessesIn(
  project: string,
  env: readonly string[] = [],
): Promise<[RecipeProcess, RecipeProcess]> {
  const start = async (): Promise<RecipeProcess> => {
    const started = new RecipeProcess(project, env);
    await started.evaluate("cache.whenJoined()");
    return started;
  };
  const [one, other] = [await start(), await start()];
  const isBalanced = `cache.status().then(({ members, unsettled_partitions }) =>
    unsettled_partitions === 0 && members.filter(({ partitions }) => partitions > 0).length === 2)`;
  for (const each of [one, other]) await expect.poll(() => each.evaluate(isBalanced)).toBe(true);
  return [one, other];
}

/** An expression for the entries of a recipe's session store, which the cache's own methods refuse. */
export const sessions =
  'cache.namespace("session", { [Symbol.for("ringcache.adapterOption")]: { holdsSessions: true } })';
