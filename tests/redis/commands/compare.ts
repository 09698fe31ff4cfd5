/**
 * Decides whether the replies of Redis and ringcache to a command are equivalent, and lists the known
 * differences.
 */
import { type Argument, decode, type Node, shown } from "../../support/redis/resp.ts";

/**
 * A known difference from Redis, with its reason. Later replies aren't compared, because the two data sets
 * may have diverged.
 */
interface Difference {
  readonly why: string;
  /** `command`: name and arguments in upper case. */
  readonly applies: (command: readonly string[], expected: Node, actual: Node) => boolean;
}

const isErrorWith = (node: Node, start: string): boolean => isError(node) && node.text!.startsWith(start);

/** Each of these is documented in `docs/reference/redis.md`. */
const differences: readonly Difference[] = [
  {
    why: "WATCH compares values, so a key that was created and deleted again counts as unchanged",
    applies: ([name], expected, actual) =>
      name === "EXEC" && isNull(expected) && !isNull(actual) && !isError(actual),
  },
  {
    why: "a failed SELECT aborts its transaction, and the connection is refused until another succeeds",
    applies: ([name, database], _, actual) =>
      (name === "SELECT" && !/^(\d|1[0-5])$/.test(database ?? "") && isError(actual)) ||
      isErrorWith(actual, "ERR no database is selected") ||
      isErrorWith(actual, "ERR this cache has one database"),
  },
  {
    why: "SPOP removes a random member, so the remaining members differ",
    applies: ([name], expected, actual) => name === "SPOP" && !isError(expected) && !isError(actual),
  },
  {
    why: "EXEC with arguments is refused without ending the transaction",
    applies: ([name, extra], expected) =>
      name === "EXEC" &&
      extra !== undefined &&
      isErrorWith(expected, "EXECABORT Transaction discarded because of: wrong"),
  },
  {
    why: "since Redis 7.4 the arguments of BITCOUNT and BITPOS are checked before the key",
    applies: ([name], expected, actual) =>
      /^BIT(COUNT|POS)$/.test(name!) &&
      (isErrorWith(actual, "ERR syntax error") || isErrorWith(actual, "ERR value is not an integer")) &&
      (isErrorWith(expected, "WRONGTYPE") || /^(0|-1)$/.test(expected.text ?? "")),
  },
  {
    why: "PFADD refuses every corrupt HyperLogLog; Redis checks only up to the register that it changes",
    applies: ([name], expected, actual) =>
      name === "PFADD" && !isError(expected) && isErrorWith(actual, "INVALIDOBJ"),
  },
  {
    why: "since Redis 7.2, ZRANK and ZREVRANK accept a WITHSCORE argument",
    applies: (command) => /^Z(REV)?RANK$/.test(command[0]!) && command.length > 3,
  },
];

/** The longest time between the two servers' execution of one step, on a heavily loaded machine. */
const apartMsMax = 10_000;

type Rule =
  | "same"
  | "pairs"
  | "page"
  | "members"
  | "time"
  | "form"
  | "set"
  | "integers"
  | "times"
  | "scan"
  | "encoding"
  | "count"
  | "expired";

const rules: Readonly<Record<string, Rule>> = {
  // Depend on when the server executed the command.
  TTL: "time",
  PTTL: "time",
  EXPIRETIME: "time",
  PEXPIRETIME: "time",
  HEXPIRETIME: "times",
  // In no particular order.
  KEYS: "set",
  HGETALL: "pairs",
  HKEYS: "set",
  HVALS: "set",
  HSCAN: "page",
  ZSCAN: "page",
  SSCAN: "members",
  SMEMBERS: "integers",
  SINTER: "integers",
  SUNION: "integers",
  SDIFF: "integers",
  SPOP: "set",
  // Page sizes may differ. SCAN guarantees only that a full iteration returns every key.
  SCAN: "scan",
  // Random results.
  RANDOMKEY: "form",
  HRANDFIELD: "form",
  SRANDMEMBER: "form",
  ZRANDMEMBER: "form",
  // Memory usage is implementation-specific.
  MEMORY: "form",
  // Connection ids and versions differ.
  HELLO: "form",
};

/**
 * Whether the command may leave an expired key in Redis, which keeps a key set with a past expiry until it
 * next encounters it.
 */
function mayExpireAtOnce(args: readonly Argument[]): boolean {
  const words = args.map((arg) => String(arg).toUpperCase());
  return words[0] === "SET" && words.some((word) => word === "EXAT" || word === "PXAT");
}

function ruleOf(args: readonly Argument[], hasExpired: boolean): Rule {
  const name = String(args[0]).toUpperCase();
  // Redis counts expired keys that it hasn't removed yet.
  if (name === "DBSIZE" && hasExpired) return "count";
  // It also reports their memory usage.
  if (name === "MEMORY" && hasExpired) return "expired";
  const sub = String(args[1] ?? "").toUpperCase();
  if (name === "OBJECT") return sub === "ENCODING" ? "encoding" : "same";
  // Without arguments, COMMAND describes all commands, and the lists differ.
  if (name === "COMMAND") return args.length === 1 ? "form" : "same";
  if (name === "CLIENT") return sub === "ID" ? "form" : "same";
  return rules[name] ?? "same";
}

