/** Hostile Redis clients: expensive requests and unread replies. */
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Arena } from "../support/edges/arena.ts";
import type { NodeProcess } from "../support/processes/node-process.ts";
import { encode, RespConnection } from "../support/redis/resp.ts";

const mib = 1024 * 1024;

let arena: Arena;
let port: number;

async function openArena(): Promise<void> {
  arena = await Arena.open();
  port = arena.redisPort(arena.nodes[0]!);
}

beforeAll(openArena);

afterAll(() => arena?.close());

async function clients(
  count: number,
  run: (client: RespConnection, i: number) => Promise<void>,
): Promise<void> {
  const open = await Promise.all(Array.from({ length: count }, () => RespConnection.connect(port)));
  try {
    await Promise.all(open.map(run));
  } finally {
    for (const client of open) client.close();
  }
}

/** Sends the requests on `count` connections that never read, and closes them once `held` has resolved. */
async function sendWithoutReading(count: number, requests: Buffer, held: Promise<unknown>): Promise<void> {
  const sockets = await Promise.all(
    Array.from(
      { length: count },
      () =>
        new Promise<Socket>((resolve, reject) => {
          const socket = connect({ port, host: "127.0.0.1" }, () => resolve(socket));
          socket.on("error", reject);
        }),
    ),
  );
  for (const socket of sockets) {
    // The server may close the connection because of its unread replies.
    socket.on("error", () => {});
    socket.pause();
    socket.write(requests);
  }
  await held;
  for (const socket of sockets) socket.destroy();
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function isError(reply: Buffer): boolean {
  return reply[0] === 0x2d;
}

/** Finds a key that `node` owns or, if `isLocal` is false, doesn't own. */
async function keyAt(node: NodeProcess, isLocal: boolean, name: string): Promise<string> {
  for (let i = 0; ; i++) {
    const { body } = await node.http.request("GET", `/owner?key=${name}${i}`);
    if ((body as { is_local: boolean }).is_local === isLocal) return `${name}${i}`;
  }
}

test.each([true, false])(
  "pipelined GETs of large values don't harm other clients, whether or not the replies are read (at the owner: %s)",
  async (isLocal) => {
    await arena.withstands(`pipelined GETs of 200 KB, ${isLocal ? "" : "not "}at their owner`, async () => {
      const key = await keyAt(arena.nodes[0]!, isLocal, "large");
      await clients(1, async (client) => {
        await client.command("SET", key, Buffer.alloc(200_000, "l"));
      });
      const requests = Buffer.concat(Array.from({ length: 200 }, () => encode(["GET", key])));
      await sendWithoutReading(8, requests, pause(2_000));
      await clients(8, async (client) => {
        for (let round = 0; round < 5; round++) {
          await client.send(requests.subarray(0, requests.length / 10));
          for (let i = 0; i < 20; i++) expect((await client.reply()).length).toBe(200_000 + 11);
        }
      });
      // A client that reads at full speed must not monopolize the node.
      const greedy = connect({ port, host: "127.0.0.1" });
      greedy.write(Buffer.concat(Array.from({ length: 10 }, () => requests)));
      let left = 2_000 * (200_000 + 11);
      for await (const chunk of greedy) {
        left -= (chunk as Buffer).length;
        if (left === 0) break;
      }
    });
  },
);

test("an MGET larger than a node's memory is answered in full or with an error, and crashes no node", async () => {
  const [node] = arena.nodes;
  await arena.withstands("MGET of a 16 MiB value, 60 times", async () => {
    for (const isLocal of [false, true]) {
      const key = await keyAt(node!, isLocal, "huge");
      await clients(1, async (client) => {
        await client.command("SET", key, Buffer.alloc(16 * mib, "h"));
      });
      const keys = Array.from({ length: 60 }, () => key);
      await sendWithoutReading(1, encode(["MGET", ...keys]), pause(1_000));
      await clients(1, async (client) => {
        await client.command("MULTI");
        for (let i = 0; i < 60; i++) await client.command("GET", key);
        const reply = await client.command("EXEC");
        expect(isError(reply)).toBe(true);
        expect((await client.command("PING")).toString()).toBe("+PONG\r\n");
        await client.command("DEL", key);
      });
    }
  });
});

test.each([
  [80, 16],
  [300, 0.9],
])("%i clients that don't read a value of %f MiB stay within the buffer budget", async (count, sizeMib) => {
  const [node] = arena.nodes;
  await arena.withstands(`${count} clients that don't read ${sizeMib} MiB`, async () => {
    for (const isLocal of [true, false]) {
      const key = await keyAt(node!, isLocal, "unread");
      await clients(1, async (client) => {
        await client.command("SET", key, Buffer.alloc(sizeMib * mib, "h"));
        await sendWithoutReading(count, encode(["GET", key]), pause(2_000));
        await client.command("DEL", key);
      });
    }
  });
});

test("CLIENT TRACKING of very many keys and prefixes doesn't delay other clients", async () => {
  await arena.withstands("CLIENT TRACKING", async () => {
    const prefixes = Array.from({ length: 256 }, (_, i) => ["PREFIX", "p".repeat(i) + String(i)]).flat();
    const keys = Array.from({ length: 30_000 }, (_, i) => `tracked:${i}`);
    await clients(400, async (client, i) => {
      await client.command("HELLO", "3");
      if (i < 200) await client.command("CLIENT", "TRACKING", "ON", "BCAST", ...prefixes);
      else await client.command("CLIENT", "TRACKING", "ON");
      if (i >= 398) await client.command("MGET", ...keys);
      else if (i >= 200) await client.command("MGET", ...keys.slice(0, 500));
      if (i !== 399) return;
      await clients(1, async (writer) => {
        for (let from = 0; from < 5_000; from += 500) {
          const pairs = keys.slice(from, from + 500).flatMap((key) => [key, "changed"]);
          expect(isError(await writer.command("MSET", ...pairs))).toBe(false);
        }
      });
    });
  });
});

test("pathological glob patterns don't delay other clients", async () => {
  await arena.withstands("KEYS with hostile patterns", async () => {
    await clients(1, async (client) => {
      await client.command("SET", "a".repeat(60_000), "v");
      await client.command("KEYS", `[${"ab".repeat(50_000)}]*`);
      await client.command("KEYS", `${"*a".repeat(30_000)}b`);
      await client.command("SCAN", "0", "MATCH", `${"*a".repeat(30_000)}b`, "COUNT", "100000");
      await client.command("PSUBSCRIBE", `${"*a".repeat(30_000)}b`);
    });
    await clients(1, async (client) => {
      await client.command("PUBLISH", "a".repeat(60_000), "v");
      await client.command("DEL", "a".repeat(60_000));
    });
  });
});

async function sendManyArguments(tag: string): Promise<void> {
  const count = 130_000;
  const keys = Array.from({ length: count }, (_, i) => `many:${tag}${i}`);
  await clients(1, async (client) => {
    // Takes an array, because a JavaScript call can't have this many arguments.
    const ask = async (name: string, args: readonly string[]): Promise<string> => {
      await client.send(encode([name, ...args]));
      return (await client.reply()).toString("latin1");
    };
    const pairs = keys.slice(0, 50_000).flatMap((key) => [key, "v"]);
    expect(await ask("MSET", pairs)).toBe("+OK\r\n");
    expect(await ask("EXISTS", keys)).toBe(":50000\r\n");
    expect(await ask("TOUCH", keys)).toBe(":50000\r\n");
    expect(await ask("WATCH", keys)).toBe("+OK\r\n");
    expect(await ask("MGET", keys)).toBe(
      `*${count}\r\n${"$1\r\nv\r\n".repeat(50_000)}${"$-1\r\n".repeat(count - 50_000)}`,
    );
    expect(await ask("UNLINK", keys.slice(0, 10))).toBe(":10\r\n");
    expect(await ask("DEL", keys)).toBe(":49990\r\n");
    await client.send(encode(["SUBSCRIBE", ...keys]));
    for (let i = 0; i < 10; i++) expect((await client.reply()).toString()).toContain(keys[i]);
  });
}

test("commands with very many arguments get their reply", async () => {
  await arena.withstands("130,000 arguments in one command", async () => {
    for (const tag of ["", "{one slot}"]) await sendManyArguments(tag);
  });
});

test("collection commands with 100,000 members don't delay other clients", async () => {
  const names = Array.from({ length: 100_000 }, (_, i) => `member:${i}`);
  const requests = [
    ["SADD", "wide:set", ...names],
    ["ZADD", "wide:sorted", ...names.flatMap((name, i) => [`${i % 977}`, name])],
    ["ZUNIONSTORE", "wide:sorted", "2", "wide:set", "wide:sorted"],
    ["SREM", "wide:set", ...names],
    ["ZREMRANGEBYRANK", "wide:sorted", "0", "-1"],
  ].map(encode);
  await arena.withstands("100,000 members in one command", () =>
    clients(1, async (client) => {
      for (const request of requests) {
        await client.send(request);
        expect(String(await client.reply())).toBe(":100000\r\n");
      }
    }),
  );
});

test("thousands of long names that differ only at the end don't delay other clients", async () => {
  // V8 hashes a string of 16,384 characters or more by its length alone.
  const names = (size: number): string[] =>
    Array.from({ length: 2_000 }, (_, i) => String(i).padStart(size, "long name "));
  await arena.withstands("2,000 long names in one command", async () => {
    await clients(1, async (client) => {
      const keys = names(17_000);
      for (const command of ["EXISTS", "MGET", "TOUCH", "DEL", "WATCH"]) {
        await client.send(encode([command, ...keys]));
        expect(isError(await client.reply())).toBe(false);
      }
      // EXEC ends the WATCH, which frees the memory that the node holds for this client.
      await client.command("MULTI");
      await client.command("PING");
      expect((await client.command("EXEC")).toString()).toBe("*1\r\n+PONG\r\n");
      await client.send(encode(["SUBSCRIBE", ...names(16_000)]));
      for (let i = 0; i < 2_000; i++) expect(isError(await client.reply())).toBe(false);
      expect(isError(await client.command("SUBSCRIBE", names(16_001)[0]!))).toBe(true);
    });
  });
});

test("queued transactions and unread messages stay within the buffer budget", async () => {
  await arena.withstands("120 MB queued in MULTI by ten clients each", async () => {
    const set = encode(["SET", "queued", Buffer.alloc(10 * mib, "q")]);
    const queue = Buffer.concat([encode(["MULTI"]), ...Array.from({ length: 12 }, () => set)]);
    await sendWithoutReading(10, queue, pause(4_000));
  });
  await arena.withstands("25 messages of 0.9 MB to 100 subscribers that don't read", async () => {
    const published = clients(1, async (client) => {
      await pause(500);
      for (let i = 0; i < 25; i++) await client.command("PUBLISH", "channel", Buffer.alloc(900_000, "m"));
      await pause(1_000);
    });
    await sendWithoutReading(100, encode(["SUBSCRIBE", "channel"]), published);
  });
});

// Last, because it leaves the nodes filled.
test("the garbage of commands with very many arguments doesn't take a filled node beyond its container size", async () => {
  // New nodes, because the allocator keeps a varying amount of the earlier tests' memory.
  await arena.close();
  await openArena();
  await arena.withstands("130,000 arguments on a filled node", async () => {
    await clients(1, async (client) => {
      const value = Buffer.alloc(50_000, "f");
      for (let i = 0; i < 4_000; i++)
        expect(isError(await client.command("SET", `fill:${i}`, value))).toBe(false);
    });
    for (const tag of ["", "{one slot}"]) await sendManyArguments(tag);
  });
});
