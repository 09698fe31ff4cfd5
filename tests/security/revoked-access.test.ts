/**
 * After a user is removed or a connection authenticates as another user, it must receive nothing under its
 * old permissions. Also covers malformed commands from restricted users.
 */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { RespConnection } from "../support/redis/resp.ts";
import { GuardedNode, userOf } from "./guarded-node.ts";

const all = { keys: ["*"], channels: ["*"] };
const admin = userOf("admin", { role: "admin", ...all });
const spy = userOf("spy", { role: "read", ...all });
const nobody = userOf("nobody", { role: "read", keys: [], channels: [] });
const hearer = userOf("hearer", { role: "read", keys: ["own:*"], channels: ["*"] });
const limited = userOf("limited", { role: "write", keys: ["own:*"], channels: ["own:*"] });

let node: GuardedNode;
beforeAll(async () => {
  node = await GuardedNode.start([admin, spy, nobody, hearer, limited], true);
});
afterAll(() => node.close());

async function signedIn(name: string): Promise<RespConnection> {
  const connection = await RespConnection.connect(node.redis.port);
  expect(String(await connection.command("AUTH", name, name))).toBe("+OK\r\n");
  return connection;
}

test("a restricted user's command without arguments gets only an arity error", async () => {
  const connection = await signedIn("limited");
  for (const name of ["PUBLISH", "GET", "SET", "SUBSCRIBE", "MGET", "SPUBLISH", "PSUBSCRIBE"]) {
    expect(String(await connection.command(name))).toBe(
      `-ERR wrong number of arguments for '${name.toLowerCase()}' command\r\n`,
    );
  }
  connection.close();
});

test("authenticating as another user ends the previous user's subscriptions and tracking", async () => {
  const writer = await signedIn("admin");
  const listener = await signedIn("spy");
  await listener.command("HELLO", "3");
  await listener.command("CLIENT", "TRACKING", "ON", "BCAST");
  await listener.command("PSUBSCRIBE", "*");
  expect(String(await listener.command("AUTH", "nobody", "nobody"))).toBe("+OK\r\n");
  expect(String(await writer.command("PUBLISH", "news", "secret"))).toBe(":0\r\n");
  await writer.command("SET", "secret", "1");
  // No push message precedes the reply.
  expect(String(await listener.command("PING"))).toBe("+PONG\r\n");
  writer.close();
  listener.close();
});

test("keyspace notifications reach only users who may access the key", async () => {
  const [writer, every, some] = await Promise.all(["admin", "spy", "hearer"].map(signedIn));
  for (const listener of [every!, some!]) await listener.command("PSUBSCRIBE", "__key*");
  for (const [channel, text] of [
    ["__keyspace@0__:other", "set"],
    ["__keyevent@0__:set", "other"],
    ["__keyspace@0__:own:1", "set"],
  ])
    await writer!.command("PUBLISH", channel!, text!);
  expect(String(await every!.reply())).toContain("__keyspace@0__:other");
  expect(String(await some!.reply())).toContain("__keyspace@0__:own:1");
  for (const connection of [writer, every, some]) connection!.close();
});

test("a removed user's connections are closed, even while they are busy", async () => {
  const writer = await signedIn("admin");
  const spies = await Promise.all(Array.from({ length: 20 }, () => signedIn("spy")));
  const closed = spies.map(async (connection) => {
    await connection.command("HELLO", "3");
    await connection.command("PSUBSCRIBE", "*");
    for (;;) await connection.command("SINTER", "a", "b").catch(() => Promise.reject(connection));
  });
  await new Promise((resolve) => setTimeout(resolve, 50));
  node.users.replace([admin, nobody, limited]);
  expect(await Promise.allSettled(closed)).toHaveLength(20);
  expect(String(await writer.command("PUBLISH", "news", "layoffs"))).toBe(":0\r\n");
  writer.close();
});

test("the event stream ends for a removed user, and continues for others", async () => {
  node.users.replace([admin, spy]);
  const open = async (name: string): Promise<{ chunks: string[]; ended: Promise<void> }> => {
    const authorization = `Basic ${Buffer.from(`${name}:${name}`).toString("base64")}`;
    const { body } = await fetch(`http://127.0.0.1:${node.http.port}/events`, { headers: { authorization } });
    const chunks: string[] = [];
    const ended = (async () => {
      for await (const chunk of body!) chunks.push(Buffer.from(chunk).toString());
    })().catch(() => {});
    await vi.waitFor(() => expect(chunks.join("")).toContain("event: state"));
    return { chunks, ended };
  };
  const [ofSpy, ofAdmin] = [await open("spy"), await open("admin")];
  node.users.replace([admin]);
  await ofSpy.ended;
  const before = ofAdmin.chunks.length;
  await vi.waitFor(() => expect(ofAdmin.chunks.length).toBeGreaterThan(before), { timeout: 20_000 });
});
