/** Tests `ringcache backup`, `restore` and `inspect` on clusters without persistence. */
import { execFileSync } from "node:child_process";
import { mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { HttpClient } from "../support/clients/http-client.ts";
import { eventually, Program } from "../support/processes/node-process.ts";

vi.setConfig({ testTimeout: 120_000 });

const programs: Program[] = [];
let folder: string;
let file: string;
/** A client for each of the source cluster's three nodes. */
let from: HttpClient[];

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "ringcache-backup-"));
  file = join(folder, "cache.bak");
  from = await cluster("--nodes", "3");
});
afterAll(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  await rm(folder, { recursive: true });
});

async function cluster(...more: string[]): Promise<HttpClient[]> {
  const args = ["dev", "--http", "127.0.0.1:0", "--redis", "off", "--log-level", "error", ...more];
  const program = new Program(args);
  programs.push(program);
  const text = await program.until(
    () => /Ctrl-C/.exec(program.stdout)?.input,
    "the cluster is ready",
    30_000,
  );
  return [...text.matchAll(/node-\d+ {2}http:\/\/127\.0\.0\.1:(\d+)/g)].map(
    ([, port]) => new HttpClient(Number(port)),
  );
}

interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(...args: string[]): Promise<Ended> {
  const program = new Program(args);
  programs.push(program);
  const { code } = await program.exited;
  // Ignore progress lines.
  const stderr = program.stderr.split("\n").filter((line) => !/^\[|^\d+ \d/.test(line));
  return { code, stdout: program.stdout, stderr: stderr.join("\n") };
}

const urlOf = ({ port }: HttpClient): string => `http://127.0.0.1:${port}`;

async function textAt(client: HttpClient, key: string): Promise<string | undefined> {
  return ((await client.get(key)).body as { value?: string }).value;
}

test("a backup under write load restores into another cluster, with consistent partitions, TTLs and binary data", async () => {
  const [one, two, three] = from as [HttpClient, HttpClient, HttpClient];
  await Promise.all(Array.from({ length: 3_000 }, (_, i) => one.set(`key:${i}`, `value ${i}`)));
  await two.set("long", "lived", 1_000);
  const bytes = Buffer.from(Array.from({ length: 300_000 }, (_, i) => i % 256));
  await fetch(`${urlOf(one)}/entries/%00%FF`, { method: "PUT", body: bytes });
  // The second key of each pair is written after the first, so a consistent snapshot has it equal or one
  // behind.
  let isOver = false;
  const writers = Array.from({ length: 16 }, async (_, pair) => {
    for (let i = 0; !isOver; i++) {
      await three.set(`{${pair}}first`, String(i));
      await three.set(`{${pair}}second`, String(i));
    }
  });
  await two.set("short", "lived", 10);
  const saved = await run("backup", file, "--url", urlOf(two));
  isOver = true;
  await Promise.all(writers);
  expect(saved).toMatchObject({ code: 0, stderr: "" });
  expect(saved.stdout).toMatch(/^Saved 3,03\d entries of 64 partitions, \d+ kB in .+ s\.\n$/);

  const [to] = (await cluster("--nodes", "2", "--partitions", "100")) as [HttpClient, HttpClient];
  await to.set("key:7", "newer");
  const isThere = () => textAt(two, "short");
  await eventually(isThere, (value) => value === undefined, "the entry has expired");
  const restored = await run("restore", file, "--url", urlOf(to));
  expect(restored).toMatchObject({ code: 0, stderr: "" });
  expect(restored.stdout).toMatch(
    /^3,03\d entries were restored, 1 already existed and was kept, 1 had expired in .+ s\.\n$/,
  );
  for (const i of [0, 1_234, 2_999]) expect(await textAt(to, `key:${i}`)).toBe(`value ${i}`);
  expect([await textAt(to, "key:7"), await textAt(to, "short")]).toEqual(["newer", undefined]);
  const long = await fetch(`${urlOf(to)}/entries/long`);
  expect(Number(long.headers.get("ringcache-ttl"))).toBeGreaterThan(800);
  expect(Number(long.headers.get("ringcache-ttl"))).toBeLessThan(1_000);
  const answer = await fetch(`${urlOf(to)}/entries/%00%FF`);
  expect(Buffer.from(await answer.arrayBuffer()).equals(bytes)).toBe(true);
  for (let pair = 0; pair < 16; pair++) {
    const [first, second] = await Promise.all(
      ["first", "second"].map((name) => textAt(to, `{${pair}}${name}`)),
    );
    expect([0, 1]).toContain(Number(first) - Number(second ?? -1));
  }
  expect((await run("restore", file, "--replace", "--url", urlOf(to))).code).toBe(0);
  expect(await textAt(to, "key:7")).toBe("value 7");
});

test("backup, inspect and restore work through pipes", async () => {
  const url = urlOf(from[0]!);
  const piped = async (redirection: string, ...args: string[]): Promise<Ended> => {
    const program = new Program(args, undefined, ["sh", "-c", `exec "$@" ${redirection}`, "sh"]);
    programs.push(program);
    return { code: (await program.exited).code, stdout: program.stdout, stderr: program.stderr };
  };
  const saved = await piped(`| cat > ${file}.piped`, "backup", "-", "--url", url);
  expect(saved).toMatchObject({ code: 0, stdout: "", stderr: expect.stringContaining("Saved 3,03") });
  const { code, stdout } = await piped(`< ${file}.piped`, "inspect", "-", "--json");
  expect(code).toBe(0);
  const contents = JSON.parse(stdout) as { entries: number; entries_by_partition: number[] };
  expect(contents).toMatchObject({ platform: "cache-platform", partitions: 64 });
  expect(contents.entries_by_partition.reduce((sum, count) => sum + count, 0)).toBe(contents.entries);
  expect((await run("inspect", `${file}.piped`)).stdout).toMatch(
    /^state +complete and valid\nplatform +cache-platform\n/,
  );
  const restored = await piped(`< ${file}.piped`, "restore", "-", "--url", url);
  expect(restored).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("0 entries were restored, 3,03"),
  });
});

