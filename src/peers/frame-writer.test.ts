import { describe, expect, it } from "vitest";
import { systemRuntime } from "../base/runtime.ts";
import { FrameWriter } from "./frame-writer.ts";
import { FrameDecoder, FrameType } from "./framing/frames.ts";
import type { ByteStream } from "./transport.ts";

interface Frame {
  readonly callId: number;
  readonly payload: Buffer;
}

function decoder(into: Frame[]): FrameDecoder {
  return new FrameDecoder({
    frame: (_type, _kind, callId, payload) => into.push({ callId, payload: Buffer.from(payload) }),
  });
}

class Sink implements ByteStream {
  readonly remote = "sink";
  queuedBytes = 0;
  readonly written: Buffer[] = [];
  /** The parts of each write. */
  readonly writes: (readonly Buffer[])[] = [];
  readonly #takes: boolean;
  /**
   * With `takes`, consumes writes immediately, like a kernel with buffer space. Otherwise keeps them queued,
   * uncopied.
   */
  constructor(takes = false) {
    this.#takes = takes;
  }
  write(parts: readonly Buffer[], written?: () => void): void {
    this.writes.push(parts);
    this.written.push(...parts.map((bytes) => (this.#takes ? Buffer.from(bytes) : bytes)));
    if (!this.#takes) for (const { length } of parts) this.queuedBytes += length;
    else if (written !== undefined) queueMicrotask(written);
  }
  pause(): void {}

  resume(): void {}

  end(): void {}
  destroy(): void {}
}

const tick = (): Promise<void> => new Promise((resolve) => systemRuntime.soon(resolve));

describe("FrameWriter", () => {
  it("sends a tick's frames in one write, in order, even if the payload buffer is reused", async () => {
    const sink = new Sink();
    const writer = new FrameWriter(systemRuntime, sink);
    const payload = Buffer.alloc(100);
    for (let i = 0; i < 10; i++) writer.write(FrameType.request, 1, i, payload.fill(i));
    expect(sink.writes.length).toBe(0);
    await tick();
    expect(sink.writes.length).toBe(1);
    for (let i = 10; i < 101; i++) writer.write(FrameType.request, 1, i, payload.fill(i));
    payload.fill(255);
    await tick();
    const got: Frame[] = [];
    const decode = decoder(got);
    for (const bytes of sink.written) decode.push(Buffer.from(bytes));
    expect(got.map((f) => [f.callId, f.payload[0], f.payload[99]])).toEqual(
      Array.from({ length: 101 }, (_, i) => [i, i, i]),
    );
  });

  it("sends the start of a large batch before the tick ends", async () => {
    const sink = new Sink(true);
    const writer = new FrameWriter(systemRuntime, sink);
    const sizes = (): number[] => sink.writes.map((parts) => Buffer.concat(parts).length);
    for (let i = 0; i < 30; i++) writer.write(FrameType.request, 1, i, Buffer.alloc(400));
    expect(sizes()).toEqual([expect.closeTo(8_192, -3)]);
    expect(writer.framesFlushed).toBeLessThan(writer.framesWritten);
    await tick();
    expect(sizes().length).toBe(2);
    writer.write(FrameType.request, 1, 30, Buffer.alloc(100));
    writer.sendNow();
    expect(sizes().length).toBe(3);
    expect(writer.framesFlushed).toBe(31);
  });

  it("keeps the order of large and small frames and copies the large", async () => {
    const sink = new Sink();
    const writer = new FrameWriter(systemRuntime, sink);
    const sizes = [10, 40_000, 20, 31_000, 31_000, 31_000, 0, 100_000, 5];
    const payload = Buffer.alloc(100_000);
    sizes.forEach((size, i) => {
      writer.write(FrameType.request, 1, i, payload.fill(i + 1).subarray(0, size));
    });
    payload.fill(255);
    await tick();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map((f) => f.payload.length)).toEqual(sizes);
    expect(got.every((f, i) => f.payload.every((byte) => byte === i + 1))).toBe(true);
  });

  it("reuses a slab only after the stream has consumed it", async () => {
    for (const takes of [true, false]) {
      const sink = new Sink(takes);
      const places = new Set<number>();
      const buffers = new Set<ArrayBufferLike>();
      const writer = new FrameWriter(systemRuntime, sink);
      const count = 200;
      for (let i = 0; i < count; i++) {
        writer.write(FrameType.request, 1, i, Buffer.alloc(1_000, i));
        await tick();
      }
      for (const { byteOffset, buffer } of sink.writes.flat()) {
        places.add(byteOffset);
        buffers.add(buffer);
      }
      const got: Frame[] = [];
      const decode = decoder(got);
      for (const bytes of sink.written) decode.push(bytes);
      expect(got.map((f) => [f.callId, f.payload[999]])).toEqual(
        Array.from({ length: count }, (_, i) => [i, i]),
      );
      if (takes) expect([places.size, buffers.size]).toEqual([1, 1]);
      else expect(buffers.size).toBeGreaterThan(3);
    }
  });

  it("never sends what was not flushed before close", async () => {
    const sink = new Sink();
    const writer = new FrameWriter(systemRuntime, sink);
    writer.write(FrameType.request, 1, 1, Buffer.alloc(5));
    writer.close();
    await tick();
    expect(sink.written).toEqual([]);
    expect([writer.framesWritten, writer.framesFlushed]).toEqual([1, 0]);
  });

  const large = Buffer.alloc(1_000_000, 1);

  it("lets small frames overtake large ones, but not those of kinds whose order matters", async () => {
    const sink = new Sink(true);
    const writer = new FrameWriter(systemRuntime, sink, [7]);
    writer.write(FrameType.request, 7, 1, large);
    writer.write(FrameType.request, 7, 2, Buffer.alloc(10));
    writer.write(FrameType.reply, 7, 3, Buffer.alloc(10));
    writer.write(FrameType.request, 1, 4, Buffer.alloc(10));
    while (writer.queuedBytes > 0) await tick();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map(({ callId }) => callId)).toEqual([3, 4, 1, 2]);
  });

  it("holds parts back while the stream's queue is long", async () => {
    const sink = new Sink(true);
    const writer = new FrameWriter(systemRuntime, sink);
    sink.queuedBytes = 10_000_000;
    writer.write(FrameType.reply, 1, 1, large);
    writer.write(FrameType.reply, 1, 2, Buffer.alloc(10));
    await tick();
    expect(sink.writes.length).toBe(1);
    expect(writer.hasRoom(large.length, 1_500_000)).toBe(false);
    expect(writer.hasRoom(10, 20_000_000)).toBe(true);
    sink.queuedBytes = 0;
    writer.write(FrameType.reply, 1, 3, Buffer.alloc(10));
    while (writer.queuedBytes > 0) await tick();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map(({ callId }) => callId)).toEqual([2, 3, 1]);
  });

  it("resumes sending parts once the small frames that blocked them are sent", async () => {
    const sink = new Sink(true);
    const writer = new FrameWriter(systemRuntime, sink);
    const write = sink.write.bind(sink);
    let sent = (): void => {};
    sink.write = (parts, written) => {
      write(parts);
      sink.queuedBytes = 300_000;
      sent = written!;
    };
    for (let i = 1; i <= 10; i++) writer.write(FrameType.reply, 1, i, Buffer.alloc(30_000));
    await tick();
    sink.write = write;
    const before = sink.writes.length;
    writer.write(FrameType.reply, 1, 11, large);
    await tick();
    expect(sink.writes.length).toBe(before);
    sink.queuedBytes = 0;
    sent();
    while (writer.queuedBytes > 0) await tick();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map(({ callId }) => callId)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
  });

  it("always copies small payloads, and larger ones unless they are marked immutable", async () => {
    const sink = new Sink(true);
    const sent: Buffer[] = [];
    const write = sink.write.bind(sink);
    sink.write = (parts, written) => {
      sent.push(...parts);
      write(parts, written);
    };
    const writer = new FrameWriter(systemRuntime, sink);
    const [copied, kept, small] = [Buffer.alloc(200_000, 1), Buffer.alloc(200_000, 2), Buffer.alloc(10, 3)];
    const medium = Buffer.alloc(40_000, 4);
    writer.write(FrameType.reply, 1, 1, copied);
    writer.write(FrameType.reply, 1, 2, kept, true);
    writer.write(FrameType.reply, 1, 3, small, true);
    writer.write(FrameType.reply, 1, 4, medium, true);
    copied.fill(9);
    small.fill(9);
    while (writer.queuedBytes > 0) await tick();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map(({ callId, payload }) => [callId, payload[0]])).toEqual([
      [3, 3],
      [4, 4],
      [1, 1],
      [2, 2],
    ]);
    const shares = (one: Buffer): boolean => sent.some(({ buffer }) => buffer === one.buffer);
    expect([copied, kept, medium].map(shares)).toEqual([false, true, true]);
  });

  it("writes everything to the stream on finish", () => {
    const sink = new Sink();
    const writer = new FrameWriter(systemRuntime, sink);
    writer.write(FrameType.reply, 1, 1, large);
    writer.write(FrameType.reply, 1, 2, Buffer.alloc(10));
    writer.finish();
    const got: Frame[] = [];
    decoder(got).push(Buffer.concat(sink.written));
    expect(got.map(({ callId }) => callId)).toEqual([2, 1]);
  });
});
