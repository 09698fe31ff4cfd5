/**
 * Three socket.io servers, each connected to a different node, act as one through socket.io's Redis adapters.
 */
import { once } from "node:events";
import { createServer, type Server as HttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createAdapter, createShardedAdapter } from "@socket.io/redis-adapter";
import { Redis } from "ioredis";
import { Server } from "socket.io";
import { io, type Socket } from "socket.io-client";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";

let subject: RedisSubject;
const closings: (() => unknown)[] = [];

beforeAll(async () => {
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());
afterEach(async () => {
  for (const close of closings.splice(0).reverse()) await close();
});

/**
 * Waits until the client is ready. If ioredis subscribes while connecting, its own ready check fails and it
 * reconnects.
 */
async function connect(port: number): Promise<Redis> {
  const client = new Redis(port);
  // A closing adapter unsubscribes without awaiting the replies. QUIT waits for them.
  closings.push(() => client.quit());
  await once(client, "ready");
  return client;
}

const adapters = {
  "@socket.io/redis-adapter": createAdapter,
  "its sharded adapter": createShardedAdapter,
};

async function startServer(port: number, adapter: typeof createAdapter | typeof createShardedAdapter) {
  const [publisher, subscriber] = await Promise.all([connect(port), connect(port)]);
  const http: HttpServer = createServer();
  const server = new Server(http, { adapter: adapter(publisher, subscriber) });
  await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));
  closings.push(() => server.close());
  return { server, port: (http.address() as AddressInfo).port };
}

async function join(port: number): Promise<Socket> {
  const socket = io(`http://127.0.0.1:${port}`, { transports: ["websocket"] });
  closings.push(() => socket.disconnect());
  await new Promise<void>((resolve) => socket.on("connect", resolve));
  return socket;
}

describe.each(Object.entries(adapters))("%s", (_, adapter) => {
  test("servers list and message each other's clients, and exchange server-side events", async () => {
    const started = [];
    for (const port of subject.ports) started.push(await startServer(port, adapter));
    const servers = started.map(({ server }) => server);
    for (const [i, server] of servers.entries()) {
      server.on("connection", (socket) => void socket.join("room"));
      server.on("who", (answer: (name: string) => void) => answer(`server ${i}`));
    }
    const clients: Socket[] = [];
    for (const { port } of started) clients.push(await join(port));

    // A server that has just started takes a moment to subscribe.
    await vi.waitFor(async () => expect(await servers[0]!.of("/").adapter.serverCount()).toBe(3), 10_000);
    for (const server of servers) {
      const ids = (await server.in("room").fetchSockets()).map(({ id }) => id);
      expect(ids.sort()).toEqual(clients.map(({ id }) => id!).sort());
    }

    const heard = clients.map((client) => new Promise((resolve) => client.on("news", resolve)));
    servers[1]!.to("room").emit("news", { text: "hello", bytes: Buffer.from([0, 255]) });
    for (const news of await Promise.all(heard)) {
      expect(news).toEqual({ text: "hello", bytes: Buffer.from([0, 255]) });
    }

    const answers = await servers[2]!.serverSideEmitWithAck("who");
    expect(answers.sort()).toEqual(["server 0", "server 1"]);

    servers[0]!.in(clients[2]!.id!).disconnectSockets();
    await vi.waitFor(() => expect(clients[2]!.connected).toBe(false), 10_000);
  });
});
