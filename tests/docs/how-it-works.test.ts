/** Keeps the list of what ringcache does to its process complete, as far as the process can observe it. */
import { expect, onTestFinished, test } from "vitest";
import { sectionOf } from "../support/runbook.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { projectOf, RecipeProcess } from "./recipes/recipe-process.ts";

/** Returns the names of the events that get listeners during `setup`, and of the functions that it replaces. */
async function changesOf(setup: string, env: string[] = []): Promise<string[]> {
  const project = projectOf(`import { Module } from "node:module"; import pg from "pg";
    // Loading this module makes Node.js wrap its own process.chdir.
    import "node:worker_threads";
    const functionsOf = (object) => Object.entries(Object.getOwnPropertyDescriptors(object))
      .filter(([, { value }]) => typeof value === "function").map(([name, { value }]) => [name, value]);
    const observe = () => [
      ...process.eventNames().flatMap((name) => process.rawListeners(name).map((listener) => [name, listener])),
      ...[process, Module, Module.prototype, pg.Client.prototype, pg.Pool.prototype].flatMap(functionsOf),
    ];
    const before = new Set(observe().map(([, value]) => value));
    ${setup}
    const changes = [...new Set(observe().filter(([, value]) => !before.has(value)).map(([name]) => name))].sort();
    console.log(JSON.stringify(changes));`);
  return JSON.parse(await new RecipeProcess(project, env).output());
}

const unnamedIn = (heading: string, names: string[]): string[] =>
  names.filter(
    (name) => !new RegExp(`[\`.]${name}\``).test(sectionOf("explanation/how-it-works.md", heading)),
  );

const listeners = ["SIGHUP", "SIGINT", "SIGTERM", "SIGUSR2", "exit", "newListener"];

test("the page names every listener that sharedCache adds, and it replaces no function before a signal", async () => {
  const changes = await changesOf(`const { sharedCache } = await import("ringcache");
    await sharedCache({ coordination: "./.ringcache" }).bindToProcess();`);
  expect(changes).toEqual(listeners);
  expect(unnamedIn("What it does to your process", changes)).toEqual([]);
});

test("the page names every function that the flag wraps", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const changes = await changesOf(
    `await import("ringcache/postgres/register");
    await new pg.Pool({ connectionString: process.env.DATABASE_URL }).on("error", () => {}).query("SELECT 1");`,
    [`DATABASE_URL=${postgres.url}`],
  );
  const wrapped = changes.filter((name) => !listeners.includes(name));
  expect(wrapped).toEqual(["_connect", "_pulseQueryQueue", "connect", "emit", "end", "query", "require"]);
  expect(unnamedIn("The hooks in pg", wrapped)).toEqual([]);
});
