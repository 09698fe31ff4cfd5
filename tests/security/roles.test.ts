/** Tries every Redis command and HTTP route with each role, and checks that nothing forbidden is executed. */
import * as fc from "fast-check";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { Code } from "../../src/engine/keyspace/operation.ts";
import { operationTable } from "../../src/engine/operations/table.ts";
import { commandDefinitions } from "../../src/redis/commands/index.ts";
import { CommandTable } from "../../src/redis/registry/command-table.ts";
import { includes, type Role, roles } from "../../src/users/role.ts";
import { sequenceOfOne } from "../redis/commands/random-commands.ts";
import { encode, RespConnection } from "../support/redis/resp.ts";
import { GuardedNode, userOf } from "./guarded-node.ts";
import { requests } from "./requests.ts";

const all = { keys: ["*"], channels: ["*"] };
const users = [
  ...roles.map((role) => userOf(role, { role, ...all })),
  userOf("limited", { role: "write", keys: ["{t}*"], channels: ["news:*"] }),
];
const runs = Number(process.env.REDIS_RUNS || 150);

let node: GuardedNode;
beforeAll(async () => {
  node = await GuardedNode.start(users);
});
afterAll(() => node.close());
beforeEach(() => {
  node.service.operations.length = 0;
  node.adminCalls.length = 0;
});

async function signedIn(name: string, port = node.redis.port): Promise<RespConnection> {
  const connection = await RespConnection.connect(port);
  expect(String(await connection.command("AUTH", name, name))).toBe("+OK\r\n");
  return connection;
}

const commands = new CommandTable(commandDefinitions).commands
  .flatMap((spec) => [spec, ...spec.subcommands])
  .filter(({ isServed }) => isServed);

describe("every Redis command", () => {
  test.each(roles)("that needs more than the %s role is refused with NOPERM", async (role) => {
    const connection = await signedIn(role);
    const forbidden = commands.filter((spec) => !includes(role, spec.role));
    for (const { name, arity } of forbidden) {
      const words = name.split("|");
      const filler = Array<string>(Math.max(Math.abs(arity) - words.length, 0)).fill("1");
      expect(String(await connection.command(...words, ...filler))).toBe(
        `-NOPERM this user has no permissions to run the '${name}' command\r\n`,
      );
    }
    expect(node.service.operations).toEqual([]);
    expect(forbidden.length).toBeGreaterThan({ read: 50, write: 8, admin: -1 }[role]);
    connection.close();
  });

  test("leaves the data unchanged if the user has the read role", async () => {
    await fc.assert(
      fc.property(sequenceOfOne, async (steps) => {
        await play(
          "read",
          steps.map(({ args }) => args),
        );
        const changing = node.service.operations.filter(({ code }) => operationTable[code]!.may !== "read");
        expect(changing.map(({ code }) => operationTable[code]!.name)).toEqual([]);
      }),
      { numRuns: runs },
    );
    expect(node.service.operations.length).toBeGreaterThan(runs);
  });

  test("touches only keys that the user may access", async () => {
    await fc.assert(
      fc.property(sequenceOfOne, async (steps) => {
        await play(
          "limited",
          steps.map(({ args }) => args),
        );
        const keys = node.service.operations.flatMap((operation) =>
          operation.keys.map(({ buffer }) => String(buffer)),
        );
        expect(keys.filter((key) => !key.startsWith("{t}"))).toEqual([]);
      }),
      { numRuns: runs },
    );
    expect(node.service.operations.length).toBeGreaterThan(runs / 2);
  });
});

async function play(name: string, requests: readonly Parameters<typeof encode>[0][]): Promise<void> {
  const connection = await signedIn(name);
  await connection.send(Buffer.concat(requests.map((args) => encode(args))));
  // QUIT closes the connection even inside MULTI.
  await connection.send(encode(["QUIT"]));
  await connection.rest();
  connection.close();
}

