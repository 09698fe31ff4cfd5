import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import type { DirectRequest, RequestHandler } from "../../peers/messages.ts";
import { silentLog } from "../../telemetry/log.ts";
import { emptyMap } from "../partition-map/partition-map.ts";
import { Calls } from "./calls.ts";
import type { Handler } from "./handlers.ts";
import { PeerKind } from "./peer-kinds.ts";
import { decodeAnswer, encodeCall, encodeKeyedCall, rpcPayloadSizeBytesMax, setAttempt } from "./rpc.ts";

/** A node's calls, as a remote caller reaches them. */
class Handlers {
  readonly #served = new Map<number, RequestHandler<DirectRequest>>();
  readonly #calls: Calls;
  #owns = (_partition: number): boolean => true;

  constructor() {
    const peers = { handleInParts: this.#served.set.bind(this.#served) } as never;
    const ring = { nodeId: "b", config: { requestDeadlineMs: 1 }, peers, map: emptyMap(16), clients: [] };
    this.#calls = new Calls(ring, systemRuntime, silentLog, {
      admission: (partition) => (this.#owns(partition) ? "start" : "refuse"),
      ownershipOf: () => ({ token: "1", signal: new AbortController().signal }),
    });
  }

  set(method: string, run: Handler): void {
    this.#calls.handlers.set(method, { isSerial: false, run });
  }

  serve(request: Omit<DirectRequest, "replyPartly">, owns?: (partition: number) => boolean): void {
    if (owns) this.#owns = owns;
    this.#served.get(owns ? PeerKind.keyedCall : PeerKind.rpc)!(request as DirectRequest);
  }
}

/** With `owns`, the payload is a keyed call. */
function ask(handlers: Handlers, payload: Buffer, owns?: (partition: number) => boolean): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const reply = (bytes: Uint8Array): void => resolve(Buffer.from(bytes));
    try {
      handlers.serve({ from: { id: "caller", incarnation: "1" }, payload, hasRoom: () => true, reply }, owns);
    } catch (error) {
      reject(error);
    }
  });
}

function echo(): Handlers {
  const handlers = new Handlers();
  handlers.set("echo", async (payload, { from }) => (payload === undefined ? from : payload));
  return handlers;
}

const cyclic: { self?: unknown } = {};
cyclic.self = cyclic;

test.each([[Buffer.from([0, 255, 10])], [{ a: [1, null, "ü"] }], [""], [0], [null], [false]])(
  "the payload %o comes back as it was sent",
  async (payload) => {
    const answer = await ask(echo(), encodeCall("echo", payload));
    expect(decodeAnswer(answer)).toEqual({ notOwner: false, payload });
  },
);

test("a missing payload arrives as undefined, and the handler gets the caller's id", async () => {
  expect(decodeAnswer(await ask(echo(), encodeCall("echo", undefined))).payload).toBe("caller");
});

test("a handler gets its own copy of a binary payload", async () => {
  const handlers = new Handlers();
  let kept: Uint8Array | undefined;
  handlers.set("keep", (payload) => {
    kept = payload as Uint8Array;
  });
  const frame = encodeCall("keep", Buffer.from("mine"));
  await ask(handlers, frame);
  frame.fill(0);
  expect(Buffer.from(kept!).toString()).toBe("mine");
});

test("an unknown method, a throwing handler and an unserializable result are reported to the caller", async () => {
  const handlers = echo();
  handlers.set("throw", () => {
    throw new Error("its own words");
  });
  handlers.set("cycle", () => cyclic);
  const codeOf = async (method: string): Promise<unknown> => {
    const frame = await ask(handlers, encodeCall(method, 1));
    try {
      return decodeAnswer(frame);
    } catch (error) {
      return error;
    }
  };
  expect(await codeOf("nothing")).toMatchObject({ code: "METHOD_UNKNOWN", outcome: "none" });
  expect(await codeOf("throw")).toMatchObject({
    ...{ code: "HANDLER_FAILED", message: "its own words", outcome: "unknown" },
  });
  expect(await codeOf("cycle")).toMatchObject({ code: "HANDLER_FAILED" });
});

test("a call to a partition that isn't served here runs nothing", async () => {
  const handlers = new Handlers();
  let ran = 0;
  handlers.set("count", () => ++ran);
  const asked: number[] = [];
  const owns = (partition: number): boolean => {
    asked.push(partition);
    return partition === 7;
  };
  const call = async (partition: number) => {
    const frame = encodeKeyedCall(Buffer.from("key"), "count", 1, partition);
    setAttempt(frame, { ownershipEpoch: 0, waitMs: 1_000, depth: 0 });
    return decodeAnswer(await ask(handlers, frame, owns));
  };
  expect(await call(8)).toEqual({ notOwner: true, payload: undefined });
  expect(await call(7)).toEqual({ notOwner: false, payload: 1 });
  expect(decodeAnswer(await ask(handlers, encodeCall("count", 1))).payload).toBe(2);
  expect(new Set(asked)).toEqual(new Set([8, 7]));
});

test("a truncated request throws synchronously, so that it closes the link instead of crashing the process", () => {
  for (const payload of [Buffer.alloc(0), Buffer.alloc(4), Buffer.alloc(5)]) {
    const request = { from: { id: "a", incarnation: "1" }, payload, hasRoom: () => true, reply: () => {} };
    expect(() => echo().serve(request)).toThrow(RangeError);
  }
});

test("a method's name has 1 to 255 bytes", () => {
  expect(() => encodeCall("", 1)).toThrow(/1 to 255/);
  expect(() => encodeCall("ü".repeat(128), 1)).toThrow(/1 to 255/);
  expect(() => encodeCall("x".repeat(255), 1)).not.toThrow();
  expect(() => encodeCall("x", () => {})).toThrow(/JSON/);
});

test("an oversized payload or result is rejected before it is copied", async () => {
  const large = new Uint8Array(rpcPayloadSizeBytesMax + 1);
  const before = process.memoryUsage().arrayBuffers;
  expect(() => encodeCall("x", large)).toThrow(/at most/);
  const handlers = new Handlers();
  handlers.set("large", () => large);
  const answer = await ask(handlers, encodeCall("large", undefined));
  expect(() => decodeAnswer(answer)).toThrow(/at most/);
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(large.length / 2);
  expect(encodeCall("x", large.subarray(1)).length).toBeGreaterThan(rpcPayloadSizeBytesMax);
});
