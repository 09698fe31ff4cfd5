/**
 * Tests CLIENT TRACKING on three nodes by comparing every frame with a real redis-server's, and with
 * node-redis's client-side cache.
 */
import { connect, type Socket } from "node:net";
import { BasicClientSideCache, createClient } from "redis";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { until } from "../../support/recorder.ts";
import { decode, encode, type Node } from "../../support/redis/resp.ts";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

let subject: RedisSubject;
let real: RedisServer;
beforeAll(async () => {
  [subject, real] = await Promise.all([startRedisSubject(), startRedisServer()]);
});
afterAll(async () => {
  await Promise.all([subject?.end(), real?.stop()]);
});

const clients: Client[] = [];
afterEach(() => {
  for (const client of clients.splice(0)) client.socket.destroy();
});

/** Records every frame that it receives, in order. */
class Client {
  readonly socket: Socket;
  readonly frames: Node[] = [];
  #bytes = Buffer.alloc(0);
  #replies = 0;

  constructor(port: number) {
    clients.push(this);
    this.socket = connect(port, "127.0.0.1").on("data", (chunk: Buffer) => {
      this.#bytes = Buffer.concat([this.#bytes, chunk]);
      for (let found = decode(this.#bytes); found !== undefined; found = decode(this.#bytes)) {
        this.frames.push(found.node);
        this.#bytes = this.#bytes.subarray(found.end);
        if (!isPush(found.node)) this.#replies++;
      }
    });
  }

  async ask(...args: string[]): Promise<Node> {
    const before = this.#replies;
    this.socket.write(encode(args));
    await until(() => this.#replies > before, `there is a reply to ${args.join(" ")}`);
    return this.frames.findLast((frame) => !isPush(frame))!;
  }
}

function isPush({ type, elements }: Node): boolean {
  return type === ">" || (type === "*" && elements?.[0]?.text === "message");
}

/**
 * Step syntax: `1 GET key` sends a command from client 1. `~ 0 2` waits until client 0 has received two
 * invalidations in total. `ID1` is the id of client 1.
 */
const scenarios: Readonly<Record<string, readonly string[]>> = {
  "a tracked key is invalidated once, whichever client changes it": [
    ...["0 HELLO 3", "0 CLIENT TRACKING ON", "1 SET a 1", "1 SET b 1", "0 GET a", "0 MGET b none"],
    ...[
      "1 SET a 2",
      "~ 0 1",
      "1 SET a 3",
      "1 DEL b",
      "~ 0 2",
      "1 SET none 1",
      "~ 0 3",
      "0 GET a",
      "0 SET a 4",
      "~ 0 4",
    ],
    ...["0 GET a", "1 PEXPIRE a 30", "~ 0 5", "0 GET b", "0 CLIENT TRACKING OFF", "1 SET b 5", "0 GET b"],
  ],
  "expiry invalidates a key": ["0 HELLO 3", "0 CLIENT TRACKING ON", "1 SET a 1 PX 1000", "0 GET a", "~ 0 1"],
  "reads and writes in a transaction are tracked": [
    ...["0 HELLO 3", "0 CLIENT TRACKING ON", "1 SET {a}1 1", "0 MULTI", "0 GET {a}1", "0 EXEC"],
    ...["1 MULTI", "1 SET {a}1 2", "1 EXEC", "~ 0 1"],
  ],
  "NOLOOP: a client isn't notified of its own writes": [
    ...["0 HELLO 3", "0 CLIENT TRACKING ON NOLOOP", "0 GET a", "0 SET a 1", "0 GET a", "1 SET a 2", "~ 0 1"],
  ],
  "OPTIN and OPTOUT: the client chooses which keys are tracked": [
    ...[
      "0 HELLO 3",
      "0 CLIENT TRACKING ON OPTIN",
      "1 MSET a 1 b 1",
      "0 GET a",
      "0 CLIENT CACHING YES",
      "0 GET b",
    ],
    ...[
      "1 SET a 2",
      "1 SET b 2",
      "~ 0 1",
      "0 CLIENT CACHING NO",
      "0 CLIENT TRACKING ON OPTOUT",
      "0 CLIENT TRACKING OFF",
    ],
    ...[
      "0 CLIENT TRACKING ON OPTOUT",
      "0 GET a",
      "0 CLIENT CACHING NO",
      "0 GET b",
      "1 SET b 3",
      "1 SET a 3",
      "~ 0 2",
    ],
  ],
  "OPTIN: CLIENT CACHING before MULTI applies to the whole transaction": [
    ...["0 HELLO 3", "0 CLIENT TRACKING ON OPTIN", "0 CLIENT CACHING YES", "0 MULTI", "0 PTTL {a}1"],
    ...[
      "0 GET {a}2",
      "0 EXEC",
      "1 SET {a}1 1",
      "~ 0 1",
      "1 SET {a}2 1",
      "~ 0 2",
      "0 GET {a}1",
      "1 SET {a}1 2",
    ],
  ],
  "BCAST: all keys with a prefix are tracked": [
    ...[
      "0 HELLO 3",
      "0 CLIENT TRACKING ON BCAST PREFIX user: PREFIX org:",
      "0 CLIENT TRACKINGINFO",
      "1 SET user:1 1",
    ],
    ...["~ 0 1", "1 SET other 1", "1 SET org:1 1", "~ 0 2", "0 CLIENT TRACKING ON BCAST PREFIX user:1"],
    ...["0 CLIENT TRACKING ON", "0 CLIENT TRACKING OFF", "0 CLIENT TRACKING ON BCAST PREFIX a PREFIX ab"],
  ],
  "TRACKINGINFO: the empty prefix of BCAST, and CACHING, which outlasts other CLIENT commands": [
    ...["0 CLIENT TRACKING ON BCAST", "0 CLIENT TRACKINGINFO", "0 CLIENT TRACKING OFF"],
    ...["0 CLIENT TRACKING ON OPTIN", "0 CLIENT CACHING YES", "0 CLIENT GETREDIR", "0 CLIENT TRACKINGINFO"],
  ],
  "REDIRECT: a RESP2 connection receives invalidations on a channel": [
    ...["2 SUBSCRIBE __redis__:invalidate", "0 CLIENT TRACKING ON REDIRECT ID2"],
    ...["1 SET a 1", "0 GET a", "1 SET a 2", "~ 2 1"],
  ],
  "FLUSHALL invalidates all keys": [
    "0 HELLO 3",
    "0 CLIENT TRACKING ON",
    "1 SET a 1",
    "0 GET a",
    "1 FLUSHALL",
    "~ 0 1",
  ],
  "invalid options are rejected": [
    ...[
      "0 CLIENT TRACKING",
      "0 CLIENT TRACKING MAYBE",
      "0 CLIENT TRACKING ON PREFIX a",
      "0 CLIENT TRACKING ON BCAST OPTIN",
    ],
    ...[
      "0 CLIENT TRACKING ON OPTIN OPTOUT",
      "0 CLIENT TRACKING ON REDIRECT 999999",
      "0 CLIENT TRACKING ON REDIRECT x",
    ],
    ...[
      "0 CLIENT CACHING YES",
      "0 CLIENT GETREDIR",
      "0 CLIENT TRACKINGINFO",
      "0 CLIENT TRACKING ON",
      "0 CLIENT GETREDIR",
    ],
    ...["0 CLIENT CACHING YES", "0 CLIENT TRACKINGINFO", "0 RESET", "0 CLIENT GETREDIR"],
  ],
};

/**
 * Sends a SET or MSET and waits until the server at `port` has seen the changes. They arrive after the reply, so a
 * read in between could receive an invalidation that Redis wouldn't send.
 */
async function writeAndPropagate(writer: Client, args: readonly string[], port: number): Promise<void> {
  const observer = new Client(port);
  await observer.ask("HELLO", "3");
  await observer.ask("CLIENT", "TRACKING", "ON", "BCAST");
  if ((await writer.ask(...args)).text === "QUEUED") return;
  const keys = args[0] === "SET" ? [args[1]] : args.filter((_, i) => i % 2 === 1);
  const changed = () =>
    observer.frames.filter(isPush).flatMap(({ elements }) => elements![1]!.elements ?? []);
  await until(
    () => keys.every((key) => changed().some(({ text }) => text === key)),
    `${args.join(" ")} has propagated`,
  );
  await observer.ask("CLIENT", "TRACKING", "OFF");
}

/** Runs the steps, and returns each client's replies and invalidations. */
async function play(ports: readonly number[], steps: readonly string[]): Promise<unknown> {
  const players = ports.map((port) => new Client(port));
  const ids: string[] = [];
  for (const player of players) ids.push((await player.ask("CLIENT", "ID")).text!);
  for (const player of players) player.frames.length = 0;
  for (const step of steps) {
    const [who, ...rest] = step.split(" ");
    if (who === "~") {
      const [of, count] = rest.map(Number) as [number, number];
      const reported = (): number => players[of]!.frames.filter(isPush).length;
      await until(
        () => reported() >= count,
        `client ${of} receives ${count} invalidations: ${steps.join(", ")}`,
      );
    } else if (rest[0] === "SET" || rest[0] === "MSET") {
      await writeAndPropagate(players[Number(who)]!, rest, ports[0]!);
    } else
      await players[Number(who)]!.ask(
        ...rest.map((word) => word.replace(/^ID(\d)$/, (_, i) => ids[Number(i)]!)),
      );
  }
  // Allow time for unexpected invalidations to arrive.
  await new Promise((resolve) => setTimeout(resolve, 50));
  return players.map(({ frames }) => {
    const isHello = ({ elements }: Node): boolean => elements?.some(({ text }) => text === "server") === true;
    const replies = frames.filter((frame) => !isPush(frame) && !isHello(frame));
    return { replies, told: frames.filter(isPush) };
  });
}

test.each(Object.entries(scenarios))("tracking matches Redis: %s", async (_title, steps) => {
  const flush = ["0 FLUSHALL"];
  // Two clients on one node, and a writer on another.
  const [here, there] = subject.ports;
  for (const port of [here, real.port]) await play([port], flush);
  const expected = await play([real.port, real.port, real.port], steps);
  expect(await play([here, there, here], steps)).toEqual(expected);
});

test("a client that read very many keys in one command gets a full invalidation when one changes", async () => {
  const [here, there] = subject.ports;
  const [reader, writer] = [new Client(here), new Client(there)];
  await reader.ask("HELLO", "3");
  await reader.ask("CLIENT", "TRACKING", "ON");
  await reader.ask("MGET", ...Array.from({ length: 2_000 }, (_, i) => `many:${i}`));
  await writer.ask("SET", "many:1999", "1");
  await until(() => reader.frames.some(isPush), "an invalidation arrives");
  expect(reader.frames.find(isPush)!.elements!.map(({ text }) => text)).toEqual(["invalidate", undefined]);
  // Afterwards, its reads are tracked per key again.
  await reader.ask("GET", "one");
  await writer.ask("SET", "one", "1");
  await until(() => reader.frames.filter(isPush).length === 2, "another invalidation arrives");
  expect(reader.frames.findLast(isPush)!.elements![1]!.elements!.map(({ text }) => text)).toEqual(["one"]);
});

test("node-redis's client-side cache is invalidated by a write on another node", async () => {
  const cache = new BasicClientSideCache({ ttl: 0, maxEntries: 100 });
  const url = (port: number): string => `redis://127.0.0.1:${port}`;
  const reader = await createClient({
    url: url(subject.ports[0]),
    RESP: 3,
    clientSideCache: cache,
  }).connect();
  const writer = await createClient({ url: url(subject.ports[1]) }).connect();
  try {
    await writer.set("page", "old");
    // The write's invalidation may arrive after the first read and evict that cached value.
    const isKept = async (): Promise<boolean> => {
      expect(await reader.get("page")).toBe("old");
      return cache.stats().hitCount === 1;
    };
    await until(isKept, "the client has cached the value");
    await writer.set("page", "new");
    await until(async () => (await reader.get("page")) === "new", "the client reads the new value");
  } finally {
    reader.destroy();
    writer.destroy();
  }
});
