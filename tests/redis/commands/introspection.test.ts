/**
 * Tests the introspection commands (INFO, CLIENT, COMMAND). The same expectations hold for a real
 * redis-server.
 */
import { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";

let subject: RedisSubject;
const open: Redis[] = [];

beforeAll(async () => {
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());
beforeEach(async () => {
  await connect().flushall();
  for (const port of new Set(subject.ports)) await connect(port).config("RESETSTAT");
});
afterEach(() => {
  for (const client of open.splice(0)) client.disconnect();
});

function connect(port = subject.ports[0]): Redis {
  const client = new Redis(port);
  open.push(client);
  return client;
}

/** The fields of `name:value` lines. */
function fieldsOf(info: string): Record<string, string> {
  const lines = info.split("\r\n").filter((line) => line.includes(":"));
  return Object.fromEntries(
    lines.map((line) => [line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 1)]),
  );
}

/** The sum over all nodes. */
async function counted(field: string): Promise<number> {
  let sum = 0;
  for (const port of new Set(subject.ports))
    sum += Number(fieldsOf(await connect(port).info("stats"))[field]);
  return sum;
}

/** The `name=value` fields of the client's line in CLIENT LIST. */
async function clientLine(client: Redis, asked: Redis = client): Promise<Record<string, string>> {
  const id = await client.client("ID");
  const line = String(await asked.client("LIST", "ID", id));
  return Object.fromEntries(
    line
      .trim()
      .split(" ")
      .map((field) => field.split("=") as [string, string]),
  );
}

describe("INFO", () => {
  test("counts keyspace hits and misses, whichever node owns the keys", async () => {
    const client = connect();
    for (let i = 0; i < 20; i++) await client.set(`key:${i}`, "value");
    for (let i = 0; i < 30; i++) await client.get(`key:${i}`);
    expect([await counted("keyspace_hits"), await counted("keyspace_misses")]).toEqual([20, 10]);
  });

  test("counts total, failed and rejected calls per command", async () => {
    const client = connect();
    const pipeline = client.pipeline();
    for (let i = 0; i < 50; i++) pipeline.set("text", "value").get("text");
    await pipeline.exec();
    await client.hset("hash", "field", "value");
    await expect(client.call("HGETALL", "text")).rejects.toThrow("WRONGTYPE");
    await expect(client.call("GET")).rejects.toThrow("wrong number");
    await client.multi().incr("n").incr("n").exec();
    const info = fieldsOf(await client.info("commandstats"));
    const of = (name: string): string => info[`cmdstat_${name}`]!.replace(/usec=.*,rej/, "rej");
    expect(of("set")).toBe("calls=50,rejected_calls=0,failed_calls=0");
    expect(of("get")).toBe("calls=50,rejected_calls=1,failed_calls=0");
    expect(of("hset")).toBe("calls=1,rejected_calls=0,failed_calls=0");
    expect(of("hgetall")).toBe("calls=1,rejected_calls=0,failed_calls=1");
    expect(of("incr")).toBe("calls=2,rejected_calls=0,failed_calls=0");
    expect(Number(/usec_per_call=([\d.]+)/.exec(info.cmdstat_set!)![1])).toBeGreaterThan(0);
    expect(fieldsOf(await client.info("errorstats"))).toMatchObject({ errorstat_WRONGTYPE: "count=1" });
    expect(await client.info()).not.toContain("cmdstat_");
    expect(Number(fieldsOf(await client.info("stats")).total_commands_processed)).toBeGreaterThan(100);
  });

  test("counts channels and patterns", async () => {
    const listener = connect();
    await listener.subscribe("a", "b");
    await listener.psubscribe("c*");
    const { pubsub_channels, pubsub_patterns } = fieldsOf(await connect().info("stats"));
    expect([pubsub_channels, pubsub_patterns]).toEqual(["2", "1"]);
  });
});

describe("CLIENT", () => {
  test("LIST shows a client's address, subscriptions and watched keys", async () => {
    const asked = connect();
    const client = connect();
    await client.watch("a", "b");
    const { addr, laddr, watch, multi } = await clientLine(client);
    expect(addr).toBe(
      `127.0.0.1:${(client as unknown as { stream: { localPort: number } }).stream.localPort}`,
    );
    expect(laddr).toBe(`127.0.0.1:${subject.ports[0]}`);
    // Redis has this field only since 7.4.
    if (subject.kind === "ringcache") expect(watch).toBe("2");
    expect(multi).toBe("-1");
    await client.unwatch();
    const id = await client.client("ID");
    await client.subscribe("x", "y");
    await client.psubscribe("z*");
    const line = String(await asked.client("LIST", "ID", id));
    expect(line).toContain(" flags=P ");
    expect(line).toContain(" sub=2 psub=1 ");
  });

  test("KILL closes the connections that match its filters", async () => {
    const [asked, victim, other] = [connect(), connect(), connect()];
    for (const client of [victim, other]) client.on("error", () => {});
    const id = await victim.client("ID");
    const otherId = await other.client("ID");
    expect(await asked.client("KILL", "ID", id)).toBe(1);
    expect(await asked.client("KILL", "ID", id)).toBe(0);
    const { addr } = await clientLine(other, asked);
    expect(await asked.call("CLIENT", "KILL", addr!)).toBe("OK");
    // Both have reconnected with new ids.
    expect(await victim.client("ID")).not.toBe(id);
    expect(await other.client("ID")).not.toBe(otherId);
    // With SKIPME yes, the default, the caller's own connection is spared.
    expect(await asked.client("KILL", "TYPE", "normal", "SKIPME", "yes")).toBeGreaterThanOrEqual(2);
    expect(await asked.ping()).toBe("PONG");
  });
});

test("every command with subcommands has HELP, which names them", async () => {
  const client = connect(subject.clusterPorts[0]);
  const commands = (await client.call("COMMAND")) as unknown as [string, ...unknown[]][];
  const containers = commands.filter((info) => (info[9] as unknown[]).length > 0);
  expect(containers.length).toBeGreaterThan(8);
  for (const [name, ...info] of containers) {
    const lines = (await client.call(name, "HELP")) as string[];
    expect(lines[0], name).toContain(`${name.toUpperCase()} <subcommand>`);
    if (subject.kind === "redis-server") continue;
    const words = lines.map((line) => line.split(" ")[0]!.toLowerCase());
    for (const [subcommand] of info[8] as [string][]) expect(words).toContain(subcommand.split("|")[1]);
  }
});

test("ROLE, SLOWLOG, LATENCY and MEMORY reply as monitoring tools expect", async () => {
  const client = connect();
  expect(await client.call("ROLE")).toEqual(["master", expect.any(Number), []]);
  expect(await client.call("SLOWLOG", "RESET")).toBe("OK");
  expect(await client.call("SLOWLOG", "GET", 0)).toEqual([]);
  expect(await client.call("LATENCY", "HISTORY", "unknown")).toEqual([]);
  // Enough keys that the queried node owns some.
  for (let i = 0; i < 50; i++) await client.set(`key:${i}`, "value");
  const stats = (await client.call("MEMORY", "STATS")) as unknown[];
  expect(stats[stats.indexOf("total.allocated") + 1]).toBeGreaterThan(0);
  expect(await client.call("MEMORY", "USAGE", "key:1")).toBeGreaterThan(0);
});
