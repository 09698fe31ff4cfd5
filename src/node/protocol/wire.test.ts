import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Plain, plain } from "../../../tests/support/node/ask.ts";
import { byPosition } from "../../../tests/support/node/by-position.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  ofKey,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { ok, type Result } from "../../engine/results/result.ts";
import { Span } from "../../storage/span.ts";
import {
  AnswerCode,
  decodeAnswer,
  decodeRequest,
  encodeAnswer,
  encodeRefusal,
  encodeRequest,
  epochOfRefusal,
  requestSizeBytes,
  resultOf,
  writeAnswerOf,
} from "./wire.ts";

const bytes = (maxLength: number): fc.Arbitrary<Buffer> =>
  fc.uint8Array({ maxLength }).map((array) => Buffer.from(array));
const uint48 = fc.nat(2 ** 48 - 1);
const expiry = fc.constantFrom(0, 1, 1.7e12, 8.64e15, -60_000);
const key = fc.oneof(bytes(64), fc.constant(Buffer.alloc(5_000, 7)));
const value = fc.oneof(bytes(64), fc.constant(Buffer.alloc(70_000, 9)));

/** Pairs of a request and a possible result. */
const asked: fc.Arbitrary<readonly [Request, Result]> = fc.oneof(
  fc.tuple(
    key.map((one) => ofKey(Code.get, one)),
    fc.oneof(
      fc.constant(null),
      value.map((one) => new Span().of(one)),
    ),
  ),
  fc.tuple(
    key.map((one) => ofKey(Code.entry, one)),
    fc.oneof(
      fc.constant(null),
      fc.tuple(
        value.map((one) => new Span().of(one)),
        fc.nat(),
      ),
    ),
  ),
  fc.tuple(
    fc.tuple(key, value, expiry).map((given) => setOf(...given)),
    fc.constant(ok),
  ),
  fc.tuple(
    fc
      .tuple(key, fc.array(value, { minLength: 1, maxLength: 2 }), expiry)
      .map(([one, values, at]) => byPosition(Code.compareAndSet, [one], { values, numbers: [at] })),
    fc.constantFrom(0, 1),
  ),
  fc.tuple(
    fc.tuple(fc.constantFrom(Code.delete, Code.exists), key).map(([code, one]) => ofKey(code, one)),
    fc.constantFrom(0, 1),
  ),
  fc.tuple(
    key.map((one) => byPosition(Code.append, [one], { values: [one] })),
    fc.nat(),
  ),
  fc.tuple(
    key.map((one) => setOf(one, one, 0, 1)),
    fc.constantFrom(null, ok),
  ),
  fc.tuple(
    fc.array(key, { minLength: 1, maxLength: 3 }).map((keys) =>
      atomicBatchOf(
        keys.map((one) => ofKey(Code.get, one)),
        7,
      ),
    ),
    fc.array(value.map((one) => new Span().of(one))),
  ),
);

function shown(request: Request): object {
  const parts = request.code === atomicBatchCode ? request.parts : [request];
  return parts.map(({ code, keys, values, numbers, flags }) => ({
    ...{ code, flags, numbers: numbers.length === 0 ? [0] : numbers },
    keys: keys.map(({ buffer }) => buffer.toString("hex")),
    values: values.map(({ buffer }) => buffer.toString("hex")),
  }));
}

const sendings = fc.record({
  partition: fc.constant(7),
  epoch: uint48,
  leftMs: fc.double({ min: 0, max: 600_000, noNaN: true }),
  sequence: uint48,
  oldest: uint48,
  trace: fc.oneof(fc.constant(undefined), bytes(64), fc.constant(Buffer.alloc(537, 4))),
  isReserved: fc.boolean(),
});

test("requests and replies survive encoding and decoding, with the time left rounded up to a millisecond", async () => {
  await fc.assert(
    fc.property(asked, sendings, ([request, result], sending) => {
      const frame = Buffer.from(encodeRequest(request, sending));
      const optionalBytes = 2 + (sending.trace?.length ?? 0) + 2 * Number(sending.isReserved);
      expect(frame.length).toBeLessThanOrEqual(requestSizeBytes(request) + optionalBytes);
      const { request: read, ...rest } = decodeRequest(frame);
      expect({ ...rest, trace: rest.trace?.toString("hex") }).toEqual({
        ...sending,
        leftMs: Math.ceil(sending.leftMs),
        trace: sending.trace?.toString("hex"),
      });
      // The short form of a GET always returns the TTL too, so it decodes as `Code.entry`.
      const wanted = request.code === Code.get ? ofKey(Code.entry, request.keys[0]!.buffer) : request;
      expect(shown(read)).toEqual(shown(wanted));
      const isAlone = request.code !== atomicBatchCode && read.code === atomicBatchCode;
      const reported =
        request.code === Code.get && result !== null ? [result, 5] : isAlone ? [result] : result;
      const answer = Buffer.from(encodeAnswer(read, reported as Result));
      expect(plain(decodeAnswer(request, answer))).toEqual(plain(result));
    }),
  );
});

