/** fast-check generators for random Redis commands: mostly valid, occasionally malformed. */
import * as fc from "fast-check";
import type { Argument } from "../../support/redis/resp.ts";

/** One step of a sequence. */
export interface Step {
  /** Most steps use connection 0. Connection 1 exists to trigger WATCH. */
  readonly connection: 0 | 1;
  readonly args: readonly Argument[];
}

type Arguments = fc.Arbitrary<Argument[]>;

/**
 * Few keys, so that commands interact. They span several slots, the `{t}` keys share one, and one key is
 * binary.
 */
export const keys: Argument[] = [
  "a",
  "b",
  "key:42",
  "{t}1",
  "{t}2",
  "{t}3",
  "long".repeat(60),
  Buffer.from([0, 255, 13, 10]),
];
const key = fc.constantFrom(...keys);
const keysOfOneSlot = fc.constantFrom("{t}1", "{t}2", "{t}3");

const value: fc.Arbitrary<Argument> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.constantFrom("", "0", "10", "-5", "hello", "3.5", "x".repeat(44), "x".repeat(45)),
  },
  {
    weight: 2,
    arbitrary: fc.constantFrom(
      "9223372036854775807",
      "-9223372036854775808",
      "9223372036854775808",
      "01",
      " 1",
      "+1",
      "-0",
      "1e3",
      "nan",
      "inf",
      "5.0e3",
      "0.25",
    ),
  },
  { weight: 2, arbitrary: fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)) },
  { weight: 1, arbitrary: fc.constantFrom("v".repeat(1_000), "\r\n$3\r\n") },
);
const number = fc.constantFrom(
  "1",
  "-1",
  "0",
  "7",
  "100",
  "-3",
  "9223372036854775807",
  "-9223372036854775808",
  "9223372036854775808",
  "1.5",
  "x",
  "",
  " 1",
  "01",
);
const float = fc.constantFrom(
  ...["1", "-2", "1e2", "3.0e3", "nan", "inf", "-inf", "x", "", " 1", "100000000000000000"],
);
const fraction = fc.constantFrom("0.5", "-0.1", "1.125e1", "3000", "3.14159265", "1e-7", "1e-3x");
const index = fc.constantFrom("0", "1", "-1", "3", "-3", "10", "-100", "100", "x", "9223372036854775807");
/** Either small, or too large for both servers. In between, their size limits differ; see `docs/reference/redis.md`. */
const writeOffset = fc.constantFrom("0", "1", "5", "30", "-1", "x", "536870912", "9223372036854775807");
/** Either long enough that no key expires during a sequence, or already expired, or invalid. */
const seconds = fc.constantFrom("100", "1000", "100000", "0", "-1", "x", "", "9223372036854775807", "1.5");
const milliseconds = fc.constantFrom("100000", "999999", "0", "-1", "x", "9223372036854775807");
const unixSeconds = fc.constantFrom("33177117420", "33177117421", "1", "0", "-1", "x", "9223372036854775807");
const unixMilliseconds = fc.constantFrom("33177117420000", "33177117420001", "1", "0", "-1", "x");

const all = (...parts: fc.Arbitrary<Argument>[]): Arguments => fc.tuple(...parts);
const listOf = (part: fc.Arbitrary<Argument>, minLength = 1): Arguments =>
  fc.array(part, { minLength, maxLength: 4 });
const joined = (...parts: Arguments[]): Arguments => fc.tuple(...parts).map((lists) => lists.flat());
/** A random subset in random order, which yields both compatible and conflicting options. */
const someOf = (...parts: Arguments[]): Arguments =>
  fc.shuffledSubarray(parts, { maxLength: Math.min(3, parts.length) }).chain((chosen) => joined(...chosen));
const none: Arguments = fc.constant<Argument[]>([]);
const word = (...words: string[]): Arguments => fc.constantFrom(...words).map((one) => [one]);
const pairs = (of: fc.Arbitrary<Argument>): Arguments =>
  fc.array(fc.tuple(of, value), { minLength: 1, maxLength: 3 }).map((list) => list.flat());

