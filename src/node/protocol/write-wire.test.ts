import { describe, expect, it } from "vitest";
import { EffectKind } from "../../engine/keyspace/effects.ts";
import { keyOf, spanOf } from "../../storage/span.ts";
import { type DedupRecord, putWrite, readWrites, writeSizeBytes } from "./write-wire.ts";

const origins = ["", "router-1", "router-1", "", "router-1", "router-2", "router-1"];

function message(): Buffer {
  const bytes = Buffer.alloc(4096);
  let end = 0;
  let before = "";
  origins.forEach((origin, i) => {
    const key = keyOf(Buffer.from(`key-${i}`));
    const value = spanOf(Buffer.alloc(i * 10, i));
    const dedupRecord = origin === "" ? undefined : { origin, sequence: 100 + i, oldest: 90 + i };
    const place = { session: 7, partition: i, lsn: 2 ** 40 + i, committedLsn: 2 ** 40 - 1 };
    const write = {
      kind: EffectKind.set,
      completes: i === 4,
      key,
      value,
      expiresAtMs: i === 2 ? 1.5e12 : 0,
      dedupRecord,
    };
    const from = end;
    end = putWrite(bytes, end, place, write, before, i === 3 || i === 4);
    expect(end - from).toBeLessThanOrEqual(writeSizeBytes(write));
    before = origin === "" ? before : origin;
  });
  return bytes.subarray(0, end);
}

function read(bytes: Buffer): object[] {
  const writes: object[] = [];
  readWrites(bytes, (write) => {
    const dedupRecord: DedupRecord | undefined = write.dedupRecord && { ...write.dedupRecord };
    writes.push({
      ...write,
      key: Buffer.from(write.key.buffer),
      value: Buffer.from(write.value.buffer),
      dedupRecord,
    });
  });
  return writes;
}

describe("writes on the wire", () => {
  it("survive encoding and decoding, each with its own origin", () => {
    expect(read(message())).toEqual(
      origins.map((origin, i) => ({
        session: 7,
        partition: i,
        lsn: 2 ** 40 + i,
        committedLsn: 2 ** 40 - 1,
        kind: EffectKind.set,
        completes: i === 4,
        isVisible: i === 3 || i === 4,
        expiresAtMs: i === 2 ? 1.5e12 : 0,
        key: Buffer.from(`key-${i}`),
        value: Buffer.alloc(i * 10, i),
        dedupRecord: origin === "" ? undefined : { origin, sequence: 100 + i, oldest: 90 + i },
      })),
    );
  });

  it("may have fields of a later release, which are skipped", () => {
    const place = { session: 1, partition: 0, lsn: 1, committedLsn: 0 };
    const [key, value] = [keyOf(Buffer.from("key")), spanOf(Buffer.from("value"))];
    const write = {
      kind: EffectKind.set,
      completes: true,
      key,
      value,
      expiresAtMs: 0,
      dedupRecord: undefined,
    };
    const bytes = Buffer.alloc(writeSizeBytes(write));
    const before = putWrite(bytes, 0, place, write, "") - "keyvalue".length;
    bytes[18]! |= 0x40;
    const later = Buffer.concat([bytes.subarray(0, before), Buffer.of(0, 2, 7, 7), bytes.subarray(before)]);
    expect(read(Buffer.concat([later, later]))).toEqual(
      [1, 2].map(() => ({ ...place, ...write, isVisible: false, key: key.buffer, value: value.buffer })),
    );
  });

  it("omit the origin while it stays the same", () => {
    expect(
      message()
        .toString("latin1")
        .match(/router-\d/g),
    ).toEqual(["router-1", "router-2", "router-1"]);
  });

  it("are rejected if the first refers to a previous origin, or the last is truncated", () => {
    const place = { session: 1, partition: 0, lsn: 1, committedLsn: 0 };
    const dedupRecord = { origin: "r", sequence: 1, oldest: 1 };
    const key = keyOf(Buffer.from("k"));
    const bytes = Buffer.alloc(100);
    const end = putWrite(
      bytes,
      0,
      place,
      { kind: 1, completes: false, key, value: key, expiresAtMs: 0, dedupRecord },
      "r",
    );
    expect(() => read(bytes.subarray(0, end))).toThrow(RangeError);
    const whole = message();
    expect(() => read(whole.subarray(0, -1))).toThrow(RangeError);
  });
});
