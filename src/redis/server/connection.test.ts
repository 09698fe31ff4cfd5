import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { startHoldableNode } from "../../../tests/support/redis/holdable-node.ts";
import { type Runtime, systemRuntime } from "../../base/runtime.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import { BufferBudget } from "../../net/buffer-budget.ts";
import { silentLog } from "../../telemetry/log.ts";
import { defaultUser } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { type RedisOptions, type RedisServer, startRedis } from "./server.ts";

const service = await startHoldableNode();
const opened: { readonly servers: RedisServer[]; readonly clients: Client[] } = { servers: [], clients: [] };

afterEach(async () => {
  service.release();
  for (const client of opened.clients.splice(0)) client.socket.destroy();
  await Promise.all(opened.servers.splice(0).map((one) => one.close()));
});

async function start(options: Partial<RedisOptions> = {}): Promise<RedisServer> {
  const ring = () => service.node.ring;
  const base = {
    host: "127.0.0.1",
    port: 0,
    service: service.node,
    ring,
    log: silentLog,
    runtime: systemRuntime,
    debug: true,
  };
  const started = await startRedis({ ...base, ...options });
  opened.servers.push(started);
  return started;
}

/** A raw client that collects what it receives as latin1. */
class Client {
  readonly socket: Socket;
  text = "";
  ended = false;
  #changed: () => void = () => {};

  constructor(port: number) {
    this.socket = connect({ port, host: "127.0.0.1", noDelay: true, allowHalfOpen: true });
    opened.clients.push(this);
    this.socket.on("error", () => {});
    this.socket.setEncoding("latin1").on("data", (chunk: string) => {
      this.text += chunk;
      this.#changed();
    });
    this.socket.on("end", () => {
      this.ended = true;
      this.#changed();
    });
  }

  send(text: string): void {
    this.socket.write(Buffer.from(text, "latin1"));
  }

