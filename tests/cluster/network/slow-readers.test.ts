/**
 * Clients and peers that read large replies slowly. Partial socket writes
 * must neither crash a node nor corrupt its output.
 */
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { encode, RespConnection } from "../../support/redis/resp.ts";
import { redisPort } from "../../support/redis/subject.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const clients = 8;
const kib = 1024;
/** The total size of the replies that each client pipelines. It always requests at least two. */
const pipelinedBytes = 3 * 1024 * kib;

let nats: NatsServer;
beforeAll(async () => {
  nats = await startNatsServer();
});
afterAll(() => nats?.stop());

test("slow readers of pipelined replies of 16 KB to 4 MB get every byte, for local and forwarded keys", async () => {
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
  try {
    const nodes = ["node-1", "node-2"].map((id) => cluster.spawn(id));
    for (const node of nodes) await node.serving();
    await settled(nodes);
    const asked = nodes[0]!;
    for (const size of [16 * kib, 200 * kib, kib * kib]) await Promise.all(await startReads(asked, size));
    // Repeatedly pause the forwarding node while the other node's replies are in transit to it.
    const reads = Promise.all(await startReads(asked, 4 * kib * kib));
    await stopUntil(reads, asked);
    for (const node of nodes) expect(node.isRunning).toBe(true);
  } finally {
    await cluster.end();
  }
}, 300_000);

/** Pauses the node briefly, at least once, until `done` settles. Rejects if `done` does. */
async function stopUntil(done: Promise<unknown>, node: NodeProcess): Promise<void> {
  let isDone = false;
  const end = (): void => {
    isDone = true;
  };
  done.then(end, end);
  do {
    node.signal("SIGSTOP");
    await sleep(50);
    node.signal("SIGCONT");
    await sleep(50);
  } while (!isDone);
  await done;
}

/** Stores one key per client, so that both nodes own some, and then starts all clients' reads. */
async function startReads(node: NodeProcess, size: number): Promise<Promise<void>[]> {
  const port = redisPort(node);
  const writer = await RespConnection.connect(port);
  const count = Math.max(2, Math.ceil(pipelinedBytes / size));
  const starts: (() => Promise<void>)[] = [];
  for (let i = 0; i < clients; i++) {
    const value = Buffer.alloc(size, `${i} of ${size}, `);
    expect(String(await writer.command("SET", `${size}:${i}`, value))).toBe("+OK\r\n");
    const reply = Buffer.concat([Buffer.from(`$${size}\r\n`), value, Buffer.from("\r\n")]);
    starts.push(() => readSlowly(port, encode(["GET", `${size}:${i}`]), reply, count));
  }
  writer.close();
  return starts.map((start) => start());
}

/** Pipelines the request `count` times, and pauses after each chunk that it reads. */
function readSlowly(port: number, request: Buffer, reply: Buffer, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    let received = 0;
    socket.on("data", (chunk: Buffer) => {
      for (let at = 0; at < chunk.length;) {
        const from = (received + at) % reply.length;
        const to = Math.min(from + chunk.length - at, reply.length);
        if (!reply.subarray(from, to).equals(chunk.subarray(at, at + to - from))) {
          socket.destroy(new Error(`wrong bytes near ${received + at}`));
          return;
        }
        at += to - from;
      }
      received += chunk.length;
      if (received === count * reply.length) socket.end();
      socket.pause();
      setImmediate(() => socket.resume());
    });
    socket.on("error", reject);
    socket.on("close", () => {
      if (received === count * reply.length) resolve();
      else reject(new Error(`closed after ${received} of ${count * reply.length} bytes`));
    });
    socket.write(Buffer.concat(new Array<Buffer>(count).fill(request)));
  });
}
