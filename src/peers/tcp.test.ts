import { createSecretKey } from "node:crypto";
import { afterEach, describe, expect, test } from "vitest";
import { tcpTransport } from "./tcp.ts";
import { TlsTransport } from "./tls.ts";
import type { ByteStream, CloseReason, Listener, StreamHandlers, Transport } from "./transport.ts";

/** Records received chunks without copying them. */
class End implements StreamHandlers {
  readonly chunks: Buffer[] = [];
  size = 0;
  isOpen = false;
  isClosed = false;
  reason: CloseReason | undefined;

  open(): void {
    this.isOpen = true;
  }

  data(bytes: Buffer): void {
    this.chunks.push(bytes);
    this.size += bytes.length;
  }

  close(reason: CloseReason): void {
    this.isClosed = true;
    this.reason = reason;
  }
}

const opened: { listener?: Listener; stream?: ByteStream } = {};

afterEach(async () => {
  opened.stream?.destroy();
  await opened.listener?.close();
});

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await new Promise((resolve) => setImmediate(resolve));
}

const known = { platform: "p", secrets: [createSecretKey(Buffer.alloc(32, 7))] };
const transports = [
  ["TCP", tcpTransport],
  ["TLS", new TlsTransport({ protection: "secret" })],
] as const;

async function pair(
  transport: Transport,
): Promise<{ near: End; far: End; nearStream: ByteStream; farStream: ByteStream }> {
  const [near, far] = [new End(), new End()];
  let farStream: ByteStream | undefined;
  const accept = (stream: ByteStream): End => {
    farStream = stream;
    return far;
  };
  opened.listener = await transport.listen("127.0.0.1", 0, accept, () => known);
  const wanted = { ...known, protection: "secret", names: [] } as const;
  opened.stream = transport.connect("127.0.0.1", opened.listener.port, near, wanted);
  await until(() => near.isOpen && farStream !== undefined);
  return { near, far, nearStream: opened.stream, farStream: farStream! };
}

function numbered(from: number, count: number): Buffer {
  return Buffer.alloc(count, Buffer.from(Array.from({ length: 251 }, (_, i) => (from + i) % 251)));
}

describe.each(transports)("a stream over %s", (_, transport) => {
  test("received buffers are never overwritten by later reads, at either end", async () => {
    const { near, far, nearStream, farStream } = await pair(transport);
    const total = 400_000;
    for (let sent = 0, size = 1; sent < total; sent += size) {
      size = Math.min(1 + ((size * 7) % 9_000), total - sent);
      nearStream.write([numbered(sent, size)]);
      farStream.write([numbered(sent, size)]);
      if (size % 3 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    await until(() => near.size === total && far.size === total);
    const expected = numbered(0, total);
    for (const end of [near, far]) expect(Buffer.concat(end.chunks).equals(expected)).toBe(true);
  });

  test("a normal close is no error for a peer whose last write has just been sent", async () => {
    const { near, far, nearStream, farStream } = await pair(transport);
    farStream.write([Buffer.from("crossing")]);
    nearStream.end();
    await until(() => far.isClosed && near.isClosed);
    expect(far.reason).toEqual({ refused: false, error: undefined });
  });

  test("a clean close is reported to the other end without an error", async () => {
    const { near, far, nearStream } = await pair(transport);
    nearStream.write([Buffer.from("last")]);
    nearStream.end();
    await until(() => far.isClosed && near.isClosed);
    expect(Buffer.concat(far.chunks).toString()).toBe("last");
    expect(far.reason).toEqual({ refused: false, error: undefined });
  });

  test.each(["near", "far"] as const)(
    "destroying the %s end is an error at the other end, so it doesn't look like a process exit",
    async (side) => {
      const { near, far, nearStream, farStream } = await pair(transport);
      (side === "near" ? nearStream : farStream).destroy();
      await until(() => near.isClosed && far.isClosed);
      const [own, other] = side === "near" ? [near, far] : [far, near];
      expect(own.reason).toEqual({ refused: false, error: undefined });
      expect(other.reason).toMatchObject({ refused: false, error: { code: "ECONNRESET" } });
    },
  );

  describe.each(["near", "far"] as const)("a reset right after the %s end's data", (side) => {
    test.each(["idle", "replying", "sending", "backlogged"] as const)(
      "is an error for a peer that is %s",
      async (state) => {
        const { near, far, nearStream, farStream } = await pair(transport);
        const [stream, peerStream, peer] =
          side === "near" ? [nearStream, farStream, far] : [farStream, nearStream, near];
        nearStream.write([Buffer.from("ping")]);
        await until(() => far.size > 0);
        if (state === "replying") peer.data = (bytes) => peerStream.write([Buffer.from(bytes)]);
        if (state === "backlogged") peerStream.write([Buffer.alloc(32 * 1024 * 1024)]);
        stream.write([Buffer.from("last")]);
        if (state === "sending") peerStream.write([Buffer.from("accepted by the kernel before the reset")]);
        stream.destroy();
        await until(() => near.isClosed && far.isClosed);
        expect(peer.reason).toMatchObject({ refused: false, error: expect.any(Error) });
      },
    );
  });

  test("a write of several parts arrives in order, and calls back once it has been sent", async () => {
    const { far, nearStream } = await pair(transport);
    const sizes = [10, 3_000_000, 1, 70_000];
    const parts = sizes.map((size, i) =>
      numbered(
        sizes.slice(0, i).reduce((a, b) => a + b, 0),
        size,
      ),
    );
    await new Promise<void>((resolve) => nearStream.write(parts, resolve));
    expect(nearStream.queuedBytes).toBe(0);
    const total = sizes.reduce((a, b) => a + b);
    await until(() => far.size === total);
    expect(Buffer.concat(far.chunks).equals(numbered(0, total))).toBe(true);
  });

  test("a write after end is ignored and doesn't affect queued data", async () => {
    const { far, nearStream } = await pair(transport);
    const sent = numbered(0, 16 * 1024 * 1024);
    nearStream.write([sent]);
    nearStream.end();
    nearStream.write([numbered(0, 10)]);
    await until(() => far.isClosed);
    expect(far.size).toBe(sent.length);
    expect(Buffer.concat(far.chunks).equals(sent)).toBe(true);
  });
});
