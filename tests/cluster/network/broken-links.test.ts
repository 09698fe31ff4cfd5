/**
 * An embedded cluster whose TCP peer links keep breaking while nodes join and leave. A write whose response
 * is lost is retried and executed only once, so clients see nothing but a delay.
 */
import { expect, test } from "vitest";
import { systemRuntime as runtime, sleep } from "../../../src/base/runtime.ts";
import { defaultNodeConfig } from "../../../src/config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../../src/coordination/memory.ts";
import { Code, type Operation, ofKey, setOf } from "../../../src/engine/keyspace/operation.ts";
import { CacheNode } from "../../../src/node/node.ts";
import { tcpTransport } from "../../../src/peers/tcp.ts";
import type { ByteStream, StreamHandlers, Transport } from "../../../src/peers/transport.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { ask } from "../../support/node/ask.ts";

/** The test runs until it reaches all of these counts, however slow the machine is. */
const wanted = { broken: 30, joins: 8, leaves: 6, operations: 10_000 };
const clients = 16;
const keysPerClient = 200;
/** The probability that a link breaks instead of delivering a received chunk. */
const breakChance = 0.002;

class BreakingTransport implements Transport {
  broken = 0;

  listen(host: string, port: number, accept: (stream: ByteStream) => StreamHandlers) {
    return tcpTransport.listen(host, port, (stream) => this.#breaking(accept(stream), () => stream));
  }

  connect(host: string, port: number, handlers: StreamHandlers): ByteStream {
    const stream = tcpTransport.connect(
      host,
      port,
      this.#breaking(handlers, () => stream),
    );
    return stream;
  }

  #breaking(handlers: StreamHandlers, stream: () => ByteStream): StreamHandlers {
    return {
      open: () => handlers.open?.(),
      close: (reason) => handlers.close(reason),
      data: (bytes) => {
        if (Math.random() >= breakChance) return handlers.data(bytes);
        this.broken++;
        stream().destroy();
        return false;
      },
    };
  }
}

test("no operation is lost, repeated or failed while links break and nodes join and leave", async () => {
  const transport = new BreakingTransport();
  const store = new MemoryStore(runtime);
  const start = (id: string): Promise<CacheNode> =>
    CacheNode.start({
      config: {
        ...defaultNodeConfig,
        node: id,
        peerHost: "127.0.0.1",
        advertiseHost: "127.0.0.1",
        requestDeadlineMs: 20_000,
      },
      coordination: new MemoryCoordination(store),
      runtime,
      transport,
      log: silentLog,
    });
  const nodes: CacheNode[] = [];
  for (const id of ["node-1", "node-2", "node-3"]) nodes.push(await start(id));

  const expected = new Map<string, string | undefined>();
  const failures: string[] = [];
  let operations = 0;
  let stopped = false;
  async function client(name: number): Promise<void> {
    for (let n = 0; !stopped; n++) {
      const node = nodes[Math.floor(Math.random() * nodes.length)]!;
      const key = `${name}/${Math.floor(Math.random() * keysPerClient)}`;
      const kind = Math.random();
      const value = `${name}-${n}`;
      const bytes = Buffer.from(key);
      const code = kind < 0.4 ? Code.set : kind < 0.5 ? Code.delete : Code.get;
      const request: Operation = code === Code.set ? setOf(bytes, Buffer.from(value)) : ofKey(code, bytes);
      const result = await ask(node, request).catch((error: Error) => error);
      operations++;
      if (result instanceof Error) failures.push(`${code} ${key}: ${result.message}`);
      else if (code === Code.set) expected.set(key, value);
      else if (code === Code.delete) expected.delete(key);
      else if (result !== (expected.get(key) ?? null)) {
        failures.push(`${key}: read ${JSON.stringify(result)}, expected ${expected.get(key)}`);
      }
      // Operations on local keys complete in the same tick, so yield to the event loop now and then.
      if (n % 50 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
  }
  const running = Array.from({ length: clients }, (_, name) => client(name));
  let joins = 0;
  let leaves = 0;
  const isEnough = (): boolean =>
    transport.broken >= wanted.broken &&
    joins >= wanted.joins &&
    leaves >= wanted.leaves &&
    operations >= wanted.operations;
  while (!isEnough() && failures.length === 0) {
    await sleep(runtime, 50);
    if (nodes.length < 5) {
      joins++;
      nodes.push(await start(`node-${3 + joins}`));
    } else {
      leaves++;
      const [leaver] = nodes.splice(Math.floor(Math.random() * nodes.length), 1);
      await leaver!.drain();
      await leaver!.leave();
    }
  }
  stopped = true;
  await Promise.all(running);

  let lost = 0;
  for (const [key, value] of expected) {
    if ((await ask(nodes[0]!, ofKey(Code.get, Buffer.from(key)))) !== value) lost++;
  }
  console.log(
    `broken links: ${JSON.stringify({ operations, broken: transport.broken, joins, leaves, lost, failures: failures.length })}`,
  );
  for (const node of nodes) await node.close();
  expect(failures).toEqual([]);
  expect(lost).toBe(0);
}, 240_000);
