import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { encodeFrame, FrameDecoder, FrameType } from "./framing/frames.ts";
import { LinkIntake } from "./intake.ts";

test.each([
  ["in chunks of any size", 333],
  // One tick may have many reads.
  ["one in each read", encodeFrame(FrameType.request, 1, 0, Buffer.alloc(30)).length],
  // TLS delivers at most 16 KiB at a time, so this is how large frames arrive.
  ["each split across reads", 17],
])("slow requests run in order across many ticks while reading is paused: %s", async (_, readBytes) => {
  const runtime = new ManualRuntime();
  const served: number[] = [];
  let ticks = 0;
  let mostInTick = 0;
  let inTick = 0;
  const decoder = new FrameDecoder({
    frame(_type, _kind, callId) {
      if (inTick++ === 0) {
        ticks++;
        setImmediate(() => {
          inTick = 0;
        });
      }
      mostInTick = Math.max(mostInTick, inTick);
      served.push(callId);
      runtime.stall(3);
    },
  });
  const reads: string[] = [];
  const stream = {
    ...{ remote: "", queuedBytes: 0, write() {}, end() {}, destroy() {} },
    pause: () => void reads.push("pause"),
    resume: () => void reads.push("resume"),
  };
  const intake = new LinkIntake(runtime, stream, decoder, (thrown) => {
    throw thrown;
  });
  const count = 20;
  const bytes = Buffer.concat(
    Array.from({ length: count }, (_, i) => encodeFrame(FrameType.request, 1, i, Buffer.alloc(30))),
  );
  // Data that was read before the pause is still delivered.
  for (let at = 0; at < bytes.length; at += readBytes) intake.push(bytes.subarray(at, at + readBytes));
  while (served.length < count) await new Promise((resolve) => setImmediate(resolve));
  await runtime.settle();
  expect(served).toEqual(Array.from({ length: count }, (_, i) => i));
  expect(mostInTick).toBeLessThanOrEqual(2);
  expect(ticks).toBeGreaterThanOrEqual(count / 2);
  expect(reads[0]).toBe("pause");
  expect(reads.at(-1)).toBe("resume");
});