const expiryOptions = [
  joined(word("EX"), all(seconds)),
  joined(word("px"), all(milliseconds)),
  joined(word("EXAT"), all(unixSeconds)),
  joined(word("PXAT"), all(unixMilliseconds)),
];
const setOptions = someOf(...expiryOptions, word("NX", "XX"), word("GET"), word("KEEPTTL"));
const oneExpiry = fc.oneof(...expiryOptions, word("PERSIST"));
const expireFlags = someOf(word("NX"), word("xx"), word("GT"), word("LT"));

const strings: Record<string, Arguments> = {
  GET: all(fc.oneof({ weight: 9, arbitrary: key }, { weight: 1, arbitrary: fc.constant("fraction") })),
  SET: fc.oneof(all(key, value), joined(all(key, value), setOptions)),
  SETEX: all(key, seconds, value),
  PSETEX: all(key, milliseconds, value),
  SETNX: all(key, value),
  GETSET: all(key, value),
  GETDEL: all(key),
  GETEX: fc.oneof(all(key), joined(all(key), oneExpiry), joined(all(key), oneExpiry, oneExpiry)),
  MGET: listOf(key),
  MSET: pairs(key),
  MSETNX: fc.oneof(pairs(keysOfOneSlot), pairs(fc.constantFrom<Argument>("{t}1", "{t}2"))),
  APPEND: all(key, value),
  STRLEN: all(key),
  GETRANGE: all(key, index, index),
  SETRANGE: all(key, writeOffset, value),
  INCR: all(key),
  DECR: all(key),
  INCRBY: all(key, number),
  DECRBY: all(key, number),
  INCRBYFLOAT: all(key, fc.oneof(float, fraction)),
};

/**
 * One offset is large enough that the entry gets its own segments. Offsets between 2^27 and 2^32 are left
 * out, because only Redis can write there.
 */
const bitOffset = fc.constantFrom(
  "0",
  "1",
  "7",
  "8",
  "13",
  "63",
  "100",
  "300",
  "70000",
  "-1",
  "x",
  "4294967296",
);
const bit = fc.constantFrom("0", "1", "0", "1", "1", "2", "-1", "x");
const bitIndex = fc.oneof(index, fc.integer({ min: -40, max: 40 }).map(String));
const bitUnit = word("BIT", "bit", "BYTE", "x");
const bitField = all(
  fc.constantFrom(
    "u1",
    "i1",
    "u4",
    "i5",
    "u8",
    "i8",
    "i16",
    "u31",
    "i32",
    "u63",
    "i64",
    "i64",
    "u64",
    "i0",
    "I8",
  ),
  fc.oneof(bitOffset, fc.constantFrom("0", "3", "#0", "#1", "#3", "#-1")),
);
const amount = fc.oneof(
  fc.integer({ min: -300, max: 300 }).map(String),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String),
);
const bitFieldRead = joined(word("GET", "get"), bitField);
const bitFieldAccess = fc.oneof(
  bitFieldRead,
  joined(word("SET", "INCRBY"), bitField, all(amount)),
  joined(
    word("OVERFLOW"),
    word("WRAP", "SAT", "sat", "FAIL", "fail", "x"),
    word("SET", "incrby"),
    bitField,
    all(amount),
  ),
);
const someKeys = fc.oneof(listOf(key), listOf(keysOfOneSlot));

const bitmaps: Record<string, Arguments> = {
  SETBIT: all(key, bitOffset, bit),
  GETBIT: all(key, fc.oneof(bitOffset, fc.constant("4294967295"))),
  BITCOUNT: joined(
    all(key),
    fc.oneof(none, all(bitIndex, bitIndex), joined(all(bitIndex, bitIndex), bitUnit)),
  ),
  BITPOS: joined(
    all(key, bit),
    fc.oneof(none, all(bitIndex), all(bitIndex, bitIndex), joined(all(bitIndex, bitIndex), bitUnit)),
  ),
  BITOP: fc.oneof(
    joined(word("AND", "or", "XOR", "NOT", "x"), all(keysOfOneSlot), someKeys),
    joined(word("not"), all(key, key)),
  ),
  BITFIELD: joined(
    all(key),
    fc.array(bitFieldAccess, { maxLength: 4 }).map((list) => list.flat()),
  ),
  BITFIELD_RO: joined(all(key), fc.oneof(bitFieldRead, joined(bitFieldRead, bitFieldAccess))),
};

