/**
 * An application that calls every method of the package once, and then at random from the first line that it reads until the
 * second. It then closes its cache and prints the workload's findings. Arguments: the entry point, its options, and the URL of a database.
 */
import { once } from "node:events";
import pg from "pg";
import { createCache, sharedCache } from "ringcache";
import * as keyv from "ringcache/keyv";
import * as next from "ringcache/next";
import * as postgres from "ringcache/postgres";
import * as rateLimit from "ringcache/rate-limit";
import * as session from "ringcache/session";
import * as store from "ringcache/store";
import * as undici from "ringcache/undici";
import * as unstorage from "ringcache/unstorage";
import { adapterCallsOf, databaseCallsOf } from "../../simulation/calls/adapter-calls.ts";
import {
  hotReadsOf,
  libraryCallsOf,
  nodeCallsOf,
  processCallsOf,
} from "../../simulation/calls/library-calls.ts";
import { keysOf, Workload } from "../../simulation/calls/workload.ts";

const [entryPoint, options, url] = process.argv.slice(2);
const adapters = { keyv, next, rateLimit, session, store, undici, unstorage };
const workload = new Workload({ after: (ms, fn) => setTimeout(fn, ms), random: Math.random }, 5_000);
const keys = keysOf(Math.random);
const cache = await { createCache, sharedCache }[entryPoint](JSON.parse(options));
const pool = new pg.Pool({ connectionString: url });
const stages = [processCallsOf(cache), databaseCallsOf(adapters, cache, keys, { postgres, pg, url, pool })];
const calls = {
  ...libraryCallsOf(cache, keys),
  ...adapterCallsOf(adapters, cache, keys, Date.now),
  ...(entryPoint === "createCache" && nodeCallsOf(cache, keys)),
  ...stages[1].repeated,
};

// Starting and stopping have limits of their own, of a minute or more.
for (const { first } of stages)
  for (const [name, call] of Object.entries(first)) await workload.run(name, call, 60_000);
for (const [name, call] of Object.entries(calls)) await workload.run(name, call);
const failed = Object.keys(calls).filter((name) => !workload.succeeded.has(name));
console.log("ready");

await once(process.stdin, "data");
workload.repeat(hotReadsOf(cache, keys), 25);
workload.repeat(calls, 25);

const [line] = await once(process.stdin, "data");
workload.stop();
while (!workload.isIdle) await new Promise((resolve) => setTimeout(resolve, 50));
for (const { last } of stages.toReversed()) {
  for (const [name, call] of Object.entries(last))
    if (name !== "QueryCache.uninstall" || String(line).startsWith("last"))
      await workload.run(name, call, 60_000);
}
const neverSucceeded = failed.filter((name) => !workload.succeeded.has(name));
console.log(JSON.stringify({ violations: [...new Set(workload.violations)], neverSucceeded }));
process.exit(0);
