import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { defaultRedisLimits, type RedisLimits } from "./limits.ts";
import { argumentsAt, Parsed, RequestParser } from "./parser.ts";

const limits = { ...defaultRedisLimits, bulkBytesMax: 100, requestBytesMax: 1_000, argumentsMax: 50 };

interface Setting {
  readonly limits?: Partial<RedisLimits>;
  readonly authenticated?: boolean;
}

/** A parser result: a request as a list of latin1 strings, `refused`, or an error. */
type Seen = readonly string[] | "refused" | { readonly error: string };

function parse(
  chunks: readonly Buffer[],
  { limits: changed = {}, authenticated = true }: Setting = {},
): Seen[] {
  const parser = new RequestParser({ ...limits, ...changed });
  parser.authenticated = authenticated;
  const seen: Seen[] = [];
  const kept: { readonly args: readonly Buffer[]; readonly text: readonly string[] }[] = [];
  for (const chunk of chunks) {
    parser.feed(Buffer.from(chunk));
    for (let found = parser.next(); found !== Parsed.nothing; found = parser.next()) {
      if (found === Parsed.broken) {
        seen.push({ error: parser.error });
        break;
      }
      if (found === Parsed.more) continue;
      if (found === Parsed.refused) seen.push("refused");
      else {
        const args = parser.args();
        const text = args.map((arg) => arg.toString("latin1"));
        kept.push({ args, text });
        if (!parser.isInline) kept.push({ args: argumentsAt(parser.buffer, parser.requestAt), text });
        seen.push(text);
      }
    }
    if (parser.error !== "") break;
  }
  // The arguments of earlier requests must not have been overwritten.
  for (const { args, text } of kept) expect(args.map((arg) => arg.toString("latin1"))).toEqual(text);
  return seen;
}

function bytesOf(text: string): Buffer {
  return Buffer.from(text, "latin1");
}

function everyByte(bytes: Buffer): Buffer[] {
  return Array.from(bytes, (byte) => Buffer.from([byte]));
}

function encode(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}

const broken = (error: string): Seen => ({ error: `Protocol error: ${error}` });

