/** Signals whose default would end a node without a handover. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { expectEntries, writeEntries } from "../support/clients/numbered-entries.ts";
import { Cluster, Program, settled } from "../support/processes/node-process.ts";
import { PseudoTerminal } from "../support/processes/pseudo-terminal.ts";

let dir: string;
let cluster: Cluster;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "ringcache-signals-"));
  cluster = new Cluster(join(dir, "store"), ["--partitions", "8", "--backups", "0"]);
});
afterEach(async () => {
  await cluster.end();
  rmSync(dir, { recursive: true, force: true });
});

const devArgs = (): string[] => [
  "dev",
  "--nodes",
  "1",
  "--http",
  "127.0.0.1:0",
  "--redis",
  "off",
  "--coordination",
  join(dir, "dev"),
];

test("a node without any files survives SIGHUP and SIGUSR2, and hands over on SIGQUIT", async () => {
  const [a, b] = [await cluster.start("a"), await cluster.start("b")];
  await settled([a, b]);
  await writeEntries(a, 1);
  for (const signal of ["SIGHUP", "SIGUSR2"] as const) {
    a.signal(signal);
    await a.logged("reloading", undefined, (line) => line.signal === signal);
  }
  await expectEntries(a, 1);
  a.signal("SIGQUIT");
  expect(await a.exited).toEqual({ code: 0, signal: null });
  await expectEntries(b, 1);
});

test("SIGHUP is harmless throughout startup, from the program's first line", async () => {
  // Sends SIGHUP every millisecond, once the program has begun to listen for SIGTERM.
  const preload = `data:text/javascript,setInterval(() => process.listenerCount("SIGTERM") > 0 && process.kill(process.pid, "SIGHUP"), 1).unref()`;
  const launcher = ["sh", "-c", 'node=$1; shift; exec "$node" --import "$0" "$@"', preload];
  const node = await cluster.spawn("a", { launcher }).serving();
  await node.logged("reloading");
  await writeEntries(node, 1);
});

test("other commands still end on SIGHUP", async () => {
  const node = await cluster.start("a");
  const top = cluster.add(new Program(["top", "--json", "--url", `http://127.0.0.1:${node.httpPort}`]));
  await expect.poll(() => top.stdout).toContain("healthy");
  top.signal("SIGHUP");
  expect((await top.exited).signal).toBe("SIGHUP");
});

test("dev survives SIGHUP, but stops when its terminal is closed", async (context) => {
  if (process.platform !== "linux") context.skip("needs /proc");
  const terminal = cluster.add(new PseudoTerminal([...devArgs(), "--log-level", "info"], 200, 200));
  await terminal.shows(/Ctrl-C stops it/);
  const childOf = (pid: number): number => Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
  const pid = childOf(childOf(terminal.pid));
  const isRunning = (): boolean => {
    try {
      return !/\) Z/.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
    } catch {
      return false;
    }
  };
  onTestFinished(() => void (isRunning() && process.kill(pid, "SIGKILL")));
  process.kill(pid, "SIGHUP");
  await terminal.shows(/checking files for changes/);
  const [url] = /http:\/\/127\.0\.0\.1:\d+/.exec(terminal.screen)!;
  expect((await fetch(`${url}/ready`)).status).toBe(200);
  await terminal.kill();
  await expect.poll(isRunning).toBe(false);
});
