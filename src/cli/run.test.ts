/** Runs the commands in the test process. Tests that need a separate process are in `main.test.ts`. */
import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, rm, stat } from "node:fs/promises";
import { createServer as createHttpServer } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ask } from "../../tests/support/command.ts";
import { freePort } from "../../tests/support/free-port.ts";
import { StoreService } from "../../tests/support/node/store-service.ts";
import { needsPrograms } from "../../tests/support/requirements.ts";
import { systemRuntime } from "../base/runtime.ts";
import { type HttpApi, startHttp } from "../http/server.ts";
import { silentLog } from "../telemetry/log.ts";
import { firstSentence } from "./args/help.ts";
import { commands, options } from "./args/options.ts";
import { run } from "./run.ts";
import type { Terminal } from "./terminal/terminal.ts";

describe("without a cluster", () => {
  test("--help lists every command", async () => {
    const { code, stdout, stderr } = await ask(["--help"]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    for (const name of Object.keys(commands)) expect(stdout).toMatch(new RegExp(`^ {2}${name} `, "m"));
  });

  test("--help lists each command once, under the heading of its task", async () => {
    const { stdout } = await ask(["--help"]);
    const groups = [...stdout.matchAll(/^([\w ]+):\n((?: .*\n)+)/gm)].map(
      ([, task, rows]) => [task, rows!.match(/(?<=^ {2})\w+/gm)!] as const,
    );
    expect(groups.flatMap(([, names]) => names).sort()).toEqual(Object.keys(commands).sort());
    expect(groups[0]).toEqual(["Run nodes", ["start", "dev"]]);
    for (const [, names] of groups) expect(names.length).toBeLessThanOrEqual(6);
  });

  test("--help shortens descriptions only at the end of a sentence", async () => {
    const help = (await ask(["--help"])).stdout.replace(/\s+/g, " ");
    expect(help).toContain("node ids (default: localhost)");
    const summaries = Object.values(commands).map(({ summary }) => summary);
    for (const summary of summaries) expect(help).toContain(firstSentence(summary));
    for (const text of [...summaries, ...Object.values(options).map(({ description }) => description)]) {
      const short = firstSentence(text);
      expect(text.slice(short.length), text).toMatch(/^\.( |$)/);
      expect(short.split("(").length, text).toBe(short.split(")").length);
    }
    expect(firstSentence("Sets it (e.g. to 1.5): now. More.")).toBe("Sets it (e.g. to 1.5): now");
  });

  test("without arguments on a terminal, prints a welcome text, unless a RINGCACHE_ variable is set", async () => {
    const stdout = Object.assign(new PassThrough(), { isTTY: true });
    const terminal = { stdin: { isTTY: true }, stdout, stderr: new PassThrough() };
    const lines: string[] = [];
    const started = async (env: Terminal["env"]): Promise<number> =>
      run([], { ...terminal, env } as unknown as Terminal, (line) => void lines.push(line));
    expect(await started({})).toBe(0);
    expect(String(stdout.read())).toContain("ringcache dev");
    // Like a container with a TTY. The invalid name is rejected before any connection to NATS.
    expect(await started({ RINGCACHE_NODE: "a b" })).toBe(1);
    expect(lines.join("")).toContain('not "a b"');
  });

  test.for(["bash", "zsh", "fish"])(
    "completion %s names every command and option",
    async (shell, context) => {
      const { code, stdout } = await ask(["completion", shell]);
      expect(code).toBe(0);
      for (const name of Object.keys(commands)) expect(stdout).toContain(name);
      if (shell !== "bash") return;
      needsPrograms(context, "bash");
      const typed = `COMP_WORDS=(ringcache status --wat); COMP_CWORD=2; _ringcache; printf %s "\${COMPREPLY[*]}"`;
      const found = spawnSync("bash", ["-c", `${stdout}\n${typed}`], { encoding: "utf8" });
      expect({ found: found.stdout, stderr: found.stderr }).toEqual({ found: "--watch", stderr: "" });
    },
  );

  test.each(Object.keys(commands))("%s --help prints its usage", async (command) => {
    const { code, stdout, stderr } = await ask([command, "--help"]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout).toContain(`Usage: ringcache ${command}`);
  });

  test.each([
    [["--nod", "x"], "ringcache: Unknown option --nod; did you mean --node?\n"],
    [["sett", "k", "v"], 'ringcache: Unknown command "sett"; did you mean "set"?\n'],
    [["stauts"], 'ringcache: Unknown command "stauts"; did you mean "status"?\n'],
    [["delete", "k"], 'ringcache: Unknown command "delete"; did you mean "del"?\n'],
    [["get"], "ringcache: `ringcache get KEY`: the KEY is missing.\n"],
  ])("%j prints a one-line error and exits with code 2", async (args, stderr) => {
    expect(await ask(args)).toEqual({ code: 2, stdout: "", stderr });
  });

  test("a refused connection prints a one-line error and exits with code 1", async () => {
    const port = await freePort();
    const url = `http://127.0.0.1:${port}`;
    const stderr = `ringcache: No node can be reached at ${url}: the connection is refused.\n`;
    expect(await ask(["get", "k"], { RINGCACHE_URL: url })).toEqual({ code: 1, stdout: "", stderr });
  });

  test("get doesn't mistake another server's 404 for a cache miss", async () => {
    const reply = "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";
    const server = createServer((socket) => socket.once("data", () => socket.end(reply))).listen(
      0,
      "127.0.0.1",
    );
    await once(server, "listening");
    const url = `http://127.0.0.1:${(server.address() as { port: number }).port}`;
    const ended = await ask(["get", "k", "--url", url]).finally(() => server.close());
    expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining("no /entries route") });
  });

  test("a timeout prints a one-line error and exits with code 1", async () => {
    const server = createServer((socket) => socket.on("error", () => {})).listen(0, "127.0.0.1");
    await once(server, "listening");
    const url = `http://127.0.0.1:${(server.address() as { port: number }).port}`;
    const ended = await ask(["get", "k", "--url", url, "--timeout", "200ms"]);
    server.close();
    expect(ended).toEqual({
      code: 1,
      stdout: "",
      stderr: `ringcache: No answer from ${url} within 200ms.\n`,
    });
  });
});

