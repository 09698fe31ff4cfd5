/** Real nodes with a low file descriptor limit, and clients that open more connections than that. */
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const descriptors = 600;
const flood = 700;

let nats: NatsServer;
let cluster: Cluster;
let nodes: NodeProcess[];

beforeAll(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["-platform", "descriptors", "--redis", "127.0.0.1:0"]);
  const launcher = ["sh", "-c", `ulimit -n ${descriptors}; exec "$0" "$@"`];
  nodes = await Promise.all(["node-1", "node-2"].map((node) => cluster.spawn(node, { launcher }).serving()));
  await settled(nodes);
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
});

interface Idle {
  readonly socket: Socket;
  text: string;
}

/** Opens connections that send nothing. */
async function idleConnections(port: number, count: number): Promise<Idle[]> {
  const opened = Array.from({ length: count }, () => {
    const idle: Idle = { socket: connect(port, "127.0.0.1"), text: "" };
    idle.socket.setEncoding("latin1").on("data", (chunk: string) => {
      idle.text += chunk;
    });
    return idle;
  });
  await Promise.all(
    opened.map(({ socket }) => new Promise((done) => socket.once("connect", done).once("error", done))),
  );
  return opened;
}

/** Resolves with the reply to PING of a new Redis client. */
function ping(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1", () => void socket.write("PING\r\n"));
    socket.once("error", reject).once("data", (reply) => {
      socket.destroy();
      resolve(reply.toString());
    });
  });
}

/** The peer port closes unauthenticated connections without a reply. */
test.each([
  ["http", /^HTTP\/1\.1 503 [\s\S]*Connection: close[\s\S]*"OVERLOADED"/],
  ["redis", /^-ERR max number of clients reached\r\n$/],
  ["peer", /^$/],
] as const)(
  "idle connections to the %s port beyond the descriptor limit neither block other clients nor change membership",
  async (api, refusal) => {
    const [one, two] = nodes as [NodeProcess, NodeProcess];
    const { members, epoch } = await one.status();
    const [self] = members.filter(({ id }) => id === one.id);
    const portOf = (address: string | undefined): number => Number(address?.split(":").at(-1));
    const redisPort = portOf(String(one.events("serving")[0]!.redis));
    const port = { http: one.httpPort, redis: redisPort, peer: portOf(self!.peer) }[api];
    const idle = await idleConnections(port, flood);
    try {
      // Open a new connection to each server, and run operations that need the other node.
      one.http.close();
      expect(await ping(redisPort)).toBe("+PONG\r\n");
      for (let i = 0; i < 50; i++) {
        expect((await one.http.set(`${api}:${i}`, "v")).status).toBe(200);
        expect((await two.http.get(`${api}:${i}`)).body).toMatchObject({ found: true, value: "v" });
      }
      expect((await one.http.request("GET", "/cluster")).status).toBe(200);
      const refused = idle.filter(({ socket, text }) => socket.destroyed || text !== "");
      expect(refused.length).toBeGreaterThanOrEqual(flood - descriptors);
      for (const { text } of refused) expect(text).toMatch(refusal);
    } finally {
      for (const { socket } of idle) socket.destroy();
    }
    expect((await one.status()).epoch).toBe(epoch);
    for (const node of nodes) {
      expect(node.log.filter(({ level }) => level === "error")).toEqual([]);
    }
    if (api !== "peer") expect(one.events("door-full").map((line) => line.door)).toContain(api);
  },
);
