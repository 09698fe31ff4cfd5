import { expect, test } from "vitest";
import { type Chain, FrameKind, FrameSlab, follows, frameAt, frameBytesMax, headerBytes } from "./frames.ts";

const mark = 0x12345678;

function put(slab: FrameSlab, kind: number, body: string): void {
  slab.open(kind);
  slab.end += slab.bytes.write(body, slab.end, "latin1");
}

/** Three chained frames in one buffer. */
function threeFrames(chain: Chain): Buffer {
  const slab = new FrameSlab();
  put(slab, FrameKind.writes, "one");
  put(slab, FrameKind.note, "");
  put(slab, FrameKind.writes, "the third");
  return Buffer.from(slab.seal(chain, mark, 40));
}

test("frames are read back as they were written, each at a multiple of 8", () => {
  const bytes = threeFrames({ position: 800, checksum: 7 });
  const chain = { position: 800, checksum: 7 };
  const bodies: string[] = [];
  for (let at = 0; at < bytes.length;) {
    const frame = frameAt(bytes, at, bytes.length, mark)!;
    expect(follows(chain, frame)).toBe(true);
    expect(frame).toMatchObject({ position: 800 + at, durable: 40, continues: false, isContinuation: false });
    bodies.push(`${frame.kind}:${frame.body}`);
    expect(frame.sizeBytes % 8).toBe(0);
    at += frame.sizeBytes;
  }
  expect(bodies).toEqual(["1:one", "2:", "1:the third"]);
  expect(chain.position).toBe(800 + bytes.length);
});

test("a frame that is truncated or has a flipped bit is rejected", () => {
  const bytes = threeFrames({ position: 0, checksum: 0 });
  const { sizeBytes } = frameAt(bytes, 0, bytes.length, mark)!;
  for (let bit = 0; bit < sizeBytes * 8; bit++) {
    bytes[bit >> 3]! ^= 1 << (bit & 7);
    expect(frameAt(bytes, 0, bytes.length, mark)).toBeUndefined();
    bytes[bit >> 3]! ^= 1 << (bit & 7);
  }
  for (let length = 0; length < sizeBytes; length++) {
    expect(frameAt(bytes, 0, length, mark)).toBeUndefined();
  }
  expect(frameAt(bytes, 0, sizeBytes, mark)).toBeDefined();
});

test("a frame continues a chain only if its position and previous checksum match", () => {
  const chain = { position: 0, checksum: 0 };
  const first = threeFrames(chain);
  const frame = frameAt(threeFrames(chain), 0, first.length, mark)!;
  expect(follows({ position: first.length, checksum: 1 }, frame)).toBe(false);
  expect(follows({ position: 0, checksum: frame.previous }, frame)).toBe(false);
  expect(follows({ position: first.length, checksum: frame.previous }, frame)).toBe(true);
});

test("a slab reports whether a frame fits, exactly to the byte", () => {
  const slab = new FrameSlab();
  expect(slab.hasRoom(frameBytesMax - headerBytes)).toBe(true);
  expect(slab.hasRoom(frameBytesMax - headerBytes + 1)).toBe(false);
  put(slab, FrameKind.writes, "x");
  const left = frameBytesMax - (headerBytes + 8) - headerBytes;
  expect(slab.hasRoom(left)).toBe(true);
  expect(slab.hasRoom(left + 1)).toBe(false);
  put(slab, FrameKind.writes, "y".repeat(left));
  expect(slab.seal({ position: 0, checksum: 0 }, mark, 0)).toHaveLength(frameBytesMax);
});