const cases: readonly (readonly [name: string, text: string, seen: readonly Seen[], setting?: Setting])[] = [
  ["a request", "*2\r\n$3\r\nGET\r\n$1\r\na\r\n", [["GET", "a"]]],
  ["an empty argument", "*2\r\n$4\r\nECHO\r\n$0\r\n\r\n", [["ECHO", ""]]],
  [
    "binary data",
    encode([String.fromCharCode(...Array(100).keys())]),
    [[String.fromCharCode(...Array(100).keys())]],
  ],
  ["line ends in arguments", encode(["SET", "\r\n", "$5\r\n"]), [["SET", "\r\n", "$5\r\n"]]],
  ["several requests", `${encode(["GET", "a"])}${encode(["PING"])}`, [["GET", "a"], ["PING"]]],
  ["empty and negative-length arrays", `*0\r\n*-1\r\n*-10\r\n${encode(["PING"])}`, [["PING"]]],
  ["any two bytes as an argument terminator", "*1\r\n$4\r\nPINGxy*1\r\n$4\r\nPING\r\n", [["PING"], ["PING"]]],
  ["any byte after a length's CR", "*1\rx$4\ryPING\r\n", [["PING"]]],
  ["an inline request", "PING\r\n", [["PING"]]],
  ["an inline request that ends with LF", "SET a b\n", [["SET", "a", "b"]]],
  ["spaces of all kinds around words", " \t SET \va \f b \r\n", [["SET", "a", "b"]]],
  ["a vertical tab or form feed does not end a word", "SET\v a\fb\r\n", [["SET\v", "a\fb"]]],
  ["empty lines", "\r\n\n  \r\nPING\r\n", [["PING"]]],
  ["quotes", `ECHO "a b\\x41\\n\\"" 'c\\'d\\n'\r\n`, [["ECHO", 'a bA\n"', "c'd\\n"]]],
  ["escapes", `"\\r\\t\\b\\a\\q\\xzz\\x4"\n`, [["\r\t\b\x07qxzzx4"]]],
  ["empty quotes", `ECHO "" ''\n`, [["ECHO", "", ""]]],
  ["a quote within a word", `a"b"\n`, [["ab"]]],
  ["a NUL byte truncates an inline request", "PING\0 x\r\n", [["PING"]]],
  [
    "an inline request between multibulk requests",
    `${encode(["GET", "a"])}PING\r\n${encode(["GET", "b"])}`,
    [["GET", "a"], ["PING"], ["GET", "b"]],
  ],
  ["an unclosed quote", `${encode(["PING"])}GET "a\r\n`, [["PING"], broken("unbalanced quotes in request")]],
  ["an unclosed single quote", "GET 'a\\'\r\n", [broken("unbalanced quotes in request")]],
  ["text after a closing quote", `GET "a"b\r\n`, [broken("unbalanced quotes in request")]],
  ["an oversized inline request", `GET ${"a".repeat(65_533)}`, [broken("too big inline request")]],
  [
    "an oversized inline request with CRLF",
    `GET ${"a".repeat(70_000)}\r\n`,
    [broken("too big inline request")],
  ],
  ["a non-numeric argument count", "*x\r\n", [broken("invalid multibulk length")]],
  ["an empty argument count", "*\r\n", [broken("invalid multibulk length")]],
  ["an argument count with a leading zero", "*01\r\n", [broken("invalid multibulk length")]],
  ["an argument count with a plus sign", "*+1\r\n", [broken("invalid multibulk length")]],
  ["an argument count with a space", "* 1\r\n", [broken("invalid multibulk length")]],
  ["an argument count of -0", "*-0\r\n", [broken("invalid multibulk length")]],
  ["a fractional argument count", "*1.0\r\n", [broken("invalid multibulk length")]],
  ["too many arguments", "*51\r\n", [broken("invalid multibulk length")]],
  ["2^63 arguments", "*9223372036854775808\r\n", [broken("invalid multibulk length")]],
  ["2^64 + 1 arguments", "*18446744073709551617\r\n", [broken("invalid multibulk length")]],
  ["an oversized count line", `*${"1".repeat(70_000)}`, [broken("too big mbulk count string")]],
  ["an oversized count line with CRLF", `*${"1".repeat(70_000)}\r\n`, [broken("too big mbulk count string")]],
  ["a missing bulk marker", "*1\r\n:1\r\n", [broken("expected '$', got ':'")]],
  ["CRLF in place of the bulk marker", "*1\r\n\r\n", [broken("expected '$', got '\r'")]],
  ["NUL in place of the bulk marker", "*1\r\n\0\r\n", [broken("expected '$', got '")]],
  ["a missing bulk marker and an invalid length", "*1\r\nxy\r\n", [broken("expected '$', got 'x'")]],
  ["a non-numeric length", "*1\r\n$x\r\n", [broken("invalid bulk length")]],
  ["an empty length", "*1\r\n$\r\n", [broken("invalid bulk length")]],
  ["a negative length", "*2\r\n$4\r\nPING\r\n$-1\r\n", [broken("invalid bulk length")]],
  ["more than 512 MiB", "*1\r\n$536870913\r\n", [broken("invalid bulk length")]],
  ["a length of 2^64", "*1\r\n$18446744073709551616\r\n", [broken("invalid bulk length")]],
  ["an oversized length line", `*1\r\n$${"1".repeat(70_000)}`, [broken("too big bulk count string")]],
  ["a value that is too large", `${encode(["SET", "a", "v".repeat(101)])}PING\r\n`, ["refused", ["PING"]]],
  [
    "an oversized argument among others",
    `${encode(["SET", "v".repeat(200), "a"])}${encode(["PING"])}`,
    ["refused", ["PING"]],
  ],
  ["two oversized arguments", `${encode(["v".repeat(200), "v".repeat(300)])}PING\n`, ["refused", ["PING"]]],
  [
    "arguments whose total size exceeds the limit",
    `${encode(Array(12).fill("v".repeat(90)))}PING\r\n`,
    ["refused", ["PING"]],
  ],
  [
    "11 arguments before AUTH",
    "*11\r\n",
    [broken("unauthenticated multibulk length")],
    { authenticated: false },
  ],
  ["10 arguments before AUTH", encode(Array(10).fill("a")), [Array(10).fill("a")], { authenticated: false }],
  [
    "a large argument before AUTH",
    "*1\r\n$16385\r\n",
    [broken("unauthenticated bulk length")],
    { authenticated: false, limits: { bulkBytesMax: 100_000, requestBytesMax: 200_000 } },
  ],
  [
    "small arguments before AUTH whose total size exceeds the limit",
    `*3\r\n$8000\r\n${"a".repeat(8000)}\r\n$8000\r\n${"a".repeat(8000)}\r\n$8000\r\n`,
    [broken("unauthenticated bulk length")],
    { authenticated: false, limits: { bulkBytesMax: 100_000, requestBytesMax: 200_000 } },
  ],
];