test("cert creates certificates for the given names, all signed by the same CA", async () => {
  const dir = await mkdtemp(join(tmpdir(), "ringcache-cert-"));
  const made = async (...names: readonly string[]): Promise<X509Certificate> => {
    const { code, stdout } = await ask(["cert", "--dir", dir, ...names]);
    expect({ code, stdout }).toMatchObject({ code: 0, stdout: expect.stringContaining("--tls-cert") });
    return new X509Certificate(await readFile(join(dir, `${names[0] ?? "localhost"}.pem`)));
  };
  const [local, node] = [await made(), await made("node-1", "*.example.com", "10.0.0.7")];
  const authority = new X509Certificate(await readFile(join(dir, "ca.pem")));
  for (const one of [local, node]) expect(one.verify(authority.publicKey)).toBe(true);
  expect(local.subjectAltName).toBe("DNS:localhost, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1");
  expect(node.subjectAltName).toBe("DNS:node-1, DNS:*.example.com, IP Address:10.0.0.7");
  expect((await stat(join(dir, "node-1-key.pem"))).mode & 0o077).toBe(0);
  expect(await ask(["cert", "--dir", dir, "a, IP:1.2.3.4"])).toMatchObject({
    code: 2,
    stderr: 'ringcache: "a, IP:1.2.3.4" is not a valid host name, address or node id.\n',
  });
  await rm(dir, { recursive: true });
});