const tables: ReadonlySet<string> = new Set(["raw", "hashtable", "skiplist", "quicklist"]);
const isNull = (node: Node): boolean => node.text === undefined && node.elements === undefined;
const isError = (node: Node): boolean => node.type === "-" || node.type === "!";
const same = (a: Node, b: Node): boolean => JSON.stringify(a) === JSON.stringify(b);
const sorted = (node: Node): string => JSON.stringify((node.elements ?? []).map((one) => one.text).sort());

function isAscending({ elements = [] }: Node): boolean {
  const numbers = elements.map(({ text }) =>
    /^(0|-?[1-9]\d*)$/.test(text ?? "") ? Number(text) : Number.NaN,
  );
  return numbers.every((number, i) => number > (numbers[i - 1] ?? Number.NEGATIVE_INFINITY));
}

/** The reply's elements as sorted pairs, for comparison regardless of order. */
function sortedPairsOf(node: Node | undefined): string[] {
  const elements = node?.elements ?? [];
  return elements
    .map((one, i) => `${one.text} ${elements[i + 1]?.text}`)
    .filter((_, i) => i % 2 === 0)
    .sort();
}

function agrees(rule: Rule, a: Node, b: Node): boolean {
  if (same(a, b)) return true;
  if (rule === "expired") return !isError(a) && (isNull(b) || agrees("form", a, b));
  if (rule === "same" || a.type !== b.type || isError(a)) return false;
  switch (rule) {
    case "form":
      return (a.text === undefined) === (b.text === undefined);
    case "time": {
      const [one, other] = [Number(a.text), Number(b.text)];
      return one > 0 && other > 0 && Math.abs(one - other) <= apartMsMax;
    }
    case "times":
      return a.elements!.every((one, i) => agrees("time", one, b.elements![i]!));
    case "integers":
      return !isAscending(a) && agrees("set", a, b);
    case "set":
      return a.text === b.text && sorted(a) === sorted(b);
    case "pairs":
      return JSON.stringify(sortedPairsOf(a)) === JSON.stringify(sortedPairsOf(b));
    case "page": {
      // ringcache returns a small collection in one page. Redis may have converted it to a hash table and
      // return only a part.
      const all = sortedPairsOf(b.elements?.[1]);
      return sortedPairsOf(a.elements?.[1]).every((one) => all.includes(one));
    }
    case "members": {
      const all = b.elements?.[1]?.elements ?? [];
      return (a.elements?.[1]?.elements ?? []).every((one) => all.some(({ text }) => text === one.text));
    }
    case "encoding":
      // Redis reports `raw` for a string that was modified in place, and keeps the large encoding after a
      // collection shrinks; in ringcache, the encoding depends only on the value. Small sets and lists are
      // listpacks only since Redis 7.2.
      return tables.has(a.text ?? "") || (a.text === "embstr" && b.text === "int");
    case "count":
      return Number(a.text) >= Number(b.text);
    case "scan":
      return a.elements?.length === 2 && b.elements?.length === 2;
  }
}

/** The result of a comparison: equivalent, a known difference, or an unexpected one. */
export type Verdict = { is: "same" } | { is: "known"; why: string } | { is: "different"; what: string };

/** Compares the replies of one connection step by step, and tracks which commands each EXEC executes. */
export class Comparison {
  #queued: (readonly Argument[])[] = [];
  #hasExpired = false;

  judge(args: readonly Argument[], expected: Buffer, actual: Buffer): Verdict {
    const name = String(args[0]).toUpperCase();
    const [a, b] = [decode(expected)!.node, decode(actual)!.node];
    const queued = this.#note(name, args, a);
    this.#hasExpired ||= mayExpireAtOnce(args);
    if (expected.equals(actual)) return { is: "same" };
    if (
      name === "EXEC" &&
      queued.length > 0 &&
      a.elements?.length === queued.length &&
      b.elements?.length === queued.length
    ) {
      for (const [i, one] of queued.entries()) {
        const verdict = judged(one, a.elements[i]!, b.elements[i]!, expected, actual, this.#hasExpired);
        if (verdict.is !== "same") return verdict;
      }
      return { is: "same" };
    }
    return judged(args, a, b, expected, actual, this.#hasExpired);
  }

  /** Tracks the commands queued in a transaction. Returns the queue as it was before this command. */
  #note(name: string, args: readonly Argument[], reply: Node): readonly (readonly Argument[])[] {
    const queued = this.#queued;
    if (name === "MULTI" || name === "EXEC" || name === "DISCARD" || name === "RESET") {
      if (!isError(reply) || isErrorWith(reply, "EXECABORT")) this.#queued = [];
    } else if (reply.text === "QUEUED") {
      this.#queued = [...queued, args];
    }
    return queued;
  }
}

function judged(
  args: readonly Argument[],
  a: Node,
  b: Node,
  expected: Buffer,
  actual: Buffer,
  hasExpired: boolean,
): Verdict {
  if (a.text !== "QUEUED" && b.text !== "QUEUED" && agrees(ruleOf(args, hasExpired), a, b)) {
    return { is: "same" };
  }
  const words = args.map((arg) => (typeof arg === "string" ? arg : arg.toString("latin1")));
  const command = words.map((one) => one.toUpperCase());
  const known = differences.find(({ applies }) => applies(command, a, b));
  if (known !== undefined) return { is: "known", why: known.why };
  const shownCommand = words.map((one) => JSON.stringify(one)).join(" ");
  const what = `${shownCommand}\n  redis-server: ${shown(expected)}\n  this cluster: ${shown(actual)}`;
  return { is: "different", what };
}
