import { Writable } from "node:stream";
import { describe, expect, test } from "vitest";
import { BufferPool } from "./buffer-pool.ts";
import { ReplyWriter } from "./writer.ts";

type Write = (out: ReplyWriter) => void;

function written(write: Write, protocol: 2 | 3): string {
  const out = new ReplyWriter(new BufferPool(), protocol, 16);
  write(out);
  return Buffer.concat(out.parts).toString("latin1");
}

const cases: readonly (readonly [name: string, write: Write, resp2: string, resp3?: string])[] = [
  ["OK", (out) => out.ok(), "+OK\r\n"],
  ["a simple string", (out) => out.simple("QUEUED"), "+QUEUED\r\n"],
  ["an error", (out) => out.error("ERR no"), "-ERR no\r\n"],
  ["an error of two lines", (out) => out.error("ERR a\r\nb\n\u00e9"), "-ERR a  b \u00c3\u00a9\r\n"],
  ["an error with a client's bytes", (out) => out.errorLatin1("ERR '\u00ff\n'"), "-ERR '\u00ff '\r\n"],
  ["a bulk string", (out) => out.bulk(Buffer.from([0, 13, 10, 255])), "$4\r\n\0\r\n\u00ff\r\n"],
  ["an empty bulk string", (out) => out.bulk(Buffer.alloc(0)), "$0\r\n\r\n"],
  [
    "a long bulk string",
    (out) => out.bulk(Buffer.alloc(100_000, "x")),
    `$100000\r\n${"x".repeat(100_000)}\r\n`,
  ],
  ["text", (out) => out.text("\u00e9"), "$2\r\n\u00c3\u00a9\r\n"],
  ["null", (out) => out.null(), "$-1\r\n", "_\r\n"],
  ["a null array", (out) => out.nullArray(), "*-1\r\n", "_\r\n"],
  ["an array", (out) => out.array(12), "*12\r\n"],
  ["a map", (out) => out.map(3), "*6\r\n", "%3\r\n"],
  ["a set", (out) => out.set(3), "*3\r\n", "~3\r\n"],
  ["a push", (out) => out.push(3), "*3\r\n", ">3\r\n"],
  ["a double", (out) => out.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"],
  ["infinity", (out) => out.double(-Infinity), "$4\r\n-inf\r\n", ",-inf\r\n"],
  ["NaN", (out) => out.double(Number.NaN), "$3\r\nnan\r\n", ",nan\r\n"],
  ["true", (out) => out.boolean(true), ":1\r\n", "#t\r\n"],
  ["false", (out) => out.boolean(false), ":0\r\n", "#f\r\n"],
  ["verbatim text", (out) => out.verbatim("\u00e9"), "$2\r\n\u00c3\u00a9\r\n", "=6\r\ntxt:\u00c3\u00a9\r\n"],
  ["raw bytes", (out) => out.raw(Buffer.from(":1\r\n")), ":1\r\n"],
];

describe.each([2, 3] as const)("encoding in RESP%i", (protocol) => {
  test.each(cases.map(([name, write, resp2, resp3]) => ({ name, write, resp2, resp3 })))(
    "$name",
    ({ write, resp2, resp3 }) => {
      expect(written(write, protocol)).toBe(protocol === 2 ? resp2 : (resp3 ?? resp2));
    },
  );
});

test.each([
  0,
  1,
  9,
  10,
  99,
  100,
  101,
  999_999_999,
  1_000_000_000,
  2 ** 53 - 1,
  -1,
  -10,
  2n ** 63n - 1n,
  -(2n ** 63n),
])("encodes the integer %i", (value) => {
  expect(written((out) => out.integer(value), 2)).toBe(`:${value}\r\n`);
});

test("a sent buffer stays unchanged until its write completes, and is then reused", () => {
  const sent: { bytes: Buffer; written: () => void }[] = [];
  const write = (bytes: Buffer, _: BufferEncoding, written: () => void): void => {
    sent.push({ bytes, written });
  };
  const stream = new Writable({ write });
  const out = new ReplyWriter(new BufferPool(), 2, 16);
  const reported: string[] = [];
  const texts = ["a", "b", "c"].map((letter) => letter.repeat(20_000));
  for (const text of texts) {
    out.text(text);
    out.sendTo(stream, () => reported.push(text[0]!));
    expect(out.size).toBe(0);
  }
  expect([sent.length, reported.length]).toEqual([1, 0]);
  const place = sent[0]!.bytes.buffer;
  expect(sent[0]!.bytes.toString()).toBe(`$20000\r\n${texts[0]}\r\n`);
  sent[0]!.written();
  expect(reported).toEqual(["a"]);
  out.text("d".repeat(20_000));
  expect(out.parts[0]!.buffer).toBe(place);
  expect(sent[1]!.bytes.toString()).toBe(`$20000\r\n${texts[1]}\r\n`);
});

test("a small reply's buffer is reused only if the stream accepts it synchronously", () => {
  const sent: Buffer[] = [];
  let isFull = false;
  const write = (bytes: Buffer, _: BufferEncoding, written: () => void): void => {
    sent.push(bytes);
    if (!isFull) written();
  };
  const stream = new Writable({ write });
  const out = new ReplyWriter(new BufferPool(), 2, 16);
  const answer = (): void => {
    out.ok();
    out.sendTo(stream, () => {});
  };
  answer();
  answer();
  isFull = true;
  answer();
  out.null();
  expect(sent[1]!.buffer).toBe(sent[0]!.buffer);
  expect(sent[2]!.toString()).toBe("+OK\r\n");
  expect(out.parts[0]!.buffer).not.toBe(sent[2]!.buffer);
});

test("truncate discards the output after the given size", () => {
  const out = new ReplyWriter(new BufferPool(), 2, 16);
  out.ok();
  const { size } = out;
  out.text("x".repeat(10_000));
  out.truncate(size);
  out.null();
  expect(Buffer.concat(out.parts).toString()).toBe("+OK\r\n$-1\r\n");
});

test("a large reply spans several buffers, and is truncated and sent correctly", () => {
  const sent: Buffer[] = [];
  const stream = new Writable({
    writev: (chunks, written) => {
      for (const { chunk } of chunks) sent.push(chunk as Buffer);
      written();
    },
  });
  const out = new ReplyWriter(new BufferPool(), 2, 16);
  const values = Array.from({ length: 50 }, (_, i) => Buffer.alloc(1 + i * 10_000, 0x61 + (i % 26)));
  const expected = Buffer.concat(
    values.flatMap((v) => [Buffer.from(`$${v.length}\r\n`), v, Buffer.from("\r\n")]),
  );
  for (const value of values) out.bulk(value);
  const places = out.parts.map(({ buffer }) => buffer);
  expect(out.size).toBe(expected.length);
  for (const value of values) out.bulk(value);
  out.truncate(expected.length);
  expect(out.parts.slice(0, places.length).map(({ buffer }) => buffer)).toEqual(places);
  out.sendTo(stream, () => {});
  expect(out.size).toBe(0);
  expect(Buffer.concat(sent).equals(expected)).toBe(true);
});

test("a large shared value isn't copied, and can be moved to another writer, truncated and sent with the surrounding output", () => {
  const sent: Buffer[] = [];
  const stream = new Writable({
    writev: (chunks, written) => {
      for (const { chunk } of chunks) sent.push(chunk as Buffer);
      written();
    },
  });
  const pool = new BufferPool();
  const out = new ReplyWriter(pool, 2, 16);
  const values = [1, 40_000, 200_000, 40_000].map((size, i) => Buffer.alloc(size, 0x61 + i));
  const replies = values.map((value) => `$${value.length}\r\n${value}\r\n`);
  out.ok();
  for (const value of values) out.sharedBulk(value);
  expect(out.parts.map(({ buffer }) => buffer)).toContain(values[2]!.buffer);
  const other = new ReplyWriter(pool, 2, 16);
  other.null();
  other.take(out);
  expect(out.size).toBe(0);
  const whole = `$-1\r\n+OK\r\n${replies.join("")}`;
  expect(Buffer.concat(other.parts).toString()).toBe(whole);
  // After truncating in the middle of a shared value, later writes must not modify the value.
  for (const size of [whole.length - 1, whole.length - 1_000, 100_000, 8]) {
    other.truncate(size);
    other.ok();
    expect(Buffer.concat(other.parts).toString()).toBe(`${whole.slice(0, size)}+OK\r\n`);
  }
  for (const value of values) other.sharedBulk(value);
  other.sendTo(stream, () => {});
  expect(Buffer.concat(sent).toString()).toBe(`${whole.slice(0, 8)}+OK\r\n${replies.join("")}`);
  expect(values.map((value) => new Set(value).size)).toEqual(values.map(() => 1));
});

test("a value owned by the writer is freed once it is sent or discarded, and not before", () => {
  const pending: (() => void)[] = [];
  const stream = new Writable({
    writev: (_, written) => void pending.push(written),
  });
  const pool = new BufferPool();
  const [out, other] = [new ReplyWriter(pool, 2, 16), new ReplyWriter(pool, 2, 16)];
  const values = [1, 2, 3].map((i) => Buffer.allocUnsafeSlow(100_000).fill(i));
  const lengths = (): number[] => values.map(({ length }) => length);
  for (const value of values.slice(0, 2)) out.ownBulk(value);
  other.take(out);
  out.reset();
  out.ownBulk(values[2]!);
  other.sendTo(stream, () => {});
  expect(lengths()).toEqual([100_000, 100_000, 100_000]);
  pending[0]!();
  expect(lengths()).toEqual([0, 0, 100_000]);
  out.reset();
  expect(lengths()).toEqual([0, 0, 0]);
});