test.each(["inspect", "restore"])(
  "backup writes to a FIFO that %s reads, and the FIFO stays",
  async (command) => {
    const fifo = join(folder, `${command}.fifo`);
    execFileSync("mkfifo", [fifo]);
    const url = ["--url", urlOf(from[0]!)];
    const ended = await Promise.all([
      run("backup", fifo, ...url),
      run(command, fifo, ...(command === "restore" ? url : [])),
    ]);
    for (const one of ended) expect(one).toMatchObject({ code: 0, stdout: expect.stringContaining("3,03") });
    expect((await stat(fifo)).isFIFO()).toBe(true);
  },
);

test("a backup to /dev/stdout is not mixed with the summary", async () => {
  const script = `"$@" backup /dev/stdout --url ${urlOf(from[0]!)} | "$@" inspect /dev/stdin`;
  const program = new Program([], undefined, ["sh", "-c", script, "sh"]);
  programs.push(program);
  expect((await program.exited).code, program.stderr).toBe(0);
  expect(program.stdout).toContain("complete and valid");
});

test("the error for a truncated or damaged backup says how much is readable and how much was restored", async () => {
  const whole = await readFile(file);
  await truncate(file, whole.length / 2);
  const to = urlOf(from[0]!);
  const cut = await run("restore", file, "--url", to);
  expect(cut).toMatchObject({ code: 1, stdout: "" });
  expect(cut.stderr).toMatch(
    /^ringcache: \S+cache\.bak is truncated after \d+ bytes: \d+ of its 64 partitions are readable\. Before the failure, 0 entries were restored, [\d,]+ already existed and were kept.*\.\n$/,
  );
  whole[whole.length / 2]! ^= 1;
  await writeFile(file, whole);
  expect(await run("inspect", file)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("cache.bak is damaged after"),
  });
  expect(await run("inspect", join(folder, "none"))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("none: ENOENT"),
  });
});

test("a failed backup leaves no partial file and keeps the previous backup", async () => {
  await writeFile(file, "before");
  const failed = await run("backup", file, "--url", "http://127.0.0.1:1");
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining("the connection is refused") });
  expect(await readFile(file, "utf8")).toBe("before");
  expect((await readdir(folder)).filter((name) => name.endsWith(".part"))).toEqual([]);
});

test("backup and restore count a single entry in the singular", async () => {
  const [node] = (await cluster("--nodes", "1", "--partitions", "1")) as [HttpClient];
  const single = join(folder, "single.bak");
  await node.set("only", "one");
  const saved = await run("backup", single, "--url", urlOf(node));
  expect(saved.stdout).toMatch(/^Saved 1 entry of 1 partition, /);
  const restored = await run("restore", single, "--url", urlOf(node), "--replace");
  expect(restored.stdout).toMatch(/^1 entry was restored in /);
  const status = await run("status", "--url", urlOf(node));
  expect(status.stdout).toMatch(
    /^copies +1 of 2: 1 partition\nneed replicas +1 partition, but there are too few nodes$/m,
  );
  expect(status.code).toBe(0);
});