test("control characters in a server's responses are escaped", async () => {
  const evil = "\x1b[2J\u009b5m\u202e";
  const member = {
    id: evil,
    http: evil,
    peer: evil,
    zone: evil,
    partitions: 1,
    backups: 0,
    leaving: false,
    dead: "",
  };
  const server = createHttpServer((request, response) => {
    if (request.url === "/cluster") response.end(JSON.stringify({ samples: {} }));
    else if (request.url?.startsWith("/status") === true) {
      const numbers = { epoch: 1, partitions: 1, unowned_partitions: 0, under_replicated_partitions: 0 };
      const names = { node: evil, platform: evil, coordinator: evil, coordination: evil, version: evil };
      response.end(JSON.stringify({ ...numbers, ...names, copies: {}, warnings: [evil], members: [member] }));
    } else response.writeHead(500).end(JSON.stringify({ error: { code: evil, message: evil }, owner: evil }));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const env = { RINGCACHE_URL: `http://127.0.0.1:${(server.address() as { port: number }).port}` };
  try {
    for (const args of [["status"], ["status", "--json"], ["get", "k"], ["owner", "k"], ["drain"]]) {
      const { stdout, stderr } = await ask(args, env);
      expect(stdout + stderr).toContain("u001b[2J");
      for (const command of evil.match(/\p{C}/gu) ?? []) expect(stdout + stderr).not.toContain(command);
    }
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

describe("against an HTTP server", () => {
  let http: HttpApi;
  let env: Terminal["env"];

  beforeAll(async () => {
    const service = new StoreService(systemRuntime);
    http = await startHttp({ host: "127.0.0.1", port: 0, service, log: silentLog, runtime: systemRuntime });
    env = { RINGCACHE_URL: `http://127.0.0.1:${http.port}` };
  });
  afterAll(() => http.close());

  test.each(["plain", "..", "a/../b", "a b/c?d&e=f#g%h", "naïve 🦊", '"quoted"'])(
    "set, get, del of the key '%s'",
    async (key) => {
      expect(await ask(["set", key, "v ü\n\tw"], env)).toMatchObject({
        code: 0,
        stdout: "stored on node-1\n",
      });
      expect(await ask(["get", key], env)).toEqual({ code: 0, stdout: "v ü\n\tw\n", stderr: "" });
      expect(await ask(["del", key], env)).toMatchObject({ code: 0, stdout: "deleted on node-1\n" });
      expect(await ask(["del", key], env)).toMatchObject({ code: 0, stdout: "not found\n" });
      const stderr = `Key ${JSON.stringify(key)} not found.\n`;
      expect(await ask(["get", key], env)).toEqual({ code: 1, stdout: "", stderr });
    },
  );

  test("--output json prints one line of JSON and doesn't change the exit code", async () => {
    const runJson = async (...args: string[]): Promise<[code: number, answer: unknown]> => {
      const { code, stdout } = await ask(args, { ...env, RINGCACHE_OUTPUT: "json" });
      expect(stdout).toMatch(/^.*\n$/);
      return [code, JSON.parse(stdout)];
    };
    expect(await runJson("set", "j", "1")).toEqual([0, { success: true, node: "node-1" }]);
    expect(await runJson("get", "j")).toEqual([0, { found: true, value: "1" }]);
    expect(await runJson("owner", "j")).toMatchObject([0, { owner: "node-1" }]);
    expect(await runJson("del", "j")).toEqual([0, { deleted: true, node: "node-1" }]);
    expect(await runJson("get", "j")).toEqual([1, { found: false }]);
    expect(await runJson("status")).toMatchObject([0, { healthy: true }]);
    expect(await runJson("upgrade")).toMatchObject([0, { members: expect.any(Array) }]);
    expect((await ask(["get", "j", "--output", "xml"], env)).stderr).toContain("one of table, json");
  });

  test("an error response is printed with its code", async () => {
    const { code, stdout, stderr } = await ask(["get", ""], env);
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(stderr).toMatch(/^ringcache: .*\(KEY_MISSING\)\n$/);
  });

  test("owner prints the key's owner, and status lists the members", async () => {
    expect(await ask(["owner", "k"], env)).toEqual({ code: 0, stdout: "node-1\n", stderr: "" });
    const { code, stdout } = await ask(["status"], env);
    expect(code).toBe(0);
    expect(stdout).toMatch(/^platform +\S+$/m);
    expect(stdout).toMatch(/^NODE +PARTITIONS +BACKUPS +OPS\/S +HITS +P99 +MEMORY +ZONE +HTTP +PEER$/m);
    const report: unknown = JSON.parse((await ask(["status", "--json"], env)).stdout);
    expect(report).toMatchObject({ platform: expect.any(String), members: expect.any(Array) });
  });
});