test("a write's result can be rebuilt from its deduplication record", () => {
  const cases: readonly (readonly [Request, Result, Plain])[] = [
    [setOf(Buffer.from("k"), Buffer.from("v")), ok, "OK"],
    [ofKey(Code.delete, Buffer.from("k")), 0, 0],
    [ofKey(Code.delete, Buffer.from("k")), 1, 1],
    [atomicBatchOf([ofKey(Code.getDelete, Buffer.from("k"))]), [new Span().of(Buffer.from("v"))], ["v"]],
  ];
  for (const [request, result, expected] of cases) {
    expect(plain(resultOf(request, writeAnswerOf(request, result)))).toEqual(expected);
  }
});

test("a request without a trace context has no trace field", () => {
  const sending = { partition: 1, epoch: 2, leftMs: 3, sequence: 4, oldest: 4 };
  const get = ofKey(Code.get, Buffer.from("key"));
  const without = Buffer.from(encodeRequest(get, { ...sending, trace: undefined }));
  expect(without[1]).toBe(0);
  expect(without).toHaveLength(38 + 3);
  const trace = Buffer.alloc(25, 1);
  expect(encodeRequest(get, { ...sending, trace })).toHaveLength(without.length + 2 + trace.length);
});

test("decoding a truncated request throws", () => {
  const untraced = { partition: 1, epoch: 2, leftMs: 3, sequence: 4, oldest: 4, trace: undefined };
  const traced = { ...untraced, trace: Buffer.from("trace") };
  const name = Buffer.from("key");
  const set = setOf(name, Buffer.alloc(0));
  const compareAndSet = byPosition(Code.compareAndSet, [name], {
    values: [Buffer.alloc(0), name],
    numbers: [0],
  });
  for (const request of [set, compareAndSet, atomicBatchOf([set, set])]) {
    for (const sending of [untraced, traced]) {
      const frame = Buffer.from(encodeRequest(request, sending));
      for (let end = 0; end < frame.length; end++) {
        expect(() => decodeRequest(frame.subarray(0, end)), `${end} bytes`).toThrow(RangeError);
      }
    }
  }
});

test("fields that a later release adds to a request are skipped", () => {
  const sending = { partition: 1, epoch: 2, leftMs: 3, sequence: 4, oldest: 4, trace: Buffer.from("trace") };
  const frame = Buffer.from(encodeRequest(setOf(Buffer.from("key"), Buffer.from("value")), sending));
  const before = frame.length - "value".length;
  frame[1]! |= 0b1010_0000;
  const later = Buffer.concat([Buffer.of(0, 3), Buffer.from("one"), Buffer.of(0, 0)]);
  const { request, ...rest } = decodeRequest(
    Buffer.concat([frame.subarray(0, before), later, frame.subarray(before)]),
  );
  expect(rest).toEqual({ ...sending, isReserved: false });
  expect((request as Operation).values.map(plain)).toEqual(["value"]);
});

test("a request form from a later release fails with METHOD_UNKNOWN instead of a link error", () => {
  const sending = { partition: 1, epoch: 2, leftMs: 3, sequence: 0, oldest: 0, trace: undefined };
  const frame = Buffer.from(encodeRequest(ofKey(Code.get, Buffer.from("key")), sending));
  frame[0] = 99;
  expect(() => decodeRequest(frame)).toThrow(expect.objectContaining({ code: "METHOD_UNKNOWN" }));
});

test("a not-owner reply survives encoding and decoding", async () => {
  await fc.assert(
    fc.property(uint48, (epoch) => {
      const frame = encodeRefusal(AnswerCode.notOwner, epoch);
      expect([frame[0], epochOfRefusal(frame)]).toEqual([AnswerCode.notOwner, epoch]);
    }),
  );
});

test("the deduplication record of a read keeps its value", () => {
  const [key, value] = [Buffer.from("key"), new Span().of(Buffer.from("value"))];
  const reads: [Code, Result][] = [
    [Code.get, value],
    [Code.get, null],
    [Code.entry, [value, 500]],
    [Code.exists, 1],
  ];
  for (const [code, result] of reads) {
    const request = byPosition(code, [key]);
    expect(plain(resultOf(request, writeAnswerOf(request, result)))).toEqual(plain(result));
  }
});
