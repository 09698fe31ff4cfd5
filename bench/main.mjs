/**
 *     npm run bench -- NAME [--json] [--rounds N] [--seconds S]
 *     npm run bench -- web [--json] [--rounds N] [--seconds S] [--delay] [--brief RE] [--stores RE] [--warm-up N] [--release FOLDER]
 *     npm run bench -- neighbours [--json] [--rounds N] [--seconds S] [--stores RE] [--processes N] [--release FOLDER]
 *     npm run bench -- features [--json] [--rounds N] [--seconds S] [--only RE] [--seed N] [--scale X] [--release FOLDER]
 *     npm run bench -- applications [--json] [--rounds N] [--seconds S] [--statements]
 *     npm run bench -- revisions --base REVISION [--json] [--rounds N] [--seconds S]
 *     npm run bench -- eviction [--json] [FILE...]
 *     npm run bench -- full-memory [--json] [--minutes M]
 *
 * Runs one benchmark, or lists them. Exits with 2 on a usage error, and with 1 if the benchmark fails to run.
 * A missed target is only reported, except in `eviction` and `full-memory`: their targets don't depend on the
 * machine, so a miss also exits with 1.
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { root } from "../scripts/setup.mjs";
import { stopProcesses } from "./support/processes.mjs";
import { clear } from "./support/progress.mjs";
import { printJson, printTable } from "./support/report.mjs";

const benches = {
  web: "whole requests with a session, a rate limit and cached queries, against Redis and bentocache",
  cluster: "three nodes with one replica, three applications and one node, against Redis and Valkey",
  fleet: "sharedCache in 3 to 16 application processes, with idle and busy event loops, against Redis",
  neighbours:
    "sharedCache beside throttled, paused and starting processes, and in large fleets, against Redis",
  libraries: "socket.io and a rate limiter on redisUrl() in 8 application processes, against Redis",
  handlers: "callOwner with handlers in 4 processes, against handle() and a Lua script on Redis",
  updates: "update under contention in 4 processes, against WATCH and MULTI on Redis",
  helpers: "withLock, memoize, rate limits and logouts in 3 processes, against their equivalents on Redis",
  features: "every method, adapter, HTTP route and family of Redis commands at two sizes, against Redis",
  backed: "increments of a backed cache in 4 processes, against UPDATE on PostgreSQL",
  coordination: "failover, idle cost and getOrSet with a folder and PostgreSQL, against NATS",
  "query-cache": "queryCache's hits, hit rate, sync() and triggers, against invalidating by hand",
  applications: "Vendure and Payload with ringcache/postgres/register, against the same without ringcache",
  "application-memory": "the RSS of those applications under two minutes of load",
  start: "startup time, idle cost and package size",
  application: "library calls, against cache-manager, bentocache and lru-cache",
  near: "near-cache reads against those libraries, and the cost to writes and failover",
  "routed-rpc": "a routed get between two nodes, against NATS request/reply",
  routing: "CPU time per routed key, with 3 and with 30 nodes",
  replication: "the cost of a replica, failover time and replica sync",
  moves: "moving 500 MB to a new node, against a Redis full sync",
  storage: "speed, memory and pauses of the store, against lru-cache, Map, Redis, memcached and Olric",
  http: "GET /get of local and remote keys, against a bare node:http server",
  redis: "one node without replicas, against redis-server and a bare node:net server",
  tls: "the cost of TLS for clients and between nodes",
  types: "small hashes, sets and sorted sets, against redis-server",
  lua: "a rate limiter's Lua script, by redis-benchmark, against redis-server",
  pubsub: "PUBLISH on three nodes, alone, between writes and beside many patterns, against redis-server",
  persistence: "durable writes and restart time, against redis-server",
  import: "`ringcache import` of a million 100-byte entries into three nodes",
  metrics: "CPU time per operation with and without metrics",
  scale: "NATS traffic and planning time as the cluster grows",
  revisions: "this tree against another revision",
  eviction: "hit ratios against LRU, FIFO and S3-FIFO; FILE...: traces of time,key,size",
  "full-memory": "RSS, errors and hit ratio under sustained eviction",
};

function usage() {
  const lines = Object.entries(benches).map(([name, what]) => `  ${name.padEnd(20)}${what}`);
  return [
    "npm run bench -- NAME [--json] [--rounds N] [--seconds S]",
    "npm run bench -- web [--json] [--rounds N] [--seconds S] [--delay] [--brief RE] [--stores RE] [--warm-up N] [--release FOLDER]",
    "npm run bench -- neighbours [--json] [--rounds N] [--seconds S] [--stores RE] [--processes N] [--release FOLDER]",
    "npm run bench -- features [--json] [--rounds N] [--seconds S] [--only RE] [--seed N] [--scale X] [--release FOLDER]",
    "npm run bench -- applications [--json] [--rounds N] [--seconds S] [--statements]",
    "npm run bench -- revisions --base REVISION [--json] [--rounds N] [--seconds S]",
    "npm run bench -- eviction [--json] [FILE...]",
    "npm run bench -- full-memory [--json] [--minutes M]",
    "",
    ...lines,
    "",
    "  --json       one line of JSON per comparison",
    "  --rounds N   number of interleaved rounds, 1 to 100 (default 5; web, neighbours, features: 3; application-memory: 1)",
    "  --seconds S  duration of each measurement in a round, 0.001 to 60 (default 2; features: 0.08; web: 27; neighbours: 20; query-cache: 1; applications: 4)",
    "  --only RE    web, cluster, fleet, neighbours, libraries, helpers, features, coordination, moves, pubsub, query-cache, applications, application-memory, revisions: run only the cases whose names match",
    "               web: 'near hits', 'tags' and 'invalidateTag' run only if selected",
    "  --delay      web: also measure latency with 0.3 to 0.5 ms per round trip on every link (Linux only)",
    "  --brief RE   web: give the rows that match one round and no delay",
    "  --stores RE  web, neighbours: run only the stores that match: no cache, Redis, bentocache, ringcache",
    "  --warm-up N  web: warm-up requests per worker, 1 to 100,000 (default 2500)",
    "  --processes N neighbours: replaces each scenario's process counts, 2 to 200; repeatable",
    "  --release F  web, neighbours, features: the built checkout to measure, as printed by `node scripts/revision.mjs REVISION`",
    "  --seed N     features: the seed of all inputs, 1 to 1,000,000,000 (default 1)",
    "  --scale X    features: multiplies all sizes, 0.001 to 100 (default 1)",
    "  --statements applications: print each worker's busiest statements after each case",
    "  --base R     revisions: the commit, branch or tag to compare with",
    "  --minutes M  full-memory: duration after all nodes are full, 0.5 to 600 (default 3)",
    "  --entries N  storage: entry count, 1,000 to 16,000,000; repeatable (default 1000000 and 10000000)",
    "               import: uses the first value",
  ].join("\n");
}

function refuse(sentence) {
  console.error(`bench: ${sentence}`);
  process.exit(2);
}

/** @param {string | undefined} name */
function defaultsOf(name) {
  if (name === "web") return { rounds: "3", seconds: "27" };
  if (name === "neighbours") return { rounds: "3", seconds: "20" };
  if (name === "features") return { rounds: "3", seconds: "0.08" };
  if (name === "applications") return { rounds: "5", seconds: "4" };
  if (name === "application-memory") return { rounds: "1", seconds: "1" };
  return { rounds: "5", seconds: name === "query-cache" ? "1" : "2" };
}

