/** Real nodes whose log can't be written: the disk is full, or the pipe's reader has stalled or exited. */
import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { HttpClient } from "../../support/clients/http-client.ts";
import { freePort } from "../../support/free-port.ts";
import {
  Cluster,
  eventually,
  type LogLine,
  type NodeProcess,
  Program,
} from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

let nats: NatsServer;
let cluster: Cluster;
/** A node whose log works normally. */
let observer: NodeProcess;
let folder: string;

beforeAll(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["-platform", "readers", "--log-level", "debug"]);
  observer = await cluster.start("observer");
  folder = mkdtempSync(join(tmpdir(), "ringcache-log-"));
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
  rmSync(folder, { recursive: true });
});

interface Muted {
  readonly node: NodeProcess;
  readonly http: HttpClient;
  readonly redisPort: number;
}

/** A node whose stdout goes to `file`. */
async function startInto(file: string, id: string, ...args: string[]): Promise<Muted> {
  const [port, redisPort] = [await freePort(), await freePort()];
  const launcher = ["sh", "-c", `exec "$0" "$@" > ${file}`];
  const options = {
    launcher,
    http: `127.0.0.1:${port}`,
    args: [...args, "--redis", `127.0.0.1:${redisPort}`],
  };
  const node = cluster.spawn(id, options);
  const http = new HttpClient(port);
  await eventually(
    () => http.request("GET", "/ready"),
    ({ status }) => status === 200,
    `${id} is ready`,
    30_000,
  );
  return { node, http, redisPort };
}

/** Makes the node log `count` lines by sending that many HTTP requests to its Redis port. */
async function makeLines({ redisPort }: Muted, count: number): Promise<void> {
  for (let made = 0; made < count; made += 100) {
    const closed = Array.from({ length: 100 }, () => {
      const socket = connect(redisPort, "127.0.0.1", () => void socket.write("POST / HTTP/1.1\r\n\r\n"));
      return new Promise((resolve) =>
        socket
          .on("error", () => {})
          .resume()
          .once("close", resolve),
      );
    });
    await Promise.all(closed);
  }
}

async function dropped({ http }: Muted): Promise<number> {
  const { port } = http;
  const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  return Number(/^ringcache_log_dropped_total (\d+)$/m.exec(text)?.[1]);
}

/** Reads what is in the pipe now. */
function readAll(fd: number): string {
  const buffer = Buffer.alloc(64 * 1024);
  let text = "";
  for (;;) {
    try {
      const count = readSync(fd, buffer);
      if (count === 0) return text;
      text += buffer.toString("utf8", 0, count);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") return text;
      throw error;
    }
  }
}

function pipe(name: string): { path: string; fd: number } {
  const path = join(folder, name);
  execFileSync("mkfifo", [path]);
  return { path, fd: openSync(path, constants.O_RDONLY | constants.O_NONBLOCK) };
}

/** More than the pipe and the node's queue can buffer together. */
const manyLines = 3_000;

test("with its log on a full disk, a node serves, counts dropped lines, and stops cleanly", async () => {
  const muted = await startInto("/dev/full", "full");
  await makeLines(muted, 100);
  expect(await dropped(muted)).toBeGreaterThanOrEqual(100);
  expect((await muted.http.set("full", "v")).status).toBe(200);
  await muted.node.terminate();
});

test("after the log's reader has exited, a node serves and stops cleanly, in both log formats", async () => {
  for (const format of ["json", "human"]) {
    const { path, fd } = pipe(`gone-${format}`);
    const muted = await startInto(path, `gone-${format}`, "--log-format", format);
    closeSync(fd);
    await makeLines(muted, 100);
    expect(await dropped(muted)).toBeGreaterThanOrEqual(100);
    await muted.node.terminate();
  }
});

test("a stalled log reader doesn't block the node, which later logs how many lines it dropped", async () => {
  const { path, fd } = pipe("slow");
  const muted = await startInto(path, "slow");
  await makeLines(muted, manyLines);
  const missed = await dropped(muted);
  expect(missed).toBeGreaterThan(0);
  expect((await muted.http.set("slow", "v")).status).toBe(200);
  let text = "";
  const lines = (): LogLine[] =>
    text
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line) as LogLine);
  await eventually(
    async () => {
      text += readAll(fd);
      return text;
    },
    () => text.includes('"log-dropped"'),
    "the node reports how many lines it dropped",
  );
  expect(lines().find(({ event }) => event === "log-dropped")).toMatchObject({ lines: missed });
  // The reader stalls again, and resumes only when the process is about to exit.
  await makeLines(muted, 600);
  muted.node.signal("SIGTERM");
  const exited = muted.node.exited.then(({ code }) => code);
  await eventually(
    async () => {
      text += readAll(fd);
      return text;
    },
    () => text.includes('"stopped"'),
    "the last line is written",
  );
  expect(await exited).toBe(0);
  expect(lines().at(-1)).toMatchObject({ event: "stopped" });
  closeSync(fd);
});

test("a log reader that never resumes doesn't keep the process from exiting", async () => {
  const { path, fd } = pipe("never");
  const muted = await startInto(path, "never");
  await makeLines(muted, manyLines);
  await muted.node.terminate();
  closeSync(fd);
});

test("a usage error exits with code 2 even if stderr isn't writable", async () => {
  const launcher = ["sh", "-c", 'exec "$0" "$@" 2> /dev/full'];
  const refused = cluster.add(new Program(["--nope"], undefined, launcher));
  expect(await refused.exited).toEqual({ code: 2, signal: null });
});

test("no node with an unwritable log was declared dead", () => {
  expect(observer.events("node-died")).toEqual([]);
  expect(observer.events("member-joined")).toHaveLength(5);
});
