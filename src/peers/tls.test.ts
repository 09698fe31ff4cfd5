/** Tests of peer links against eavesdropping and tampering. */
import { fork } from "node:child_process";
import { connect, createServer, type Server, type Socket } from "node:net";
import { afterAll, afterEach, describe, expect, test } from "vitest";
import { TestAuthority } from "../../tests/support/certificates.ts";
import { beforeAllWith } from "../../tests/support/requirements.ts";
import { systemRuntime } from "../base/runtime.ts";
import { type Certificates, openCertificates } from "../net/tls/certificates.ts";
import type { LiveFiles } from "../net/tls/live-files.ts";
import { silentLog } from "../telemetry/log.ts";
import type { LinkEvent, PeerAddress } from "./messages.ts";
import { Peers } from "./peers.ts";
import { TlsTransport } from "./tls.ts";

const echo = 1;
const host = "127.0.0.1";
let authority: TestAuthority;
const opened: { close(): unknown }[] = [];

beforeAllWith(["openssl"], async () => {
  authority = await TestAuthority.create();
});
afterAll(() => authority?.remove());
afterEach(async () => {
  await Promise.all(opened.splice(0).map((one) => one.close()));
});

/** A proxy that records traffic and can modify it. */
class Wiretap {
  readonly heard: Buffer[] = [];
  port = 0;
  /** Transforms the bytes sent to the listening side. */
  alter = (bytes: Buffer): Buffer => bytes;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  constructor(port: () => number) {
    this.#server = createServer((near) => {
      const far = connect(port(), host);
      for (const [from, to] of [
        [near, far],
        [far, near],
      ] as const) {
        this.#sockets.add(from);
        from.on("data", (bytes: Buffer) => {
          this.heard.push(bytes);
          to.write(from === near ? this.alter(bytes) : bytes);
        });
        from.on("error", () => to.resetAndDestroy());
        from.on("end", () => to.end());
      }
    });
  }

  async listen(): Promise<this> {
    await new Promise<void>((resolve) => this.#server.listen(0, host, resolve));
    this.port = (this.#server.address() as { port: number }).port;
    return this;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}

interface Node {
  readonly peers: Peers;
  readonly address: PeerAddress;
  readonly events: LinkEvent[];
}

async function start(
  id: string,
  transport = new TlsTransport({ protection: "secret" }),
  secret = 1,
): Promise<Node> {
  const self = { id, incarnation: `${id}1` };
  const peers = new Peers({
    ...{ runtime: systemRuntime, transport, log: silentLog, clusterName: "p", self },
    secret: Buffer.alloc(32, secret),
  });
  opened.push(peers);
  peers.handle(echo, (request) => request.reply(request.payload));
  const events: LinkEvent[] = [];
  peers.onLink((_, event) => events.push(event));
  return { peers, address: { ...self, ...(await peers.listen(host, 0)) }, events };
}

async function wiretapped(): Promise<{ a: Node; b: Node; tap: Wiretap; through: PeerAddress }> {
  const [a, b] = [await start("a"), await start("b")];
  const tap = await new Wiretap(() => b.address.port).listen();
  opened.push(tap);
  const through = { ...b.address, port: tap.port };
  a.peers.retain([through]);
  expect(String(await a.peers.requestPromise(through, echo, Buffer.from("a key and a value"), 5_000))).toBe(
    "a key and a value",
  );
  return { a, b, tap, through };
}

test("recorded link traffic contains no plaintext, and replaying it opens no link", async () => {
  const { a, b, tap, through } = await wiretapped();
  const recorded = Buffer.concat(tap.heard);
  expect(recorded.length).toBeGreaterThan(500);
  // Shorter strings could occur in random bytes by chance.
  for (const text of ["a key", "value"]) expect(recorded.includes(text)).toBe(false);
  const replayed = connect(b.address.port, host);
  const answered: Buffer[] = [];
  replayed.on("data", (bytes: Buffer) => answered.push(bytes));
  const ended = new Promise((resolve) => replayed.once("close", resolve));
  replayed.on("error", () => {});
  for (const bytes of tap.heard) replayed.write(bytes);
  await ended;
  expect(b.peers.stats().linksAccepted).toBe(1);
  expect(a.events).toEqual(["up"]);
  expect(String(await a.peers.requestPromise(through, echo, Buffer.from("still there"), 5_000))).toBe(
    "still there",
  );
});

test.each<[string, (bytes: Buffer) => Buffer]>([
  ["changed", (bytes) => Buffer.from(bytes.map((byte, i) => (i === bytes.length - 1 ? byte ^ 1 : byte)))],
  ["replayed", (bytes) => Buffer.concat([bytes, bytes])],
  ["injected", (bytes) => Buffer.concat([Buffer.from([0, 0, 0, 9, 4, 1, 0, 0, 0, 1, 65, 65, 65]), bytes])],
])(
  "bytes that an attacker has %s break only that link, and don't look like a process exit",
  async (_, alter) => {
    const { a, b, tap, through } = await wiretapped();
    const c = await start("c");
    c.peers.retain([b.address]);
    await c.peers.requestPromise(b.address, echo, Buffer.from("c"), 5_000);
    const handled: string[] = [];
    b.peers.handle(2, (request) => {
      handled.push(String(request.payload));
      request.reply(request.payload);
    });
    tap.alter = alter;
    const broken = a.peers.requestPromise(through, 2, Buffer.from("x"), 5_000);
    // The request before the corrupt bytes may have been executed.
    await broken.catch((error: unknown) => expect(error).toMatchObject({ code: "LINK_LOST" }));
    await expect.poll(() => a.events).toContain("down");
    tap.alter = (bytes) => bytes;
    await expect.poll(() => a.events.at(-1)).toBe("up");
    expect(String(await a.peers.requestPromise(through, echo, Buffer.from("again"), 5_000))).toBe("again");
    expect(handled.length).toBeLessThanOrEqual(1);
    expect([a.events.includes("closed"), b.events.includes("closed")]).toEqual([false, false]);
    expect(c.events).toEqual(["up"]);
  },
);

test("a killed process's links close cleanly, which is evidence of its crash", async () => {
  const a = await start("a");
  const killed = fork(new URL("../../tests/support/tls-peer.mjs", import.meta.url), [String(a.address.port)]);
  opened.push({ close: () => killed.kill("SIGKILL") });
  const port = await new Promise<number>((resolve) =>
    killed.once("message", (found) => resolve(Number(found))),
  );
  const b = { id: "b", incarnation: "b1", host, port };
  a.peers.retain([b]);
  await a.peers.requestPromise(b, echo, Buffer.from("x"), 5_000);
  killed.kill("SIGKILL");
  await expect.poll(() => a.events).toContain("closed");
  await expect.poll(() => a.events).toContain("refused");
});

describe("peer authentication", () => {
  const certificates: LiveFiles<Certificates>[] = [];
  afterAll(() => {
    for (const one of certificates) one.close();
  });

  async function certified(by: TestAuthority, ...names: readonly string[]): Promise<TlsTransport> {
    const files = await openCertificates(await by.make(...names), systemRuntime, silentLog);
    certificates.push(files);
    return new TlsTransport({ protection: "certificate", certificates: files });
  }

  /** Returns the reason why a call fails, or undefined if it succeeds. */
  async function refusalOf(from: Node, to: Node): Promise<string | undefined> {
    try {
      await from.peers.requestPromise(to.address, echo, Buffer.from("x"), 3_000);
      return undefined;
    } catch (error) {
      return (error as Error).message.replace(/^can't reach . at 127.0.0.1:\d+: /, "");
    }
  }

  test("rejects a node with a different secret", async () => {
    const [a, b] = [await start("a"), await start("b", undefined, 2)];
    expect(await refusalOf(a, b)).toBe("the two nodes have different secrets");
  });

  test("accepts a certificate only if it names the node and is signed by the cluster's CA", async () => {
    const strangers = await TestAuthority.create();
    const a = await start("a", await certified(authority, "a"));
    const b = await start("b", await certified(authority, "other", "b"));
    expect(await refusalOf(a, b)).toBeUndefined();
    const misnamed = await start("c", await certified(authority, "d"));
    const host = "127.0.0.1";
    expect(await refusalOf(a, misnamed)).toBe(`the peer's certificate doesn't name c or ${host}`);
    expect(await refusalOf(misnamed, a)).toMatch(/broke$|ECONNRESET|didn't answer/);
    const foreign = await start("f", await certified(strangers, "f"));
    expect(await refusalOf(a, foreign)).toBe("the peer's certificate is not signed by a trusted CA");
    expect(await refusalOf(foreign, a)).toBe("the peer's certificate is not signed by a trusted CA");
    await strangers.remove();
  });

  test("accepts the secret from a node without a certificate until all members have one", async () => {
    const a = await start("a", await certified(authority, "a"));
    const b = await start("b");
    const about = { release: "1.0.0", protocols: [2, 3], level: 2 } as const;
    let isCertified = false;
    const links = { a: "certificate", b: "secret" } as const;
    const find = (id: string) => ({ host, about: { ...about, links: links[id as "a" | "b"] } });
    for (const { peers } of [a, b]) peers.setDirectory({ find, isCertified: () => isCertified });
    expect(await refusalOf(a, b)).toBeUndefined();
    expect(await refusalOf(b, a)).toBeUndefined();
    b.peers.retain([]);
    isCertified = true;
    const again = await start("b");
    again.peers.setDirectory({ find, isCertified: () => true });
    expect(await refusalOf(again, a)).toMatch(/broke$|ECONNRESET|didn't answer/);
  });
});
