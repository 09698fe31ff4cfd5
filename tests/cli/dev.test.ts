/** The built `ringcache dev` end to end, with stock HTTP and Redis clients. */
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { Program } from "../support/processes/node-process.ts";

test("ringcache dev serves one cache over HTTP and the Redis protocol on three nodes, and stops on SIGINT", async () => {
  const dev = new Program(["dev", "--nodes", "3", "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"]);
  onTestFinished(async () => void (await dev.kill()));
  await dev.until(() => dev.stdout.includes("Ctrl-C") || undefined, "dev prints its addresses", 60_000);
  const nodes = [...dev.stdout.matchAll(/^ {2}node-\d +(http:\S+) +(redis:\S+)$/gm)].map(
    ([, url, redis]) => ({
      url: url!,
      redis: new Redis(redis!),
    }),
  );
  expect(nodes).toHaveLength(3);

  const owners = new Set<string>();
  for (let i = 0; i < 30; i++) {
    const [first, second, third] = [0, 1, 2].map((offset) => nodes[(i + offset) % 3]);
    const key = `user:${i}`;
    const body = JSON.stringify({ key, value: "Alice" });
    const stored = await fetch(`${first!.url}/set`, { method: "POST", body });
    owners.add(((await stored.json()) as { node: string }).node);
    expect(await second!.redis.set(key, "Bob", "GET")).toBe("Alice");
    expect(await (await fetch(`${third!.url}/entries/${key}`)).text()).toBe("Bob");
    expect(await first!.redis.del(key)).toBe(1);
    expect((await fetch(`${second!.url}/get?key=${key}`)).status).toBe(404);
  }
  expect(owners.size).toBe(3);

  await Promise.all(nodes.map(({ redis }) => Promise.all([redis.incr("visits"), redis.incr("visits")])));
  expect(await nodes[0]!.redis.get("visits")).toBe("6");
  expect((await fetch(nodes[0]!.url)).headers.get("content-type")).toContain("text/html");

  await Promise.all(nodes.map(({ redis }) => redis.quit()));
  dev.signal("SIGINT");
  expect(await dev.exited).toEqual({ code: 0, signal: null });
});