/** Enough members to split a collection into several entries, but few enough for one page of a scan. */
const manyCount = 400;
const nameOfMany = (i: number): string => `${"member".repeat(4)}:${i}`;
const oneOfMany = fc.nat(manyCount).map(nameOfMany);
/**
 * Occasionally replaces the usual arguments with `manyCount` members. `each` adds a member's score or value.
 */
const orMany = (usual: Arguments, each: (name: string, i: number) => Argument[]): Arguments =>
  fc.oneof(
    { weight: 9, arbitrary: usual },
    {
      weight: 2,
      arbitrary: fc.constant(Array.from({ length: manyCount }, (_, i) => each(nameOfMany(i), i)).flat()),
    },
  );

const field = fc.oneof(
  fc.constantFrom<Argument>("f", "g", "10", "", "long".repeat(40), Buffer.from([0, 255, 13, 10])),
  oneOfMany,
);
const fieldsWithValues = orMany(pairs(field), (name, i) => [name, String(i)]);
/** The cursor and options of a scan. */
const scanOptions = joined(
  // No negative cursor, because Redis accepts one up to 7.0.
  word("0", "0", "0", "0", "x"),
  someOf(
    joined(word("MATCH"), all(fc.constantFrom("*", "f", "[fg]", "l*g"))),
    joined(word("COUNT"), all(fc.constantFrom("1", "1000", "0", "-1", "x"))),
  ),
);
const someMembers = (option: string): Arguments =>
  fc.oneof(
    none,
    all(fc.constantFrom("0", "1", "2", "100", "-1", "-5", "x", "-9223372036854775808")),
    joined(word("2", "-5"), word(option, "NOPE")),
  );

const hashes: Record<string, Arguments> = {
  HSET: joined(all(key), fieldsWithValues),
  HMSET: joined(all(key), fieldsWithValues),
  HSETNX: all(key, field, value),
  HGET: all(key, field),
  HMGET: joined(all(key), listOf(field)),
  HGETALL: all(key),
  HKEYS: all(key),
  HVALS: all(key),
  HDEL: joined(all(key), listOf(field)),
  HEXISTS: all(key, field),
  HLEN: all(key),
  HSTRLEN: all(key, field),
  HINCRBY: all(key, field, number),
  HINCRBYFLOAT: all(key, field, fc.oneof(float, fraction)),
  HSCAN: joined(all(key), scanOptions),
  HRANDFIELD: joined(all(key), someMembers("WITHVALUES")),
};

const member = fc.oneof(
  fc.constantFrom<Argument>("a", "b", "10", "-3", "", "long".repeat(40), Buffer.from([0, 255, 13, 10])),
  oneOfMany,
);
const severalKeys = fc.oneof(listOf(key), listOf(keysOfOneSlot), listOf(keysOfOneSlot));
const count = fc.constantFrom("0", "1", "2", "100", "-1", "x");
/** `numkeys` followed by the keys. Occasionally the count is wrong. */
const countedKeys = fc
  .tuple(severalKeys, fc.constantFrom(0, 0, 0, 0, 0, 1, -1, -9))
  .map(([keys, off]): Argument[] => [String(keys.length + off), ...keys]);
const limit = joined(word("LIMIT"), all(fc.constantFrom("0", "1", "100", "-1", "x")));

const hyperLogLogs: Record<string, Arguments> = {
  PFADD: joined(
    all(key),
    orMany(listOf(member, 0), (name) => [name]),
  ),
  PFCOUNT: fc.oneof(all(key), someKeys),
  PFMERGE: someKeys,
};

const sets: Record<string, Arguments> = {
  SADD: joined(
    all(key),
    orMany(fc.oneof(listOf(member), listOf(fc.integer({ min: -20, max: 20 }).map(String))), (name) => [name]),
  ),
  SREM: joined(all(key), listOf(member)),
  SISMEMBER: all(key, member),
  SMISMEMBER: joined(all(key), listOf(member)),
  SMEMBERS: all(key),
  SCARD: all(key),
  SPOP: fc.oneof(joined(all(key), word("0", "1000", "-1", "x"))),
  SRANDMEMBER: joined(all(key), someMembers("NOPE")),
  SMOVE: fc.oneof(all(key, key, member), all(keysOfOneSlot, keysOfOneSlot, member)),
  SSCAN: joined(all(key), scanOptions),
  SINTER: severalKeys,
  SUNION: severalKeys,
  SDIFF: severalKeys,
  SINTERSTORE: joined(all(keysOfOneSlot), severalKeys),
  SUNIONSTORE: joined(all(keysOfOneSlot), severalKeys),
  SDIFFSTORE: joined(all(keysOfOneSlot), severalKeys),
  SINTERCARD: fc.oneof(countedKeys, joined(countedKeys, limit)),
};

