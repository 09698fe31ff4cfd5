import { expect, test } from "vitest";
import { FlowNotice } from "./flow-control.ts";
import { FrameType } from "./frames.ts";
import { Offers } from "./offers.ts";

const large = Buffer.alloc(2_000_000);
const offer = [FrameType.notice, 4];

function link() {
  const sent: number[][] = [];
  const offers = new Offers(
    FlowNotice.replyOffer,
    () => true,
    (type, _kind, _callId, { length }) => void sent.push([type, length]),
  );
  return { sent, offers };
}

test("a small result overtakes those that wait for a grant, and the last one sent ends the call", () => {
  const { sent, offers } = link();
  offers.write(FrameType.partial, 1, 7, large, true);
  offers.write(FrameType.partial, 1, 7, large, true);
  offers.write(FrameType.reply, 1, 7, Buffer.alloc(10), false);
  expect(sent.splice(0)).toEqual([offer, [FrameType.partial, 10]]);
  offers.granted(7);
  expect(sent.splice(0)).toEqual([[FrameType.partial, large.length], offer]);
  offers.granted(7);
  expect([sent, offers.heldBytes]).toEqual([[[FrameType.reply, large.length]], 0]);
});

test("only one medium payload per megabyte waits for a grant", () => {
  const { sent, offers } = link();
  for (let id = 0; id < 30; id++) {
    offers.write(FrameType.reply, 1, id, large.subarray(0, 100_000), true);
    offers.granted(id);
  }
  expect(sent.filter(([type]) => type === FrameType.notice)).toHaveLength(2);
});
