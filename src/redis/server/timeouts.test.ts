import { afterEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { encode, RespConnection } from "../../../tests/support/redis/resp.ts";
import { silentLog } from "../../telemetry/log.ts";
import { defaultUser } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { defaultRedisLimits } from "../resp/limits.ts";
import { type RedisServer, startRedis } from "./server.ts";

const { requestStalledMs, requestTimeoutMs, authenticationTimeoutMs, timeoutCheckMs } = defaultRedisLimits;
const runtime = new ManualRuntime();
const service = new StoreService(runtime);
const opened: { servers: RedisServer[]; clients: RespConnection[] } = { servers: [], clients: [] };

afterEach(async () => {
  for (const client of opened.clients.splice(0)) client.close();
  await runtime.settle();
  const closings = opened.servers.splice(0).map((one) => one.close());
  await runtime.advance(10_000);
  await Promise.all(closings);
});

/**
 * A round trip on a second connection shows that the first one's bytes have been read, because the server
 * reads in arrival order.
 */
async function connect(password = ""): Promise<{ client: RespConnection; passed: () => Promise<void> }> {
  const started = await startRedis({
    ...{ host: "127.0.0.1", port: 0, service, ring: () => undefined, log: silentLog, runtime },
    users: password === "" ? undefined : new Users([defaultUser(password)], runtime, silentLog),
  });
  const [client, other] = [
    await RespConnection.connect(started.port),
    await RespConnection.connect(started.port),
  ];
  opened.servers.push(started);
  opened.clients.push(client, other);
  return { client, passed: async () => void (await other.command("HELLO", "x")) };
}

const set = encode(["SET", "slow", "x".repeat(100)]);
const late = "-ERR timed out reading the request\r\n";

describe("a partly received request", () => {
  test.each([
    ["in its length", Buffer.from("*3\r\n$3\r")],
    ["in its value", set.subarray(0, -50)],
    ["in an inline line", Buffer.from("GET slo")],
    ["in a value that is too large", Buffer.from("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000000\r\nxxx")],
  ])("that stalls %s closes the connection", async (_, begun) => {
    const { client, passed } = await connect();
    await client.send(begun);
    await passed();
    await runtime.advance(requestStalledMs + timeoutCheckMs);
    expect((await client.rest()).toString()).toMatch(new RegExp(`${late}$`));
  });

  test("may arrive slowly until the request timeout", async () => {
    const { client, passed } = await connect();
    const stepMs = requestStalledMs / 2;
    for (let ms = 0; ms < requestTimeoutMs - timeoutCheckMs; ms += stepMs) {
      const at = ms / stepMs;
      await client.send(set.subarray(at, at + 1));
      await passed();
      await runtime.advance(stepMs);
    }
    await runtime.advance(2 * timeoutCheckMs);
    expect((await client.rest()).toString()).toBe(late);
  });

  test("that completes in time is answered, and so are slow requests after it", async () => {
    const { client, passed } = await connect();
    for (let i = 0; i < 8; i++) {
      await client.send(set.subarray(0, 40));
      await passed();
      await runtime.advance(requestStalledMs - 2 * timeoutCheckMs);
      await client.send(Buffer.concat([set.subarray(40), set.subarray(0, 20)]));
      expect((await client.reply()).toString()).toBe("+OK\r\n");
      await runtime.advance(requestStalledMs - 2 * timeoutCheckMs);
      await client.send(set.subarray(20));
      expect((await client.reply()).toString()).toBe("+OK\r\n");
    }
  });
});

test("an idle connection is not closed", async () => {
  const { client } = await connect();
  expect((await client.command("PING")).toString()).toBe("+PONG\r\n");
  await runtime.advance(3_600_000);
  expect((await client.command("PING")).toString()).toBe("+PONG\r\n");
});

test("a client that doesn't authenticate in time is closed with an error, and an authenticated one stays connected", async () => {
  const { client } = await connect("secret");
  const { client: member } = await connect("secret");
  expect((await member.command("AUTH", "secret")).toString()).toBe("+OK\r\n");
  expect((await client.command("PING")).toString()).toMatch(/^-NOAUTH/);
  await runtime.advance(authenticationTimeoutMs + 2 * timeoutCheckMs);
  expect((await client.rest()).toString()).toBe("-ERR the client did not authenticate in time\r\n");
  expect((await member.command("PING")).toString()).toBe("+PONG\r\n");
});