/** Short scores that are exact in binary, because Redis 7.0 prints 17 digits. */
const score = fc.constantFrom("0", "1", "1", "2", "-1.5", "3e2", "inf", "-inf", "0.25", "x", "nan", "");
const rank = fc.constantFrom("0", "1", "-1", "-2", "5", "-100", "x");
const scoreBound = fc.constantFrom("0", "(1", "1", "2", "-inf", "+inf", "(inf", "-1.5", "(x", "x");
const nameBound = fc.constantFrom("-", "+", "[a", "(a", "[b", "(10", "[", "a", "");
const rangeLimit = joined(word("LIMIT"), all(fc.constantFrom("0", "1", "-1", "x"), count));
const withScores = word("WITHSCORES", "withscores", "NOPE");
const bounds = fc.oneof(all(rank, rank), all(scoreBound, scoreBound), all(nameBound, nameBound));
const weights = fc
  .array(fc.constantFrom("1", "2", "-1", "0.5", "x", "inf"), { minLength: 1, maxLength: 4 })
  .map((given): Argument[] => ["WEIGHTS", ...given]);
const aggregate = joined(word("AGGREGATE"), word("SUM", "min", "MAX", "x"));
const combined = joined(countedKeys, someOf(weights, aggregate, withScores));
const combinedOnly = joined(countedKeys, someOf(weights, aggregate));
const scored = orMany(
  fc.array(fc.tuple(score, member), { minLength: 1, maxLength: 4 }).map((list): Argument[] => list.flat()),
  (name, i) => [String(i % 5), name],
);

const sortedSets: Record<string, Arguments> = {
  ZADD: fc.oneof(
    joined(all(key), scored),
    joined(all(key), scored),
    joined(all(key), someOf(word("NX", "xx"), word("GT", "LT"), word("CH"), word("INCR")), scored),
  ),
  ZREM: joined(all(key), listOf(member)),
  ZSCORE: all(key, member),
  ZMSCORE: joined(all(key), listOf(member)),
  ZINCRBY: all(key, score, member),
  ZCARD: all(key),
  ZCOUNT: all(key, scoreBound, scoreBound),
  ZLEXCOUNT: all(key, nameBound, nameBound),
  ZRANK: all(key, member),
  ZREVRANK: all(key, member),
  ZRANGE: joined(
    all(key),
    bounds,
    someOf(word("BYSCORE", "BYLEX", "byscore"), word("REV"), rangeLimit, withScores),
  ),
  ZREVRANGE: joined(all(key, rank, rank), someOf(withScores)),
  ZRANGEBYSCORE: joined(all(key, scoreBound, scoreBound), someOf(withScores, rangeLimit)),
  ZREVRANGEBYSCORE: joined(all(key, scoreBound, scoreBound), someOf(withScores, rangeLimit)),
  ZRANGEBYLEX: joined(all(key, nameBound, nameBound), someOf(rangeLimit)),
  ZREVRANGEBYLEX: joined(all(key, nameBound, nameBound), someOf(rangeLimit)),
  ZRANGESTORE: joined(all(key, key), bounds, someOf(word("BYSCORE", "BYLEX"), word("REV"), rangeLimit)),
  ZREMRANGEBYRANK: all(key, rank, rank),
  ZREMRANGEBYSCORE: all(key, scoreBound, scoreBound),
  ZREMRANGEBYLEX: all(key, nameBound, nameBound),
  ZPOPMIN: fc.oneof(all(key), all(key, count)),
  ZPOPMAX: fc.oneof(all(key), all(key, count)),
  ZSCAN: joined(all(key), scanOptions),
  ZRANDMEMBER: joined(all(key), someMembers("WITHSCORES")),
  ZUNION: combined,
  ZINTER: combined,
  ZDIFF: joined(countedKeys, someOf(withScores)),
  ZUNIONSTORE: joined(all(keysOfOneSlot), combinedOnly),
  ZINTERSTORE: joined(all(keysOfOneSlot), combinedOnly),
  ZDIFFSTORE: joined(all(keysOfOneSlot), countedKeys),
  ZINTERCARD: fc.oneof(countedKeys, joined(countedKeys, limit)),
};