const named = cases.map(([name, text, seen, setting]) => ({ name, text, seen, setting }));

describe("parsing input in one chunk", () => {
  test.each(named)("$name", ({ text, seen, setting }) => {
    expect(parse([bytesOf(text)], setting)).toEqual(seen);
  });
});

describe("parsing input byte by byte", () => {
  test.each(named)("$name", ({ text, seen, setting }) => {
    expect(parse(everyByte(bytesOf(text)), setting)).toEqual(seen);
  });
});

describe("parsing input in two chunks, split at every offset", () => {
  const short = named.filter(({ text }) => text.length < 500);
  test.each(short)("$name", ({ text, seen, setting }) => {
    const bytes = bytesOf(text);
    for (let at = 1; at < bytes.length; at++) {
      expect(parse([bytes.subarray(0, at), bytes.subarray(at)], setting)).toEqual(seen);
    }
  });
});

test("an incomplete request yields no result", () => {
  const text = encode(["SET", "key", "value"]);
  for (let size = 0; size < text.length; size++) expect(parse([bytesOf(text.slice(0, size))])).toEqual([]);
});

test("random requests are parsed correctly however they are split into chunks", async () => {
  const latin1 = fc.uint8Array({ maxLength: 90 }).map((bytes) => Buffer.from(bytes).toString("latin1"));
  const args = fc.array(latin1, { minLength: 1, maxLength: 8 });
  const cuts = fc.array(fc.integer({ min: 1, max: 200 }), { minLength: 1, maxLength: 40 });
  await fc.assert(
    fc.property(fc.array(args, { maxLength: 12 }), cuts, (requests, sizes) => {
      const bytes = bytesOf(requests.map(encode).join(""));
      const chunks: Buffer[] = [];
      for (let at = 0, i = 0; at < bytes.length; i++) {
        const size = sizes[i % sizes.length]!;
        chunks.push(bytes.subarray(at, at + size));
        at += size;
      }
      expect(parse(chunks)).toEqual(requests);
    }),
  );
});

test("a large value is assembled without repeated copying", () => {
  const parser = new RequestParser(defaultRedisLimits);
  const value = Buffer.alloc(8 * 1024 * 1024, "v");
  parser.feed(bytesOf(`*3\r\n$3\r\nSET\r\n$1\r\na\r\n$${value.length}\r\n`));
  for (let at = 0; at < value.length; at += 16_384) {
    expect(parser.next()).toBe(Parsed.nothing);
    parser.feed(value.subarray(at, at + 16_384));
  }
  parser.feed(bytesOf("\r\n"));
  expect(parser.next()).toBe(Parsed.request);
  expect(parser.arg(2).equals(value)).toBe(true);
  expect(parser.heldBytes).toBe(0);
});

test("an oversized value is discarded without being buffered", () => {
  const parser = new RequestParser(defaultRedisLimits);
  const chunk = Buffer.alloc(1024 * 1024, "v");
  parser.feed(bytesOf(`*2\r\n$4\r\nECHO\r\n$${100 * chunk.length}\r\n`));
  const founds: number[] = [parser.next()];
  for (let i = 0; i < 100; i++) {
    parser.feed(chunk);
    founds.push(parser.next());
    expect(parser.heldBytes).toBe(0);
  }
  parser.feed(bytesOf("\r\nPING\r\n"));
  expect(founds.filter((found) => found !== Parsed.nothing)).toEqual([Parsed.refused]);
  expect(parser.next()).toBe(Parsed.request);
  expect(parser.args().map(String)).toEqual(["PING"]);
});