  async until(holds: (text: string) => boolean): Promise<void> {
    while (!holds(this.text)) await new Promise<void>((resolve) => (this.#changed = resolve));
  }

  /** Waits for as many bytes as `expected` has, and compares them with it. */
  async receive(expected: string): Promise<void> {
    await this.until((text) => text.length >= expected.length || this.ended);
    expect(this.text).toBe(expected);
    this.text = "";
  }

  async untilEnd(): Promise<string> {
    await this.until(() => this.ended);
    return this.text;
  }
}

async function client(options: Partial<RedisOptions> = {}): Promise<Client> {
  return new Client((await start(options)).port);
}

/**
 * Makes several round trips on another connection, so that all work that is able to proceed in this process
 * has done so.
 */
async function roundTrips(port: number): Promise<void> {
  const other = new Client(port);
  for (let i = 0; i < 10; i++) {
    other.send("PING\r\n");
    await other.receive("+PONG\r\n");
  }
  other.socket.destroy();
}

function request(...args: string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}

const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;

/** A conversation on one connection: each request and its expected reply. */
const session: readonly (readonly [sent: string, reply: string])[] = [
  ["PING\r\n", "+PONG\r\n"],
  [request("PING", "a b"), bulk("a b")],
  [request("ECHO", "\r\n\0"), bulk("\r\n\0")],
  [request("SET", "k", "v"), "+OK\r\n"],
  [request("GET", "k"), bulk("v")],
  [request("gEt", "none"), "$-1\r\n"],
  ["get k\r\n", bulk("v")],
  [request("SELECT", "0"), "+OK\r\n"],
  [request("SELECT", "16"), "-ERR DB index is out of range\r\n"],
  [request("SELECT", "0"), "+OK\r\n"],
  [request("nope", "a", "b\r\nc"), "-ERR unknown command 'nope', with args beginning with: 'a' 'b  c' \r\n"],
  [request("nope"), "-ERR unknown command 'nope', with args beginning with: \r\n"],
  [request("GET"), "-ERR wrong number of arguments for 'get' command\r\n"],
  [request("Get", "a", "b"), "-ERR wrong number of arguments for 'get' command\r\n"],
  [request("CLIENT"), "-ERR wrong number of arguments for 'client' command\r\n"],
  [request("Client", "foo"), "-ERR unknown subcommand 'foo'. Try CLIENT HELP.\r\n"],
  [request("client", "ID", "x"), "-ERR wrong number of arguments for 'client|id' command\r\n"],
  [request("client|id"), "-ERR unknown command 'client|id', with args beginning with: \r\n"],
  [request("CLIENT", "GETNAME"), "$-1\r\n"],
  [
    request("CLIENT", "SETNAME", "a b"),
    "-ERR Client names cannot contain spaces, newlines or special characters.\r\n",
  ],
  [request("CLIENT", "SETNAME", "me"), "+OK\r\n"],
  [request("CLIENT", "GETNAME"), bulk("me")],
  [request("CLIENT", "SETINFO", "LIB-NAME", "lib"), "+OK\r\n"],
  [request("CLIENT", "SETINFO", "x", "lib"), "-ERR Unrecognized option 'x'\r\n"],
  [request("CLIENT", "NO-EVICT", "on"), "+OK\r\n"],
  [request("CLIENT", "NO-TOUCH", "x"), "-ERR syntax error\r\n"],
  [request("CLIENT", "REPLY", "x"), "-ERR syntax error\r\n"],
  [request("HELLO", "4"), "-NOPROTO unsupported protocol version\r\n"],
  [request("HELLO", "x"), "-ERR Protocol version is not an integer or out of range\r\n"],
  [request("HELLO", "3", "x"), "-ERR Syntax error in HELLO option 'x'\r\n"],
  [request("AUTH", "x", "y", "z"), "-ERR syntax error\r\n"],
  [request("AUTH", "who", "x"), "-WRONGPASS invalid username-password pair or user is disabled.\r\n"],
  [request("WAIT", "0", "-1"), "-ERR timeout is negative\r\n"],
  [request("MODULE", "LIST"), "*0\r\n"],
  [request("COMMAND", "INFO", "nope"), "*1\r\n*-1\r\n"],
  [request("COMMAND", "GETKEYS", "SET", "a", "b"), `*1\r\n${bulk("a")}`],
  [
    request("CONFIG", "GET", "save", "APPENDONLY"),
    `*4\r\n${bulk("appendonly")}${bulk("no")}${bulk("save")}${bulk("")}`,
  ],
  [request("GET", ""), "$-1\r\n"],
  [request("RESET"), "+RESET\r\n"],
  [request("CLIENT", "GETNAME"), "$-1\r\n"],
  ["*1\r\n:1\r\n", "-ERR Protocol error: expected '$', got ':'\r\n"],
];
const sent = session.map(([text]) => text).join("");
const received = session.map(([, reply]) => reply).join("");

describe("a sequence of requests gets the expected replies", () => {
  test("when sent one request at a time", async () => {
    const one = await client();
    for (const [text, reply] of session) {
      one.send(text);
      await one.receive(reply);
    }
    await one.untilEnd();
  });

  test("when sent in one write", async () => {
    const one = await client();
    one.send(sent);
    expect(await one.untilEnd()).toBe(received);
  });

  test("when sent byte by byte", async () => {
    const one = await client();
    for (const byte of sent) {
      one.send(byte);
      await new Promise(setImmediate);
    }
    expect(await one.untilEnd()).toBe(received);
  });

  test("when the client half-closes right after sending", async () => {
    const one = await client();
    one.socket.end(Buffer.from(sent, "latin1"));
    expect(await one.untilEnd()).toBe(received);
  });
});

/**
 * A runtime whose clock advances 10 µs on every read, so that a time slice is the same amount of work on any
 * machine.
 */
function slowRuntime(): Runtime {
  let nowMs = 0;
  return { ...systemRuntime, monotonicMs: () => (nowMs += 0.01) };
}

test.each([
  ["empty lines", "\r\n"],
  ["lines of blanks", " \n"],
  ["empty arrays", "*0\r\n"],
  ["small requests", "*1\r\n$4\r\nPING\r\n"],
])("other clients are served while one has sent 100,000 %s", async (_, chunk) => {
  const { port } = await start({ runtime: slowRuntime() });
  const [one, other] = [new Client(port), new Client(port)];
  other.send("PING\r\n");
  await other.receive("+PONG\r\n");
  const bytes = `${chunk.repeat(100_000)}QUIT\r\n`;
  await new Promise((sent) => one.socket.write(bytes, sent));
  other.send("PING\r\n");
  await other.receive("+PONG\r\n");
  expect(one.ended).toBe(false);
  expect(await one.untilEnd()).toMatch(/^(\+PONG\r\n)*\+OK\r\n$/);
});

/** Resolves with the number of calls of that command on the observer's server, once there are `count`. */
async function untilStarted(observer: Client, command: string, count: number): Promise<number> {
  for (;;) {
    observer.text = "";
    observer.send("INFO commandstats\r\nPING\r\n");
    await observer.until((text) => text.endsWith("+PONG\r\n"));
    const calls = Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(observer.text)?.[1]);
    if (calls >= count) return calls;
  }
}

describe("while operations wait", () => {
  test("replies keep the order of the requests", async () => {
    const one = await client();
    one.send(request("SET", "a", "1"));
    await one.receive("+OK\r\n");
    service.hold();
    one.send(`${request("GET", "a")}PING\r\n${request("GET", "b")}${request("ECHO", "x")}nope\r\n`);
    await service.untilHeld(1);
    expect(one.text).toBe("");
    service.release();
    await one.receive(
      `${bulk("1")}+PONG\r\n$-1\r\n${bulk("x")}-ERR unknown command 'nope', with args beginning with: \r\n`,
    );
  });

  test("a later request doesn't start, whatever its key", async () => {
    const one = await client();
    service.hold();
    one.send(`${request("SET", "order", "1")}${request("SET", "other", "2")}${request("GET", "order")}`);
    await service.untilHeld(1);
    // A later request on another connection has started, so these would have started too if they weren't waiting.
    const other = new Client(one.socket.remotePort!);
    other.send(request("GET", "order"));
    await service.untilHeld(2);
    expect(service.heldCount).toBe(2);
    service.release();
    await one.receive(`+OK\r\n+OK\r\n${bulk("1")}`);
  });

  test("their keys and values are not overwritten by later input", async () => {
    const { port } = await start();
    const [one, observer] = [new Client(port), new Client(port)];
    service.hold();
    const count = 200;
    for (let i = 0; i < count; i++) {
      one.send(request("SET", `kept:${i}`, `value ${i} ${"x".repeat(i * 10)}`));
      await untilStarted(observer, "set", i + 1);
    }
    service.release();
    await one.receive("+OK\r\n".repeat(count));
    for (let i = 0; i < count; i++) {
      one.send(request("GET", `kept:${i}`));
      await one.receive(bulk(`value ${i} ${"x".repeat(i * 10)}`));
    }
  });

  test("no more requests start than the limit plus one batch", async () => {
    const { port } = await start({ limits: { unansweredMax: 5 } });
    const one = new Client(port);
    service.hold();
    one.send(Array.from({ length: 600 }, (_, i) => request("GET", `many:${i}`)).join(""));
    const observer = new Client(port);
    await untilStarted(observer, "get", 5);
    await roundTrips(port);
    expect(await untilStarted(observer, "get", 5)).toBeLessThanOrEqual(batchOperationsMax + 4);
    const heldBefore = service.executed;
    service.release();
    await one.receive("$-1\r\n".repeat(600));
    expect(service.executed - heldBefore).toBe(600);
  });

  test("the server closes only after they are answered", async () => {
    const started = await start({ limits: { closeGraceMs: 1, closeTimeoutMs: 60_000 } });
    const [one, idle] = [new Client(started.port), new Client(started.port)];
    idle.send("PING\r\n");
    await idle.receive("+PONG\r\n");
    service.hold();
    one.send(request("GET", "late"));
    await service.untilHeld(1);
    let closed = false;
    const closing = started.close().then(() => {
      closed = true;
    });
    // Idle connections are closed first.
    await idle.untilEnd();
    expect(closed).toBe(false);
    service.release();
    await one.receive("$-1\r\n");
    await closing;
  });
});

describe("connection limits", () => {
  test("execution pauses for a client that doesn't read its replies", async () => {
    const started = await start({ limits: { unsentBytesMax: 100_000 } });
    const one = new Client(started.port);
    one.send(request("SET", "large", "x".repeat(1_000_000)));
    await one.receive("+OK\r\n");
    one.socket.pause();
    const before = service.executed;
    const count = 500;
    one.send(request("GET", "large").repeat(count));
    // Requests execute only until the socket buffers are full, which is far fewer than were sent.
    let seen: number;
    do {
      seen = service.executed;
      await roundTrips(started.port);
    } while (service.executed > seen);
    expect(service.executed - before).toBeLessThan(100);
    one.socket.resume();
    const whole = bulk("x".repeat(1_000_000)).length * count;
    let size = 0;
    one.socket.removeAllListeners("data");
    for await (const chunk of one.socket) {
      size += (chunk as string).length;
      if (size >= whole) break;
    }
    expect(size).toBe(whole);
  });

  test("a client may send 20 MB of requests before it reads any of the 20 MB of replies", async () => {
    const one = await client();
    const values = Array.from({ length: 2_000 }, (_, i) => String(i).padEnd(10_000, "x"));
    one.socket.pause();
    await new Promise((sent) =>
      one.socket.write(values.map((value) => request("ECHO", value)).join(""), sent),
    );
    one.socket.end().resume();
    expect((await one.untilEnd()) === values.map(bulk).join("")).toBe(true);
  });

  test("requests of a client that doesn't read take at most half of the buffer budget", async () => {
    const budget = new BufferBudget({ sizeBytesMax: 8_000_000, runtime: systemRuntime, log: silentLog });
    const { port } = await start({ budget });
    const one = new Client(port);
    const value = "x".repeat(10_000);
    one.socket.pause().end(request("ECHO", value).repeat(4_000));
    while (budget.usedFraction < 1 / 2) await roundTrips(port);
    await roundTrips(port);
    expect(budget.heldBytes).toBeLessThan(4_500_000);
    one.socket.resume();
    expect((await one.untilEnd()).length).toBe(4_000 * bulk(value).length);
  });

  test("a client beyond the connection limit is refused, and the existing one is unaffected", async () => {
    const started = await start({ limits: { clientsMax: 1 } });
    const one = new Client(started.port);
    one.send("PING\r\n");
    await one.receive("+PONG\r\n");
    const other = new Client(started.port);
    expect(await other.untilEnd()).toBe("-ERR max number of clients reached\r\n");
    one.send("PING\r\n");
    await one.receive("+PONG\r\n");
  });

  test("at the connection limit, a new client replaces one that has sent nothing", async () => {
    const started = await start({ limits: { clientsMax: 1 } });
    const silent = new Client(started.port);
    await once(silent.socket, "connect");
    const other = new Client(started.port);
    other.send("PING\r\n");
    await other.receive("+PONG\r\n");
    expect(await silent.untilEnd()).toBe("-ERR max number of clients reached\r\n");
  });

  test("a value over 16 MiB is refused, and the connection stays usable", async () => {
    const one = await client();
    one.send(request("SET", "huge", "x".repeat(16 * 1024 * 1024 + 1)));
    one.send("PING\r\n");
    await one.until((text) => text.endsWith("+PONG\r\n"));
    expect(one.text).toBe(
      "-ERR the request or a value in it is too large: at most 16777216 bytes\r\n+PONG\r\n",
    );
  });

  test("a value of exactly 16 MiB is accepted", async () => {
    const one = await client();
    const value = "y".repeat(16 * 1024 * 1024);
    one.send(`${request("SET", "huge", value)}${request("GET", "huge")}`);
    await one.receive(`+OK\r\n${bulk(value)}`);
  });
});

test.each([
  "POST / HTTP/1.1\r\n\r\nSET smuggled 1\r\n",
  "GET x y\r\nhost: 127.0.0.1\r\n\r\nSET smuggled 1\r\n",
])("an HTTP request is disconnected before commands in its body execute: %j", async (text) => {
  const one = await client();
  one.send(text);
  await one.untilEnd();
  const other = await client();
  other.send(request("GET", "smuggled"));
  await other.receive("$-1\r\n");
});

test("a connection is unregistered after QUIT, even if its client keeps it open", async () => {
  const { port } = await start({ limits: { lingerMs: 60_000 } });
  const [one, other] = [new Client(port), new Client(port)];
  one.send("CLIENT ID\r\nQUIT\r\n");
  const id = Number.parseInt((await one.untilEnd()).slice(1), 10);
  other.send(`CLIENT LIST ID ${id}\r\nCLIENT TRACKING ON REDIRECT ${id}\r\n`);
  await other.receive(`${bulk("")}-ERR The client ID you want redirect to does not exist\r\n`);
});

test("CLIENT REPLY OFF and SKIP suppress replies, and ON restores them", async () => {
  const one = await client();
  const skip = request("CLIENT", "REPLY", "SKIP");
  one.send(`${skip}${request("SET", "quiet", "1")}${request("GET", "quiet")}${skip}nope\r\nPING\r\n`);
  await one.receive(`${bulk("1")}+PONG\r\n`);
  one.send(
    `${request("CLIENT", "REPLY", "OFF")}PING\r\n${skip}PING\r\nPING\r\n${request("CLIENT", "REPLY", "ON")}PING\r\n`,
  );
  await one.receive("+OK\r\n+PONG\r\n");
});

test("CLIENT REPLY SKIP also suppresses a delayed reply", async () => {
  const one = await client();
  service.hold();
  one.send(`${request("CLIENT", "REPLY", "SKIP")}${request("GET", "a")}${request("GET", "b")}PING\r\n`);
  await service.untilHeld(1);
  service.release();
  await one.receive("$-1\r\n+PONG\r\n");
});

describe("with a password", () => {
  const password = "secret";
  const users = () => new Users([defaultUser(password)], systemRuntime, silentLog);
  const needed = "-NOAUTH Authentication required.\r\n";
  const wrong = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";

  test("commands are refused until AUTH succeeds", async () => {
    const one = await client({ users: users() });
    one.send(`${request("GET", "a")}PING\r\n${request("AUTH", "wrong")}${request("AUTH", "user", password)}`);
    await one.receive(`${needed}${needed}${wrong}${wrong}`);
    one.send(`nope\r\n${request("AUTH", password)}PING\r\n${request("RESET")}PING\r\n`);
    await one.receive(
      `-ERR unknown command 'nope', with args beginning with: \r\n+OK\r\n+PONG\r\n+RESET\r\n${needed}`,
    );
    one.send(`${request("AUTH", "default", password)}PING\r\nQUIT\r\nPING\r\n`);
    expect(await one.untilEnd()).toBe("+OK\r\n+PONG\r\n+OK\r\n");
  });

  test("HELLO can authenticate, and changes nothing without valid credentials", async () => {
    const one = await client({ users: users() });
    one.send(request("HELLO", "3"));
    await one.until((text) => text.endsWith("\r\n"));
    expect(one.text).toMatch(/^-NOAUTH HELLO must be called with the client already authenticated/);
    one.text = "";
    one.send(`${request("HELLO", "3", "AUTH", "default", "wrong")}${request("GET", "a")}`);
    await one.receive(`${wrong}${needed}`);
    one.send(
      `${request("HELLO", "3", "AUTH", "default", password, "SETNAME", "me")}${request("CLIENT", "GETNAME")}`,
    );
    await one.until((text) => text.endsWith(bulk("me")));
    expect(one.text.replace(/\$2\r\nid\r\n:\d+/, "$2\r\nid\r\n:1")).toBe(
      `%7\r\n${bulk("server")}${bulk("redis")}${bulk("version")}${bulk("7.4.0")}${bulk("proto")}:3\r\n${bulk("id")}:1\r\n` +
        `${bulk("mode")}${bulk("standalone")}${bulk("role")}${bulk("master")}${bulk("modules")}*0\r\n${bulk("me")}`,
    );
    one.text = "";
    one.send(request("GET", "none"));
    await one.receive("_\r\n");
  });

  test("requests have a lower size limit before authentication", async () => {
    const one = await client({ users: users() });
    one.send("*11\r\n");
    expect(await one.untilEnd()).toBe("-ERR Protocol error: unauthenticated multibulk length\r\n");
  });
});

test("errors of the cache layer are translated into Redis errors", async () => {
  const { RingcacheError } = await import("../../base/errors.ts");
  const service = new StoreService(systemRuntime);
  const one = await client({ service });
  const fail = async (error: InstanceType<typeof RingcacheError>, text: string): Promise<void> => {
    service.failure = error;
    one.send(request("SET", "a", "1"));
    await one.receive(`-${text}\r\n`);
    service.failure = undefined;
  };
  await fail(
    new RingcacheError("MEMORY_FULL", "x"),
    "OOM command not allowed when used memory > 'maxmemory'.",
  );
  await fail(new RingcacheError("NOT_READY", "it joins"), "LOADING it joins");
  await fail(new RingcacheError("OVERLOADED", "much"), "ERR OVERLOADED much");
  await fail(
    new RingcacheError("LINK_LOST", "gone", { outcome: "unknown" }),
    "ERR LINK_LOST gone (it may have been carried out)",
  );
});

test("starting on a port that is in use fails with PORT_UNUSABLE", async () => {
  const { port } = await start();
  await expect(start({ port })).rejects.toMatchObject({ code: "PORT_UNUSABLE" });
});

test("a client that disconnects while its requests wait is cleaned up", async () => {
  const started = await start();
  const one = new Client(started.port);
  service.hold();
  one.send(request("GET", "a").repeat(10));
  await service.untilHeld(1);
  one.socket.resetAndDestroy();
  const other = new Client(started.port);
  await once(other.socket, "connect");
  other.send(request("CLIENT", "LIST"));
  await other.until((text) => text.endsWith("\n\r\n"));
  service.release();
  for (;;) {
    other.text = "";
    other.send(request("CLIENT", "LIST"));
    await other.until((text) => text.endsWith("\n\r\n"));
    if (other.text.split("\n").filter((line) => line.startsWith("id=")).length === 1) break;
  }
});