const listEnd = word("LEFT", "right", "LEFT", "RIGHT", "x");
const pushed = joined(
  all(key),
  orMany(listOf(member), (name) => [name]),
);

const lists: Record<string, Arguments> = {
  LPUSH: pushed,
  RPUSH: pushed,
  LPUSHX: pushed,
  RPUSHX: pushed,
  LPOP: fc.oneof(all(key), all(key, count)),
  RPOP: fc.oneof(all(key), all(key, count)),
  LLEN: all(key),
  LRANGE: all(key, index, index),
  LINDEX: all(key, index),
  LSET: all(key, index, member),
  LTRIM: all(key, index, index),
  LREM: all(key, index, member),
  LPOS: joined(
    all(key, member),
    someOf(
      joined(word("RANK"), all(index)),
      joined(word("COUNT"), all(count)),
      joined(word("MAXLEN"), all(count)),
    ),
  ),
  LINSERT: joined(all(key), word("BEFORE", "after", "AFTER", "x"), all(member, member)),
  LMOVE: joined(fc.oneof(all(key, key), all(keysOfOneSlot, keysOfOneSlot)), listEnd, listEnd),
  RPOPLPUSH: fc.oneof(all(key, key), all(keysOfOneSlot, keysOfOneSlot)),
  ZMPOP: joined(countedKeys, word("MIN", "max", "x"), someOf(joined(word("COUNT"), all(count)))),
  LMPOP: joined(countedKeys, listEnd, someOf(joined(word("COUNT"), all(count)))),
};

const keyspace: Record<string, Arguments> = {
  DEL: listOf(key),
  UNLINK: listOf(key),
  EXISTS: listOf(key),
  TOUCH: listOf(key),
  TYPE: all(key),
  EXPIRE: joined(all(key, seconds), expireFlags),
  PEXPIRE: joined(all(key, milliseconds), expireFlags),
  EXPIREAT: joined(all(key, unixSeconds), expireFlags),
  PEXPIREAT: joined(all(key, unixMilliseconds), expireFlags),
  TTL: all(key),
  PTTL: all(key),
  EXPIRETIME: all(key),
  PEXPIRETIME: all(key),
  PERSIST: all(key),
  RENAME: all(key, key),
  RENAMENX: all(key, key),
  COPY: fc.oneof(
    all(key, key),
    joined(
      all(key, key),
      someOf(
        word("REPLACE"),
        word("DB").map(() => ["DB", "0"]),
      ),
    ),
  ),
  RANDOMKEY: none,
  DBSIZE: none,
  KEYS: all(fc.constantFrom("*", "a", "{t}*", "key:?2", "[ab]", "[^a]", "k*[0-9]", "\\*", "", "nothing*")),
  SCAN: joined(
    word("0", "0", "0", "x"),
    someOf(
      joined(word("MATCH"), all(fc.constantFrom("*", "{t}*", "[ab]", "key:*"))),
      joined(word("COUNT"), all(fc.constantFrom("1", "2", "1000", "0", "-1", "x"))),
      joined(word("TYPE"), word("string", "hash", "list", "set", "zset", "nothing")),
    ),
  ),
  OBJECT: fc.oneof(joined(word("ENCODING", "IDLETIME", "encoding"), all(key)), word("NOPE")),
  MEMORY: joined(word("USAGE"), all(key)),
  FLUSHDB: fc.oneof(none, word("ASYNC", "SYNC", "NOPE")),
  FLUSHALL: fc.oneof(none, word("async", "NOPE")),
};