test("permissions are also enforced for batched commands", async () => {
  const fast = await GuardedNode.start(users, true);
  try {
    const [admin, reader, limited] = [
      await signedIn("admin", fast.redis.port),
      await signedIn("read", fast.redis.port),
      await signedIn("limited", fast.redis.port),
    ];
    const say = async (who: RespConnection, ...requests: string[]): Promise<string> => {
      await who.send(Buffer.concat(requests.map((request) => encode(request.split(" ")))));
      let replies = "";
      for (const _ of requests) replies += String(await who.reply());
      return replies.replace(/-NOPERM [^\r]*/g, "-").replaceAll("\r\n", " ");
    };
    expect(await say(admin, "SET {t}1 a", "SET other b", "HSET h f 1")).toBe("+OK +OK :1 ");
    expect(
      await say(reader, "GET other", "SET other c", "GET other", "MGET {t}1 other", "INCR n", "HGET h f"),
    ).toBe("$1 b - $1 b *2 $1 a $1 b - $1 1 ");
    expect(
      await say(
        limited,
        "GET {t}1",
        "GET other",
        "SET {t}1 x",
        "MSET {t}1 y other y",
        "MGET {t}1 other",
        "GET {t}1",
      ),
    ).toBe("$1 a - +OK - - $1 x ");
    expect(await say(admin, "GET other", "EXISTS n")).toBe("$1 b :0 ");
    for (const one of [admin, reader, limited]) one.close();
  } finally {
    await fast.close();
  }
});

async function ask(
  name: string,
  { method, path }: { method: string; path: string },
  body = method === "POST" ? '{"key":"other","value":"x","tag":"t"}' : undefined,
): Promise<number> {
  const authorization = `Basic ${Buffer.from(`${name}:${name}`).toString("base64")}`;
  const controller = new AbortController();
  const answer = await fetch(`http://127.0.0.1:${node.http.port}${path}`, {
    ...{ method, headers: { authorization }, signal: controller.signal },
    ...(body !== undefined && { body }),
  });
  // An event stream never ends.
  controller.abort();
  return answer.status;
}

describe("every HTTP route", () => {
  test.each<[Role, readonly string[]]>([
    [
      "read",
      [
        "/delete",
        "/drain",
        "/entries/other",
        "/forget",
        "/import",
        "/invalidate",
        "/keys/delete",
        "/keys/expire",
        "/rebalance",
        "/set",
        "/slowlog",
        "/upgrade",
      ],
    ],
    ["write", ["/drain", "/forget", "/rebalance", "/slowlog", "/upgrade"]],
    ["admin", []],
  ])("that needs more than the %s role is refused and has no effect", async (role, paths) => {
    expect(requests.length).toBeGreaterThan(20);
    const refused = new Set<string>();
    for (const request of requests)
      if ((await ask(role, request)) === 403) refused.add(request.path.split("?")[0]!);
    expect([...refused].sort()).toEqual(paths);
    if (role !== "admin") expect(node.adminCalls).toEqual([]);
    const may = new Set(node.service.operations.map(({ code }) => operationTable[code]!.may));
    expect([...may].sort()).toEqual(role === "read" ? ["read"] : ["add", "free", "read"]);
  });

  test("hides foreign entries and key names from a user with key patterns", async () => {
    for (const request of requests) await ask("limited", request);
    // /keys scans, and describes only the user's own keys.
    const foreign = node.service.operations.filter(
      ({ code, keys }) => code !== Code.describe || !keys[0]!.text.startsWith("{t}"),
    );
    expect(foreign.filter(({ code }) => code !== Code.scan)).toEqual([]);
    expect(await ask("limited", { method: "GET", path: "/get?key={t}none" })).toBe(404);
    expect(await ask("limited", { method: "POST", path: "/set" }, '{"key":"{t}1","value":"x"}')).toBe(200);
  });

  test("requires authentication, except the probes and the sign-in routes", async () => {
    const open: string[] = [];
    for (const { method, path } of requests) {
      const answer = await fetch(`http://127.0.0.1:${node.http.port}${path}`, { method });
      if (answer.status !== 401) open.push(path);
      await answer.body?.cancel();
    }
    expect(open.sort()).toEqual(["/", "/health", "/login", "/logout", "/ready", "/whoami"]);
    for (const authorization of ["Basic x", "Basic ####", `Basic ${btoa("admin:wrong")}`, "Digest x"]) {
      const answer = await fetch(`http://127.0.0.1:${node.http.port}/stats`, { headers: { authorization } });
      expect([authorization, answer.status]).toEqual([authorization, 401]);
      expect(answer.headers.get("www-authenticate")).toContain("Basic");
    }
    expect(node.service.operations).toEqual([]);
  });
});
