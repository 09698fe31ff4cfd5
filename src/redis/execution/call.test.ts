import { expect, test } from "vitest";
import { spanOf } from "../../storage/span.ts";
import { BufferPool } from "../resp/buffer-pool.ts";
import { ReplyWriter } from "../resp/writer.ts";
import { Call, type Caller } from "./call.ts";
import type { Session } from "./session.ts";

test.each([true, false])(
  "a reply is buffered only while its client is connected (first in the queue: %s)",
  (isFirst) => {
    const buffers = new BufferPool();
    const session = {
      isClosed: false,
      protocol: 2,
      context: { buffers },
      out: new ReplyWriter(buffers, 2, 16),
    };
    const caller: Caller = { handle: () => {}, callEnded: () => {}, callWaits: () => {} };
    const sizeBytes = 200_000;
    const answered = (): number => {
      const call = new Call(session as unknown as Session, caller);
      call.ended = false;
      call.direct = isFirst;
      call.onResult(undefined, spanOf(Buffer.alloc(sizeBytes)), "node-1");
      return call.waitingBytes + session.out.size;
    };
    expect(answered()).toBeGreaterThan(sizeBytes);
    session.isClosed = true;
    expect(answered()).toBe(0);
  },
);