const connection: Record<string, Arguments> = {
  PING: fc.oneof(none, all(value)),
  ECHO: all(value),
  SELECT: word("0"),
  CLIENT: fc.oneof(
    word("GETNAME", "ID", "NOPE"),
    joined(word("SETNAME"), word("me", "", "a b")),
    joined(word("NO-EVICT"), word("on", "off", "x")),
    joined(word("REPLY"), word("x", "ON")),
  ),
  AUTH: fc.oneof(word("secret"), fc.constant<Argument[]>(["default", "secret"])),
  HELLO: fc.constantFrom<Argument[]>(["1"], ["4"], ["x"], ["3", "NOPE"], ["2", "AUTH", "default"]),
  PUBLISH: all(fc.constantFrom("nobody", "listens"), value),
  UNWATCH: none,
  EVALSHA: fc.constantFrom<Argument[]>(
    ["f".repeat(40), "0"],
    ["abc", "1", "a"],
    ["abc", "2", "a"],
    ["abc", "x"],
  ),
  SCRIPT: fc.constantFrom<Argument[]>(["EXISTS", "f".repeat(40)], ["NOPE"], ["FLUSH"], ["FLUSH", "NOPE"]),
  COMMAND: fc.constantFrom<Argument[]>(
    ["GETKEYS", "GET", "a"],
    ["GETKEYS", "MSET", "a", "1", "b", "2"],
    ["GETKEYS", "PING", "a"],
    ["GETKEYS", "NOPE", "a"],
    ["GETKEYS", "GET", "a", "b"],
    ["NOPE"],
  ),
  NOPE: listOf(value, 0),
};

const transactions: Record<string, Arguments> = {
  MULTI: none,
  EXEC: none,
  DISCARD: none,
  WATCH: listOf(key),
};

/** The names of all generated commands, in upper case. */
export const randomCommandNames: readonly string[] = [
  strings,
  bitmaps,
  hyperLogLogs,
  hashes,
  sets,
  sortedSets,
  lists,
  keyspace,
  connection,
  transactions,
].flatMap(Object.keys);

/** Introduces a typical mistake: a missing, extra or invalid argument. */
function malformed(args: readonly Argument[], how: number, at: number): Argument[] {
  const place = args.length === 0 ? 0 : at % args.length;
  if (how === 0) return args.slice(0, -1);
  if (how === 1) return [...args, "extra"];
  if (how === 2) return args.map((arg, i) => (i === place ? "junk" : arg));
  return [...args.slice(0, place), ...args.slice(place + 1)];
}

function commandsOf(table: Readonly<Record<string, Arguments>>): fc.Arbitrary<Argument[]> {
  const each = Object.entries(table).map(([name, args]) =>
    fc
      .tuple(fc.constantFrom(name, name, name.toLowerCase()), args, fc.nat(11), fc.nat(5))
      .map(([spelling, right, how, at]) => [
        spelling,
        ...(how < 4 && at < 2 ? malformed(right, how, at) : right),
      ]),
  );
  return fc.oneof(...each);
}

type Commands = fc.Arbitrary<Argument[]>;

/** Commands that don't depend on a key's type: keyspace, connection and transaction commands. */
const commonCommands: Commands = fc.oneof(
  { weight: 6, arbitrary: commandsOf(keyspace) },
  { weight: 1, arbitrary: commandsOf(connection) },
  { weight: 3, arbitrary: commandsOf(transactions) },
);
const ofStrings: Commands = fc.oneof(
  { weight: 8, arbitrary: commandsOf(strings) },
  { weight: 10, arbitrary: commonCommands },
);
/** Each generator concentrates on one type, so that collections accumulate members. */
const ofTypes: readonly Commands[] = [hashes, sets, sortedSets, lists, bitmaps, hyperLogLogs].map((table) =>
  fc.oneof(
    { weight: 16, arbitrary: commandsOf(table) },
    { weight: 2, arbitrary: commandsOf(strings) },
    { weight: 6, arbitrary: commonCommands },
  ),
);

function sequence(one: Commands): fc.Arbitrary<Step[]> {
  return fc.array(
    one.map((args) => ({ connection: 0 as const, args })),
    { minLength: 1, maxLength: 30, size: "max" },
  );
}

