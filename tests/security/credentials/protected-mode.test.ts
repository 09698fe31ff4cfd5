/** Tests which clients a node without users serves. Network namespaces simulate two machines. */
import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectSecurely } from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import { contentsOf, TestAuthority } from "../../support/certificates.ts";
import { Network, whyNoNetwork } from "../../support/chaos/network.ts";
import { Program } from "../../support/processes/node-process.ts";

const why = whyNoNetwork();
let network: Network | undefined;
const programs: Program[] = [];

beforeAll(() => {
  if (why === undefined) network = new Network(["node"]);
});
afterAll(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  network?.remove();
});

/** Runs a command in the node's network namespace. */
function run(...args: string[]): Program {
  const program = new Program(args, undefined, network!.launcher("node"));
  programs.push(program);
  return program;
}

async function serving(...args: string[]): Promise<Program> {
  const node = run("dev", "--nodes", "1", "--log-format", "json", ...args);
  await node.until(() => node.stdout.includes("Ctrl-C stops it") || undefined, "the server is ready", 30_000);
  return node;
}

/** The Redis server's first reply to a `PING` from the other machine. */
function ping(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: network!.address("node") }, () => socket.write("PING\r\n"));
    socket.on("error", reject);
    socket.on("data", (bytes) => {
      resolve(bytes.toString());
      socket.destroy();
    });
  });
}

const ask = (path: string, port = 8081): Promise<Response> =>
  fetch(`http://${network!.address("node")}:${port}${path}`);

test("protected mode serves only loopback clients, and its error mentions --insecure", async (context) => {
  if (why !== undefined) context.skip(why);
  const node = await serving();
  expect(node.stdout.match(/"event":"protected"/g)).toHaveLength(1);
  const set = (host: string): Program => run("set", "key", "value", "--url", `http://${host}:8081`);
  const own = set("localhost");
  expect([await own.exited, own.stderr]).toEqual([{ code: 0, signal: null }, ""]);
  // The machine's own external address is refused too: with container port forwarding, any client may appear
  // to come from it.
  const other = set(network!.address("node"));
  expect([(await other.exited).code, other.stderr]).toEqual([1, expect.stringContaining("(PROTECTED)")]);
  for (const path of ["/get?key=key", "/entries/key", "/status", "/metrics", "/events", "/"]) {
    const answer = await ask(path);
    expect([path, answer.status]).toEqual([path, 403]);
    const { error } = (await answer.json()) as { error: { code: string; message: string } };
    expect(error).toEqual({ code: "PROTECTED", message: expect.stringContaining("--insecure") });
  }
  for (const path of ["/health", "/ready"]) expect((await ask(path)).status).toBe(200);
  for (const port of [6381, 16381]) expect(await ping(port)).toMatch(/^-DENIED .*--insecure.*\r\n$/);
});

test("--insecure admits remote clients without a warning, and --redis-password lets them authenticate", async (context) => {
  if (why !== undefined) context.skip(why);
  const open = await serving("--insecure", "--http", ":8091", "--redis", ":6391");
  expect(open.stdout).not.toContain('"event":"protected"');
  expect((await ask("/get?key=key", 8091)).status).toBe(404);
  expect(await ping(6391)).toBe("+PONG\r\n");
  await serving("--redis-password", "secret", "--http", ":8101", "--redis", ":6401");
  expect(await ping(6401)).toBe("-NOAUTH Authentication required.\r\n");
});

test("--tls-client-auth require admits remote clients with a valid certificate", async (context) => {
  if (why !== undefined) context.skip(why);
  const host = network!.address("node");
  const authority = await TestAuthority.create();
  const files = await authority.make(host);
  const tls = ["--tls-cert", files.cert, "--tls-key", files.key, "--tls-ca", files.ca];
  await serving(...tls, "--tls-client-auth", "require", "--http", ":8111", "--redis", ":6411");
  const socket = connectSecurely({ host, port: 6411, ...(await contentsOf(files)) });
  socket.write("PING\r\n");
  expect(String((await once(socket, "data"))[0])).toBe("+PONG\r\n");
  socket.destroy();
  await authority.remove();
});
