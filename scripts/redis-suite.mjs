/**
 * `npm run redis-suite -- CHECKOUT [UNIT ...]` runs units of the Redis or Valkey Tcl test suite against three
 * nodes and counts the results. CHECKOUT is an existing clone of either; this script downloads nothing. With
 * `--port N`, the tests run against a server that is already running.
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { fail, root, setup } from "./setup.mjs";

const units = [
  ...["type/hash", "type/list", "type/set", "type/zset", "expire", "scan", "keyspace"],
  ...["type/hash-field-expire", "bitops", "bitfield", "hyperloglog"],
  ...["pubsub", "pubsubshard", "introspection", "introspection-2", "multi", "scripting"],
  ...["type/string", "type/incr", "type/list-2", "type/list-3", "dump", "other", "protocol", "quit"],
  ...["slowlog", "info-command"],
];
/** A test that is silent for longer is considered hung. */
const silentMsMax = 600_000;

/** Tests that fail because of a difference documented in docs/reference/redis.md, each with the reason. */
const differences = [
  [
    /^Lazy Expire - (fields are|HLEN|verify)|HSCAN with mostly expired|RENAME hash with fields|converts to ht and active/,
    "expired hash fields disappear immediately",
  ],
  [/only increase dirty|HRANDFIELD deletes all expired|Hashes with HFEs/, "INFO omits what isn't measured"],
  [/listpack debug listpack/, "DEBUG is disabled"],
  [/last access time/, "entries track access frequency, not access time"],
  [/^CLIENT (LIST|INFO)$/, "`qbuf` excludes the request being executed"],
  [/^CONFIG GET (hidden configs|multiple args)$/, "CONFIG GET supports only the parameters that clients use"],
  [/pattern matching very long/, "patterns are limited to 1,024 bytes"],
  [/^SLOWLOG - (Rewritten commands|commands with too many|too long arguments)/, "the slow log omits values"],
  [/^RESTORE can set LFU$/, "OBJECT FREQ ranges from 0 to 3"],
  [/new key test/, "`new` events are not sent"],
  [
    /OOM$|use-memory command|errors while queueing commands #2|^allow-oom|Lua stack leak$|^Consistent eval error/,
    "`maxmemory` is at least 4mb",
  ],
  [/Scripts do not block on wait$/, "WAIT counts the replica that each partition has"],
  [/^MIGRATE cached|^info command with multiple sub-sections/, "INFO omits fields that aren't measured"],
  [/COMMAND LIST FILTERBY|is marked with movablekeys/, "the test covers unsupported commands"],
];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { port: { type: "string" }, verbose: { type: "boolean" } },
});
const [given, ...chosen] = positionals;
const checkout = resolve(given ?? "");
if (given === undefined || !existsSync(join(checkout, "tests", "test_helper.tcl"))) {
  fail("specify a checkout of Redis or Valkey: npm run redis-suite -- ../valkey");
}

/** Starts a cluster and resolves with the Redis port of its first node. */
async function startCluster() {
  await setup();
  const args = ["dev", "--nodes", "3", "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
  const child = spawn(process.execPath, [join(root, "dist", "cli", "main.js"), ...args], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  process.on("exit", () => child.kill());
  for await (const line of createInterface({ input: child.stdout })) {
    const [, port] = /redis:\/\/[^:]+:(\d+)/.exec(line) ?? [];
    if (port !== undefined) {
      child.stdout.resume();
      return port;
    }
  }
  return fail("the cluster didn't start.");
}

/**
 * Runs one unit, skipping the titles in `without`. Resolves with the outcomes and the title of the test that
 * hung, if any.
 */
async function run(unit, port, without) {
  const script = join(root, "tests", "redis", "suite", "unit.tcl");
  const list = without.map((title) => `{${title}}`).join(" ");
  const child = spawn("tclsh", [script, checkout, "127.0.0.1", port, `unit/${unit}`, list], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  let errors = "";
  child.stderr.on("data", (text) => {
    errors += text;
  });
  child.on("error", () => fail("`tclsh` is needed: apt-get install tcl"));
  const ended = new Promise((done) => child.on("close", done));
  const outcomes = [];
  let title = "";
  let stuck;
  const giveUp = () => {
    stuck = title;
    child.kill("SIGKILL");
  };
  let timer = setTimeout(giveUp, silentMsMax);
  for await (const line of createInterface({ input: child.stdout })) {
    const found = /^(testing|ok|missing|failed|skipped) (\S*) (\S*)$/.exec(line);
    if (found === null) continue;
    clearTimeout(timer);
    timer = setTimeout(giveUp, silentMsMax);
    const [what, about] = found.slice(2).map((text) => Buffer.from(text, "base64").toString());
    if (found[1] === "testing") title = what;
    else outcomes.push({ outcome: judged(found[1], what), title: what, about });
  }
  clearTimeout(timer);
  const status = await ended;
  if (stuck === undefined && status !== 0) outcomes.push({ outcome: "failed", title: unit, about: errors });
  return { outcomes, stuck };
}

function judged(outcome, title) {
  return outcome === "failed" && differences.some(([like]) => like.test(title)) ? "different" : outcome;
}

const port = values.port ?? (await startCluster());
const sum = { ok: 0, failed: 0, different: 0, missing: 0, skipped: 0 };
for (const unit of chosen.length > 0 ? chosen : units) {
  const stuck = [];
  let result = await run(unit, port, stuck);
  while (result.stuck !== undefined && !stuck.includes(result.stuck)) {
    stuck.push(result.stuck);
    result = await run(unit, port, stuck);
  }
  const outcomes = [
    ...result.outcomes.filter(({ title }) => !stuck.includes(title)),
    ...stuck.map((title) => ({ outcome: "failed", title, about: "timed out" })),
  ];
  const counts = { ok: 0, failed: 0, different: 0, missing: 0, skipped: 0 };
  for (const { outcome, title, about } of outcomes) {
    counts[outcome]++;
    sum[outcome]++;
    if (outcome === "failed") console.log(`FAILED ${title}\n${about}\n`);
    else if (outcome === "missing" && values.verbose) console.log(`missing ${about}: ${title}`);
  }
  console.log(`${unit}: ${shown(counts)}`);
}
console.log(`\nAll: ${shown(sum)}`);
process.exit(sum.failed === 0 ? 0 : 1);

function shown({ ok, failed, different, missing, skipped }) {
  return `${ok} passed, ${failed} failed, ${different} differ as documented, ${missing} need unsupported commands, ${skipped} skipped on an external server`;
}
