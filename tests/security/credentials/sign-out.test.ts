/**
 * Signing out of the dashboard on one node revokes the token on all nodes, despite membership changes and
 * NATS outages.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { hashOf } from "../../../src/users/password.ts";
import { userLine } from "../../../src/users/user-lines.ts";
import { Cluster, eventually, type NodeProcess } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-sign-out-"));
let nats: NatsServer;
let cluster: Cluster;

beforeAll(async () => {
  const file = join(folder, "users");
  const rights = { role: "admin", keys: ["*"], channels: ["*"] } as const;
  writeFileSync(file, `${userLine("ann", rights, await hashOf(Buffer.from("secret")))}\n`);
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--users", file]);
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
  rmSync(folder, { recursive: true });
});

const ask = async (node: NodeProcess, path: string, token = "", body?: object): Promise<Response> =>
  await fetch(`http://127.0.0.1:${node.httpPort}${path}`, {
    ...(body !== undefined && { method: "POST", body: JSON.stringify(body) }),
    headers: { authorization: `Bearer ${token}` },
  });
const statusOf = async (node: NodeProcess, token: string): Promise<number> =>
  (await ask(node, "/status", token)).status;
const signIn = async (node: NodeProcess): Promise<string> => {
  const response = await ask(node, "/login", "", { user: "ann", password: "secret" });
  return ((await response.json()) as { token: string }).token;
};

test("/logout revokes a token on every node, including one that starts later, and even if NATS was down", async () => {
  const [one, two] = await Promise.all([cluster.start("node-1"), cluster.start("node-2")]);
  const [token, kept, last] = [await signIn(one), await signIn(one), await signIn(two)];
  for (const node of [one, two]) expect(await statusOf(node, token)).toBe(200);
  expect((await ask(two, "/logout", token, {})).status).toBe(200);
  expect(await statusOf(two, token)).toBe(401);
  await eventually(
    () => statusOf(one, token),
    (status) => status === 401,
    "the other node rejects the token",
  );
  const three = await cluster.start("node-3");
  expect([await statusOf(three, token), await statusOf(three, kept)]).toEqual([401, 200]);

  await nats.terminate();
  await one.logged("nats-disconnected");
  expect((await ask(one, "/logout", last, {})).status).toBe(503);
  expect(await statusOf(one, last)).toBe(401);
  await nats.restart();
  await eventually(
    () => statusOf(three, last),
    (status) => status === 401,
    "the node receives the revocation after NATS restarts",
  );
  expect(await statusOf(three, kept)).toBe(200);
});
