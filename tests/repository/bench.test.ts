/** Runs the benchmarks that take only seconds and checks their output format, not their results. */
import { spawn } from "node:child_process";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { needsPrograms } from "../support/requirements.ts";

const main = join(dirname(dirname(dirname(fileURLToPath(import.meta.url)))), "bench", "main.mjs");

function bench(...args: string[]): Promise<{ code: number | null; stdout: string; stderr: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [main, ...args], { stdio: ["ignore", "pipe", "pipe"] });
    let stdout = "";
    let stderr = "";
    child.stdout.on("data", (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on("data", (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    child.on("error", reject);
    child.on("close", (code) => resolve({ code, stdout, stderr }));
  });
}

const fields = ["bench", "case", "unit", "value", "baseline", "ratio", "target", "reached"];

/** Parses the output, and checks the fields of each line. */
function comparisonsIn(stdout: string, name: string): Record<string, unknown>[] {
  const lines = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  for (const line of lines) {
    expect(Object.keys(line)).toEqual(fields);
    expect(line.bench).toBe(name);
    for (const field of ["value", "baseline", "ratio"]) expect(line[field]).toBeGreaterThan(0);
  }
  return lines;
}

test.each([
  ["routed-rpc", [8]],
  ["http", [0.8, 0.6]],
])("%s prints one line of JSON per comparison", async (name, targets) => {
  const { code, stdout, stderr } = await bench(name, "--json", "--rounds", "1", "--seconds", "0.1");
  expect(code, stderr).toBe(0);
  // Progress goes to stderr, without control characters if that isn't a terminal.
  expect(stderr).toMatch(/^\[[#.]{24}\] \d+\/\d+ .+\n/);
  expect(stderr).not.toContain("\x1b");
  const lines = comparisonsIn(stdout, name);
  for (const line of lines) {
    const { ratio, target } = line as { ratio: number; target: number | null };
    expect(line.reached).toBe(target === null ? null : ratio >= target);
  }
  expect(lines.map(({ target }) => target).filter((target) => target !== null)).toEqual(targets);
});

test("query-cache measures each of its targets", async (context) => {
  needsPrograms(context, "postgres");
  const { code, stdout, stderr } = await bench("query-cache", "--json", "--rounds", "1", "--seconds", "0.1");
  expect(code, stderr).toBe(0);
  const lines = comparisonsIn(stdout, "query-cache");
  expect(lines.flatMap(({ target }) => target ?? [])).toEqual([1.3, 1.3, 1.3, 0.95, 0.7]);
});

test("handlers verifies its totals, and compares with Redis and handle()", async (context) => {
  needsPrograms(context, "redis-server");
  const { code, stdout, stderr } = await bench("handlers", "--json", "--rounds", "1", "--seconds", "0.1");
  expect(code, stderr).toBe(0);
  expect(comparisonsIn(stdout, "handlers").map((line) => [line.case, line.target])).toEqual([
    ["handlers, against Redis", null],
    ["handle(), against Redis", null],
    ["handlers, against handle()", 0.8],
  ]);
});

test.for([
  ["updates", "redis-server", [5, 1, 1, 1]],
  ["backed", "postgres", [3, null, 1]],
] as const)("%s verifies its totals, and has its targets", async ([name, program, targets], context) => {
  needsPrograms(context, program);
  const { code, stdout, stderr } = await bench(name, "--json", "--rounds", "1", "--seconds", "0.1");
  expect(code, stderr).toBe(0);
  expect(comparisonsIn(stdout, name).map(({ target }) => target)).toEqual(targets);
});

test("features ranks a case of each area, and compares it with Redis if that has an equivalent", async (context) => {
  needsPrograms(context, "redis-server", "postgres");
  const [compared, alone] = [
    ["Cache.getMany, first,", "KeyvRingcache.get of", "HEAD /entries", "LREM own 0 same: N equal"],
    ["BackedCache.update", "Ring.broadcast", "QueryCache.status", "CacheHandler.get, fetch hit,"],
  ];
  const brief = ["--rounds", "1", "--seconds", "0.001", "--scale", "0.02", "--seed", "7"];
  const only = `^(${[...compared, ...alone].join("|")})`;
  const { code, stdout, stderr } = await bench("features", "--json", ...brief, "--only", only);
  expect(code, stderr).toBe(0);
  const lines = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { value: number; ratio: number | null; details: object });
  expect(lines.filter(({ value }) => value > 0)).toHaveLength(compared.length + alone.length);
  expect(lines.filter(({ ratio }) => ratio === null)).toHaveLength(alone.length);
  expect(Object.keys(lines[0]!.details)).toEqual(["size", "growth", "jobGrowth", "stallMs", "peakMegabytes"]);
}, 180_000);

test("bench lists the benchmarks when none is named, and rejects an unknown one", async () => {
  const listed = await bench();
  expect(listed.code).toBe(0);
  expect(listed.stdout).toContain("routed-rpc");
  const refused = await bench("nope");
  expect(refused.code).toBe(2);
  expect(refused.stderr).toContain('unknown benchmark "nope"');
});
