import { afterEach, describe, expect, it } from "vitest";
import type { RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { silentLog } from "../telemetry/log.ts";
import { MemoryTransport } from "./memory-transport.ts";
import type { IncomingRequest, LinkEvent, PeerAddress, PeerIdentity } from "./messages.ts";
import { Peers } from "./peers.ts";
import { tcpTransport } from "./tcp.ts";
import { TlsTransport } from "./tls.ts";
import type { ByteStream, StreamHandlers, Transport } from "./transport.ts";

const host = "127.0.0.1";
/** Both nodes' calls use the connection that this node dials. */
const low: PeerIdentity = { id: "a", incarnation: "a1" };
const high: PeerIdentity = { id: "b", incarnation: "b1" };
const echo = 1;
const held = 2;
const open: Node[] = [];

afterEach(async () => {
  for (const { checkTimer } of open) clearInterval(checkTimer);
  await Promise.all(open.splice(0).map(({ peers }) => peers.close()));
});

const noStream: ByteStream = {
  remote: "",
  queuedBytes: 0,
  write() {},
  pause() {},
  resume() {},
  end() {},
  destroy() {},
};

interface Dialed {
  stream: ByteStream;
  bytes: number;
  /** Silently drops all traffic in both directions. */
  isCut: boolean;
}

/** A node and the connections that it made, oldest first. */
class Node {
  readonly peers: Peers;
  readonly dialed: Dialed[] = [];
  readonly events: LinkEvent[] = [];
  readonly held: IncomingRequest[] = [];
  readonly checkTimer: NodeJS.Timeout;
  address: PeerAddress;
  /** Whether new connections are cut from the start. */
  isCut = false;
  #arrived: () => void = () => {};

  constructor(self: PeerIdentity, over: Transport) {
    const transport: Transport = {
      ...(over.protection !== undefined && { protection: over.protection }),
      listen: (where, port, accept, secrets) => over.listen(where, port, accept, secrets),
      connect: (where, port, handlers, wanted) => {
        const dialed: Dialed = { bytes: 0, isCut: this.isCut, stream: noStream };
        const own: StreamHandlers = {
          open: () => void (dialed.isCut || handlers.open?.()),
          data: (bytes) => void (dialed.isCut || handlers.data(bytes)),
          close: (reason) => handlers.close(reason),
        };
        const stream = over.connect(where, port, own, wanted);
        dialed.stream = stream;
        this.dialed.push(dialed);
        return {
          remote: stream.remote,
          get queuedBytes() {
            return stream.queuedBytes;
          },
          pause: () => stream.pause(),
          resume: () => stream.resume(),
          end: () => stream.end(),
          destroy: () => stream.destroy(),
          write(parts, written) {
            if (dialed.isCut) return;
            dialed.bytes += parts.reduce((sum, { length }) => sum + length, 0);
            stream.write(parts, written);
          },
        };
      },
    };
    const log = silentLog;
    const secret = Buffer.alloc(32, 1);
    // The first TLS handshake in a process is slow.
    const connectTimeoutMs = over.protection === undefined ? 200 : 1_000;
    const options = { connectTimeoutMs, quietChecksMax: 8 };
    this.peers = new Peers({
      runtime: systemRuntime,
      transport,
      log,
      clusterName: "p",
      self,
      secret,
      ...options,
    });
    this.peers.handle(echo, (request) => request.reply(request.payload));
    this.peers.handle(held, (request) => {
      this.held.push(request);
      this.#arrived();
    });
    this.peers.onLink((_, event) => this.events.push(event));
    this.checkTimer = setInterval(() => this.peers.silence.check(), 25);
    this.address = { ...self, host, port: 0 };
    open.push(this);
  }

  async listen(): Promise<void> {
    this.address = { ...this.address, ...(await this.peers.listen(host, 0)) };
  }

  /** Resolves when the node has `count` requests to hold. */
  async holds(count: number): Promise<void> {
    while (this.held.length < count) {
      await new Promise<void>((resolve) => {
        this.#arrived = resolve;
      });
    }
  }

  echo(to: Node, text: string): Promise<string> {
    return this.peers.requestPromise(to.address, echo, Buffer.from(text), 10_000).then(String);
  }

  /** Makes a call that the peer holds. Resolves with its error, or with undefined if it is answered. */
  ends(to: Node, timeoutMs = 10_000): Promise<RingcacheError | undefined> {
    return new Promise((resolve) => {
      this.peers.call(to.address, held, Buffer.alloc(1), timeoutMs, {
        reply: () => resolve(undefined),
        failed: resolve,
      });
    });
  }

  /** Cuts all connections that this node has dialed. With `false`, new connections work again. */
  cut(isCut: boolean): void {
    this.isCut = isCut;
    if (isCut) for (const dialed of this.dialed) dialed.isCut = true;
  }

  async waitFor(event: LinkEvent): Promise<void> {
    while (!this.events.includes(event)) await new Promise((resolve) => systemRuntime.soon(() => resolve(0)));
  }
}

async function pair(over: Transport): Promise<{ a: Node; b: Node }> {
  const [a, b] = [new Node(low, over), new Node(high, over)];
  await Promise.all([a.listen(), b.listen()]);
  a.peers.retain([b.address]);
  b.peers.retain([a.address]);
  await Promise.all([a.waitFor("up"), b.waitFor("up")]);
  await carried(a, b);
  return { a, b };
}

/** Resolves once b's calls go over a's connection: its own carries nothing any more. */
async function carried(a: Node, b: Node): Promise<void> {
  for (;;) {
    const before = b.dialed.at(-1)!.bytes;
    await b.echo(a, "x");
    if (b.dialed.at(-1)!.bytes === before) return;
  }
}

describe.each([
  ["TCP", (): Transport => tcpTransport],
  ["TLS", (): Transport => new TlsTransport({ protection: "secret" })],
  ["memory", (): Transport => new MemoryTransport(systemRuntime)],
])("calls in both directions over %s", (_, transportOf) => {
  it("share the connection of the node with the lower id", async () => {
    const { a, b } = await pair(transportOf());
    const [ofA, ofB] = [a.dialed[0]!.bytes, b.dialed[0]!.bytes];
    const answers = Array.from({ length: 100 }, (_, i) => [a.echo(b, `a${i}`), b.echo(a, `b${i}`)]).flat();
    expect(await Promise.all(answers)).toEqual(
      Array.from({ length: 100 }, (_, i) => [`a${i}`, `b${i}`]).flat(),
    );
    expect(b.dialed[0]!.bytes).toBe(ofB);
    expect(a.dialed[0]!.bytes).toBeGreaterThan(ofA);
    expect([a.dialed.length, b.dialed.length]).toEqual([1, 1]);
    expect([a, b].map(({ peers }) => peers.stats())).toMatchObject([
      { linksUp: 1, linksAccepted: 1, inFlight: 0, inFlightIncoming: 0 },
      { linksUp: 1, linksAccepted: 1, inFlight: 0, inFlightIncoming: 0 },
    ]);
  });

  it("are sent in one write with the same tick's replies and end-of-tick calls", async () => {
    const { a, b } = await pair(transportOf());
    let writes = 0;
    const { stream } = a.dialed[0]!;
    const write = stream.write.bind(stream);
    stream.write = (parts, written) => {
      writes++;
      write(parts, written);
    };
    const asked = b.ends(a);
    await a.holds(1);
    let atEnd: Promise<string> | undefined;
    a.peers.atTickEnd(b.address, () => {
      atEnd = a.echo(b, "at the end");
    });
    a.held[0]!.reply(Buffer.alloc(1));
    const called = a.echo(b, "called");
    expect([await asked, await called, await atEnd]).toEqual([undefined, "called", "at the end"]);
    expect(writes).toBe(1);
  });

  it("fail when the connection stays silent, and resume once new connections work", async () => {
    const { a, b } = await pair(transportOf());
    for (const node of [a, b]) node.cut(true);
    const errors = await Promise.all([a.ends(b), b.ends(a)]);
    expect(errors.map((error) => error?.code)).toEqual(["LINK_LOST", "LINK_LOST"]);
    for (const node of [a, b]) node.cut(false);
    const say = async (from: Node, to: Node): Promise<string> => {
      // The first call may hit a connection attempt that is still cut.
      for (;;) {
        const said = await from.echo(to, "again").catch(() => undefined);
        if (said !== undefined) return said;
      }
    };
    expect(await Promise.all([say(a, b), say(b, a)])).toEqual(["again", "again"]);
    await carried(a, b);
  });

  it("all fail when the shared connection breaks, and resume over new connections", async () => {
    const { a, b } = await pair(transportOf());
    const sent = [a.ends(b), b.ends(a)];
    await Promise.all([a.holds(1), b.holds(1)]);
    a.dialed[0]!.stream.destroy();
    const errors = await Promise.all(sent);
    expect(errors.map((error) => [error?.code, error?.outcome])).toEqual([
      ["LINK_LOST", "unknown"],
      ["LINK_LOST", "unknown"],
    ]);
    await Promise.all([a.waitFor("down"), b.waitFor("down")]);
    expect(await Promise.all([a.echo(b, "1"), b.echo(a, "2")])).toEqual(["1", "2"]);
    await carried(a, b);
  });

  it("continue for a node that the other has dialed, but never retained", async () => {
    const over = transportOf();
    const [a, b] = [new Node(low, over), new Node(high, over)];
    await Promise.all([a.listen(), b.listen()]);
    await a.echo(b, "opens the carrier");
    const ofB = b.ends(a);
    await a.holds(1);
    a.peers.retain([]);
    a.held[0]!.reply(Buffer.alloc(1));
    expect(await ofB).toBeUndefined();
  });

  it("fail only for the node whose idle connection breaks, and late replies are discarded", async () => {
    const { a, b } = await pair(transportOf());
    const [ofA, ofB] = [a.ends(b), b.ends(a)];
    await Promise.all([a.holds(1), b.holds(1)]);
    b.dialed[0]!.stream.destroy();
    expect((await ofB)?.code).toBe("LINK_LOST");
    const next = b.ends(a);
    await a.holds(2);
    a.held[0]!.reply(Buffer.alloc(1));
    await b.echo(a, "after the late reply");
    expect(b.peers.stats().inFlight).toBe(1);
    a.held[1]!.reply(Buffer.alloc(1));
    b.held[0]!.reply(Buffer.alloc(1));
    expect([await next, await ofA]).toEqual([undefined, undefined]);
    expect(a.events).not.toContain("down");
    await carried(a, b);
  });

  it.each([
    ["lower", 0],
    ["higher", 1],
  ])("let the node with the %s id distinguish a process exit from a broken connection", async (_, at) => {
    const { a, b } = await pair(transportOf());
    const [self, other] = at === 0 ? [a, b] : [b, a];
    await other.peers.close();
    await Promise.all([self.waitFor("closed"), self.waitFor("refused")]);
  });

  it("fail for the node that drops its link, and continue for the other node", async () => {
    const { a, b } = await pair(transportOf());
    const [ofA, ofB] = [a.ends(b), b.ends(a)];
    await Promise.all([a.holds(1), b.holds(1)]);
    b.peers.retain([]);
    expect((await ofB)?.code).toBe("LINK_LOST");
    a.held[0]!.reply(Buffer.alloc(1));
    b.held[0]!.reply(Buffer.alloc(1));
    expect([await ofA, await a.echo(b, "on")]).toEqual([undefined, "on"]);
    expect(a.events).not.toContain("down");
    // Reuses the connection that carried the late reply.
    expect(await b.echo(a, "back")).toBe("back");
  });

  it("keep their order while switching to the shared connection under load", async () => {
    const over = transportOf();
    const [a, b] = [new Node(low, over), new Node(high, over)];
    await Promise.all([a.listen(), b.listen()]);
    const got: number[] = [];
    a.peers.handle(3, (request) => {
      got.push(request.payload.readUInt32BE());
      request.reply(request.payload);
    });
    let made = 0;
    let stopped = false;
    const loop = async (): Promise<void> => {
      while (!stopped) {
        const number = Buffer.alloc(4);
        number.writeUInt32BE(made++);
        await b.peers.requestPromise(a.address, 3, number, 10_000);
      }
    };
    const loops = Array.from({ length: 8 }, loop);
    while (got.length < 100) await b.echo(a, "before");
    a.peers.retain([b.address]);
    await a.waitFor("up");
    await carried(a, b);
    stopped = true;
    await Promise.all(loops);
    expect(got).toEqual(Array.from({ length: made }, (_, i) => i));
  });

  it("don't switch to the shared connection while a call is unanswered", async () => {
    const over = transportOf();
    const [a, b] = [new Node(low, over), new Node(high, over)];
    await Promise.all([a.listen(), b.listen()]);
    const waits = b.ends(a);
    await a.holds(1);
    a.peers.retain([b.address]);
    await a.waitFor("up");
    expect(await Promise.all([b.echo(a, "1"), b.echo(a, "2")])).toEqual(["1", "2"]);
    const before = b.dialed[0]!.bytes;
    await b.echo(a, "3");
    expect(b.dialed[0]!.bytes).toBeGreaterThan(before);
    a.held[0]!.reply(Buffer.alloc(1));
    expect(await waits).toBe(undefined);
    await carried(a, b);
  });
});
