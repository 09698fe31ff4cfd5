import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  encodeAnnouncement,
  encodeFrame,
  FrameDecoder,
  type FrameHandler,
  FrameType,
  frameSizeBytesMax,
  handshakeFrameSizeBytesMax,
  payloadSizeBytesMax,
} from "./frames.ts";

interface Frame {
  type: FrameType;
  kind: number;
  callId: number;
  payload: Buffer;
}

const frames = fc.array(
  fc.record({
    type: fc.constantFrom(FrameType.hello, FrameType.request, FrameType.reply, FrameType.refusal),
    kind: fc.nat(255),
    callId: fc.nat(0xffffffff),
    payload: fc
      .oneof(
        fc.uint8Array({ maxLength: 200 }),
        fc.nat(100_000).map((size) => new Uint8Array(size).fill(size)),
      )
      .map((bytes) => Buffer.from(bytes)),
  }),
  { maxLength: 12 },
);

function decoder(into: Frame[], sizeBytesMax?: number): FrameDecoder {
  const frame = (type: FrameType, kind: number, callId: number, payload: Buffer): void => {
    into.push({ type, kind, callId, payload: Buffer.from(payload) });
  };
  return new FrameDecoder({ frame }, sizeBytesMax);
}

function prefix(length: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(length);
  return bytes;
}