function sequenceOfConnections(one: Commands): fc.Arbitrary<Step[]> {
  const args = fc.oneof(
    {
      weight: 3,
      arbitrary: commandsOf({ ...transactions, SET: all(key, value), GET: all(key), DEL: listOf(key) }),
    },
    { weight: 2, arbitrary: one },
  );
  return fc.array(fc.record({ connection: fc.constantFrom(0 as const, 0 as const, 1 as const), args }), {
    minLength: 1,
    maxLength: 30,
    size: "max",
  });
}

/** A sequence for one connection, which can be pipelined. */
export const sequenceOfOne: fc.Arbitrary<Step[]> = fc.oneof(...[ofStrings, ...ofTypes].map(sequence));
/** A sequence for two connections, whose steps run one at a time. */
export const sequenceOfTwo: fc.Arbitrary<Step[]> = fc.oneof(
  ...[ofStrings, ...ofTypes].map(sequenceOfConnections),
);

/** Either far in the future or already past. */
const fieldExpiry = fc.constantFrom<Argument[]>(
  ["EX", "1000"],
  ["px", "5000000"],
  ["EXAT", "33177117420"],
  ["PXAT", "1"],
  [],
);
const distinctFields = fc.uniqueArray(fc.constantFrom("f", "g", "", nameOfMany(7)), { minLength: 1 });
const countedFields = distinctFields.map((fields): Argument[] => [
  "FIELDS",
  String(fields.length),
  ...fields,
]);
const countedPairs = fc
  .tuple(distinctFields, value)
  .map(([fields, one]): Argument[] => [
    "FIELDS",
    String(fields.length),
    ...fields.flatMap((name) => [name, one]),
  ]);
const fewKeys = fc.constantFrom("a", "b");
const fieldAccesses: Record<string, Arguments> = {
  HGETDEL: joined(all(fewKeys), countedFields),
  HGETEX: joined(all(fewKeys), fc.oneof(fieldExpiry, word("PERSIST")), countedFields),
  HSETEX: joined(
    all(fewKeys),
    fc.oneof(none, word("FNX", "fxx")),
    fc.oneof(fieldExpiry, word("KEEPTTL")),
    countedPairs,
  ),
  HEXPIRETIME: joined(all(fewKeys), countedFields),
  HSET: joined(all(fewKeys), fieldsWithValues),
  EXPIRE: all(fewKeys, fc.constant("100000")),
};
/** Commands of Redis 8, for a Valkey that has them too. They are well-formed, because its errors differ. */
export const fieldsOfOne: fc.Arbitrary<Step[]> = sequence(
  fc.oneof(...Object.entries(fieldAccesses).map(([name, args]) => joined(word(name), args))),
);

export const databases: readonly string[] = ["0", "1", "15"];
const target = word(...databases, ...databases, "16", "-1", "x");
const select: Commands = fc.constantFrom(...databases).map((database) => ["SELECT", database]);
const acrossDatabases = commandsOf({
  MOVE: joined(all(key), target),
  COPY: joined(all(key, key), word("DB"), target, someOf(word("REPLACE"))),
});
/** The same commands in changing databases. One of the keys is the empty one. */
const inDatabases: readonly Commands[] = [ofStrings, ...ofTypes].map((commands) =>
  fc
    .oneof({ weight: 5, arbitrary: commands }, select, acrossDatabases)
    .map((args) => args.map((arg) => (arg === "key:42" ? "" : arg))),
);
export const databasesOfOne: fc.Arbitrary<Step[]> = fc.oneof(...inDatabases.map(sequence));
export const databasesOfTwo: fc.Arbitrary<Step[]> = fc.oneof(...inDatabases.map(sequenceOfConnections));

/** Sequences of commands on keys, each mostly for one type. */
export const dataSequences: fc.Arbitrary<Step[]> = fc.oneof(
  ...[strings, hashes, sets, sortedSets, lists, bitmaps, hyperLogLogs].map((table) =>
    sequence(
      fc.oneof(
        {
          weight: 3,
          arbitrary: commandsOf(
            Object.fromEntries(
              Object.entries(table).filter(([name]) => /^(.?SET|.*ADD|.PUSH|SETBIT)$/.test(name)),
            ),
          ),
        },
        { weight: 7, arbitrary: commandsOf(table) },
        { weight: 3, arbitrary: commandsOf(keyspace) },
      ),
    ),
  ),
);