/** @type {(name: string, values: Record<string, string>) => { release: string, warmUpRequests: number }} */
function webPlanOf(name, values) {
  if (values.release !== undefined && !["web", "neighbours", "features"].includes(name))
    refuse("--release is allowed only for web, neighbours and features.");
  const release = resolve(values.release ?? root);
  if (!existsSync(resolve(release, "dist", "index.js"))) refuse(`"${release}" is not a built checkout.`);
  const warmUpRequests = Number(values["warm-up"]);
  if (!(Number.isInteger(warmUpRequests) && warmUpRequests >= 1 && warmUpRequests <= 100_000))
    refuse("--warm-up must be a whole number from 1 to 100,000.");
  return { release, warmUpRequests };
}

/** @type {(values: Record<string, string>) => { seed: number, scale: number }} */
function inputsOf(values) {
  const [seed, scale] = [Number(values.seed), Number(values.scale)];
  if (!(Number.isInteger(seed) && seed >= 1 && seed <= 1e9))
    refuse("--seed must be a whole number from 1 to 1,000,000,000.");
  if (!(scale >= 0.001 && scale <= 100)) refuse("--scale must be from 0.001 to 100.");
  return { seed, scale };
}

function commandLine() {
  const options = {
    json: { type: "boolean", default: false },
    rounds: { type: "string" },
    seconds: { type: "string" },
    entries: { type: "string", multiple: true, default: ["1000000", "10000000"] },
    processes: { type: "string", multiple: true, default: [] },
    minutes: { type: "string", default: "3" },
    only: { type: "string", default: "" },
    delay: { type: "boolean", default: false },
    brief: { type: "string", default: "^$" },
    stores: { type: "string", default: "" },
    "warm-up": { type: "string", default: "2500" },
    release: { type: "string" },
    seed: { type: "string", default: "1" },
    scale: { type: "string", default: "1" },
    statements: { type: "boolean", default: false },
    base: { type: "string" },
    help: { type: "boolean", default: false },
  };
  let parsed;
  let only;
  let brief;
  let stores;
  try {
    parsed = parseArgs({ options, allowPositionals: true });
    only = new RegExp(parsed.values.only);
    brief = new RegExp(parsed.values.brief);
    stores = new RegExp(parsed.values.stores);
  } catch (error) {
    refuse(error.message);
  }
  const [name, ...files] = parsed.positionals;
  const values = { ...defaultsOf(name), ...parsed.values };
  if (values.help || name === undefined) {
    console.log(usage());
    process.exit(0);
  }
  if (!Object.hasOwn(benches, name)) {
    refuse(`unknown benchmark "${name}"; choose from ${Object.keys(benches).join(", ")}.`);
  }
  if (files.length > 0 && name !== "eviction") refuse("specify only one benchmark.");
  for (const file of files) if (!existsSync(file)) refuse(`file "${file}" not found.`);
  if ((values.base !== undefined) !== (name === "revisions"))
    refuse("--base is required for revisions, and not allowed for other benchmarks.");
  const rounds = Number(values.rounds);
  if (!(Number.isInteger(rounds) && rounds >= 1 && rounds <= 100))
    refuse("--rounds must be a whole number from 1 to 100.");
  const seconds = Number(values.seconds);
  if (!(seconds >= 0.001 && seconds <= 60)) refuse("--seconds must be from 0.001 to 60.");
  const minutes = Number(values.minutes);
  if (!(minutes >= 0.5 && minutes <= 600)) refuse("--minutes must be from 0.5 to 600.");
  const entries = values.entries.map(Number);
  if (!entries.every((one) => Number.isInteger(one) && one >= 1_000 && one <= 16_000_000)) {
    refuse("--entries must be a whole number from 1,000 to 16,000,000.");
  }
  const processes = values.processes.map(Number);
  if (!processes.every((one) => Number.isInteger(one) && one >= 2 && one <= 200))
    refuse("--processes must be a whole number from 2 to 200.");
  return {
    name,
    json: values.json,
    plan: {
      rounds,
      seconds,
      warmUpSeconds: seconds,
      files,
      entries,
      processes,
      minutes,
      only,
      brief,
      stores,
      delay: values.delay,
      printsStatements: values.statements,
      base: values.base,
      ...webPlanOf(name, values),
      ...inputsOf(values),
    },
  };
}

const { name, json, plan } = commandLine();
try {
  const bench = { printJson, printTable, failed: () => false, ...(await import(`./${name}.mjs`)) };
  const results = await bench.run(plan);
  clear();
  if (json) bench.printJson(name, results);
  else bench.printTable(results);
  if (bench.failed(results)) process.exitCode = 1;
} catch (error) {
  clear();
  console.error(`bench: ${error.stack}`);
  process.exitCode = 1;
} finally {
  await stopProcesses();
}