describe("FrameDecoder", () => {
  it("decodes what was written, however it is split", async () => {
    await fc.assert(
      fc.property(frames, fc.array(fc.integer({ min: 1, max: 70_000 }), { minLength: 1 }), (sent, cuts) => {
        const bytes = Buffer.concat(sent.map((f) => encodeFrame(f.type, f.kind, f.callId, f.payload)));
        const got: Frame[] = [];
        const decode = decoder(got);
        for (let at = 0, i = 0; at < bytes.length; i++) {
          const next = at + cuts[i % cuts.length]!;
          decode.push(bytes.subarray(at, next));
          at = next;
        }
        expect(got.length).toBe(sent.length);
        got.forEach((frame, i) => {
          expect({ ...frame, payload: 0 }).toEqual({ ...sent[i]!, payload: 0 });
          expect(frame.payload.equals(sent[i]!.payload)).toBe(true);
        });
      }),
      { numRuns: 60 },
    );
  });

  it("decodes byte by byte", () => {
    const sent = [Buffer.alloc(0), Buffer.from("a"), Buffer.alloc(300, 7)];
    const bytes = Buffer.concat(sent.map((p, i) => encodeFrame(FrameType.reply, i, 0xfffffff0 + i, p)));
    const got: Frame[] = [];
    const decode = decoder(got);
    for (let i = 0; i < bytes.length; i++) decode.push(bytes.subarray(i, i + 1));
    expect(got.map((f) => f.payload)).toEqual(sent);
    expect(got.map((f) => f.callId)).toEqual([0xfffffff0, 0xfffffff1, 0xfffffff2]);
  });

  it.each([
    ["too large", prefix(frameSizeBytesMax - 3), frameSizeBytesMax],
    ["of length 2^32 - 1", prefix(0xffffffff), frameSizeBytesMax],
    ["too large for a handshake", prefix(handshakeFrameSizeBytesMax - 3), handshakeFrameSizeBytesMax],
    ["zero", prefix(0), frameSizeBytesMax],
    ["shorter than a header", prefix(5), frameSizeBytesMax],
    ["of type 0", Buffer.concat([prefix(6), Buffer.of(0)]), frameSizeBytesMax],
    ["of type 99", Buffer.concat([prefix(6), Buffer.of(99)]), frameSizeBytesMax],
  ])("refuses a frame that is %s on its first bytes, whole and byte by byte", (_, bytes, max) => {
    const refusal = expect.objectContaining({ code: "FRAME_INVALID" });
    expect(() => decoder([], max).push(bytes)).toThrow(refusal);
    const decode = decoder([], max);
    for (let i = 0; i < bytes.length - 1; i++) decode.push(bytes.subarray(i, i + 1));
    expect(() => decode.push(bytes.subarray(bytes.length - 1))).toThrow(refusal);
  });

  it("accepts a frame of exactly the maximum size", () => {
    const got: Frame[] = [];
    const bytes = encodeFrame(FrameType.reply, 0, 1, Buffer.alloc(handshakeFrameSizeBytesMax - 10));
    decoder(got, handshakeFrameSizeBytesMax).push(bytes);
    expect(got.length).toBe(1);
  });

  it("delivers no frames after stop, even from the same chunk", () => {
    let count = 0;
    const decode: FrameDecoder = new FrameDecoder({
      frame: () => {
        count++;
        decode.stop();
      },
    });
    decode.push(Buffer.concat([1, 2].map((id) => encodeFrame(FrameType.reply, 0, id, Buffer.alloc(3)))));
    expect(count).toBe(1);
  });

  it("puts the parts of a large payload together, with other frames between them, however they are split", () => {
    const payload = Buffer.from(Array.from({ length: 1_000 }, (_, i) => i % 251));
    const part = (from: number, to: number): Buffer =>
      encodeFrame(FrameType.part, 0, 0, payload.subarray(from, to));
    const small = encodeFrame(FrameType.reply, 1, 2, Buffer.from("small"));
    const announced = encodeAnnouncement(FrameType.request, 3, 4, payload.length);
    const bytes = Buffer.concat([
      announced,
      part(0, 400),
      small,
      part(400, 999),
      small,
      part(999, 1_000),
      small,
    ]);
    for (const size of [1, 7, 64, 5_000]) {
      const got: Frame[] = [];
      const decode = decoder(got);
      for (let at = 0; at < bytes.length; at += size) decode.push(bytes.subarray(at, at + size));
      expect(got.map(({ kind, callId }) => [kind, callId])).toEqual([
        [1, 2],
        [1, 2],
        [3, 4],
        [1, 2],
      ]);
      expect(got[2]!.payload.equals(payload)).toBe(true);
    }
  });

  const { request } = FrameType;
  const one = encodeFrame(FrameType.part, 0, 0, Buffer.alloc(1));
  it.each([
    ["a payload over the limit", [encodeAnnouncement(request, 0, 1, payloadSizeBytesMax + 1)]],
    ["an empty multipart payload", [encodeAnnouncement(request, 0, 1, 0)]],
    [
      "a multipart payload that is neither a request nor a reply",
      [encodeAnnouncement(FrameType.hello, 0, 1, 10)],
    ],
    [
      "a second multipart payload while the first is incomplete",
      [1, 2].map((id) => encodeAnnouncement(request, 0, id, 10)),
    ],
    ["an unannounced part", [one]],
    ["more data than was announced", [encodeAnnouncement(request, 0, 1, 1), Buffer.concat([one, one])]],
  ])("rejects %s before allocating memory for it", (_, sent) => {
    const decode = decoder([]);
    expect(() => decode.push(Buffer.concat(sent))).toThrow(/FRAME_INVALID|is unexpected|remaining/);
  });

  it("rejects a large payload from an unauthenticated peer", () => {
    const decode = decoder([], handshakeFrameSizeBytesMax);
    expect(() => decode.push(encodeAnnouncement(request, 0, 1, 10_000))).toThrow(/is unexpected/);
  });
});

it("split requests of transient kinds are assembled in one reused buffer", () => {
  const [brief, other] = [7, 8];
  const heard: { kind: number; text: string; buffer: ArrayBufferLike }[] = [];
  const frame: FrameHandler["frame"] = (_type, kind, _callId, payload) =>
    void heard.push({ kind, text: payload.toString("latin1"), buffer: payload.buffer });
  const decoder = new FrameDecoder({ frame }, frameSizeBytesMax, [brief]);
  const texts = ["a".repeat(9_000), "b".repeat(8_000), "c".repeat(9_000), "d".repeat(9_000)];
  for (const [i, text] of texts.entries()) {
    const bytes = encodeFrame(FrameType.request, i < 3 ? brief : other, 1, Buffer.from(text));
    for (const chunk of [bytes.subarray(0, 5_000), bytes.subarray(5_000)]) decoder.push(chunk);
  }
  expect(heard.map(({ text }) => text)).toEqual(texts);
  expect(new Set(heard.slice(0, 3).map(({ buffer }) => buffer)).size).toBe(1);
  expect(heard[3]!.buffer).not.toBe(heard[0]!.buffer);
});
