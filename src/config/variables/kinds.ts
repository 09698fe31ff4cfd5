/** The value types of options: their syntax, parsing and bounds. */
import { isIPv6 } from "node:net";
import * as v from "valibot";
import { parseBoolean, parseChoice } from "../../input/choice.ts";
import { parseDurationMs, parseSeconds } from "../../input/duration.ts";
import { parseSizeBytes } from "../../input/size.ts";
import { withHost } from "../../input/url.ts";
import { bounds, type Syntax } from "../bounds.ts";

type Address = Readonly<{ host: string; port: number }>;

export interface Kind<T> {
  /** Represents the value in the help. Empty for a boolean flag, which takes no value. */
  readonly placeholder: string;
  readonly unit: string;
  /** Completes the sentence "the option must be …". */
  readonly bound: string;
  readonly schema: v.GenericSchema<string, T>;
  /** The value may contain a password, so it is never printed. */
  readonly isSecret?: boolean;
  /** Quotes and spaces around a variable's value may belong to a password, so they are kept. */
  readonly isVerbatim?: boolean;
  /** The flag may be given several times: the schema gets its values, one per line. Otherwise the last one wins. */
  readonly isRepeatable?: boolean;
}

export const toggle: Kind<boolean> = {
  placeholder: "",
  unit: "",
  bound: "true or false",
  schema: v.pipe(
    v.string(),
    v.transform((text): unknown => parseBoolean(text)),
    v.boolean(),
  ),
};

/** For an option whose default depends on others. */
export function orUnset<T>(kind: Kind<T>): Kind<T | ""> {
  const unset = v.pipe(v.string(), v.literal(""));
  return { ...kind, schema: v.union([unset, kind.schema]) };
}

export function matching({ pattern, bound }: Syntax): Kind<string> {
  return { placeholder: "NAME", unit: "", bound, schema: v.pipe(v.string(), v.regex(pattern)) };
}

export function integer({ min, max }: { min: number; max: number }): Kind<number> {
  return {
    placeholder: "N",
    unit: "",
    bound: `a whole number from ${min} to ${max}`,
    schema: v.pipe(v.string(), v.regex(/^\d{1,9}$/), v.transform(Number), v.minValue(min), v.maxValue(max)),
  };
}

/** Seconds, possibly fractional. The server enforces the upper bound, which is the range of valid dates. */
export const seconds: Kind<number> = {
  placeholder: "SECONDS",
  unit: "s",
  bound: "a number of seconds, 0 or more, or a duration such as 10m",
  schema: v.pipe(v.string(), v.transform(parseSeconds), v.finite(), v.minValue(0)),
};

/** Parses `500ms`, `1.5s` or `1m` into milliseconds. A number without a unit is rejected as ambiguous. */
export function duration({ min, max }: { min: number; max: number }): Kind<number> {
  const withUnit = (ms: number): string =>
    ms >= 60_000 ? `${ms / 60_000}m` : ms >= 1_000 ? `${ms / 1_000}s` : `${ms}ms`;
  return {
    placeholder: "DURATION",
    unit: "ms, s, m or h",
    bound: `a duration with a unit, such as 500ms, 3s or 1m, from ${withUnit(min)} to ${withUnit(max)}`,
    schema: v.pipe(
      v.string(),
      v.transform((text) => Math.round(parseDurationMs(text))),
      v.minValue(min),
      v.maxValue(max),
    ),
  };
}

/** Parses `512mb`, `2gb` or `50%` into bytes. A percentage refers to the memory of the machine or container. */
export const memory: Kind<number> = {
  placeholder: "SIZE",
  unit: "mb, gb or %",
  bound: `a size with a unit, such as 512mb or 2gb, at least ${bounds.bytesMin.maxMemory / 1024 ** 2}mb, or a percentage from 1% to 90%`,
  schema: v.pipe(v.string(), v.transform(parseSizeBytes), v.minValue(bounds.bytesMin.maxMemory)),
};

/** A size of at least `bytesMin`, or 0 for `auto`. */
export const sizeOrAuto = (bytesMin: number): Kind<number> => ({
  placeholder: "SIZE|auto",
  unit: "mb, gb or %",
  bound: `a size with a unit, such as 512mb or 2gb, at least ${bytesMin / 1024 ** 2}mb, or auto`,
  schema: v.union([
    v.pipe(
      oneOf("auto").schema,
      v.transform(() => 0),
    ),
    v.pipe(memory.schema, v.minValue(bytesMin)),
  ]),
});

export function oneOf<const T extends string>(...words: readonly T[]): Kind<T> {
  return {
    placeholder: words.join("|"),
    unit: "",
    bound: `one of ${words.join(", ")}`,
    schema: v.pipe(
      v.string(),
      v.transform((text) => parseChoice(text, words)),
      v.picklist(words),
    ),
  };
}

/** `:8080`, `8080`, `host:8080` or `[::1]:8080`. */
export const address: Kind<Address> = {
  placeholder: "[HOST]:PORT",
  unit: "",
  bound: "an address such as :8080, host:8080 or [::1]:8080, with a port from 0 to 65535 (0: any free port)",
  schema: v.pipe(
    v.string(),
    v.transform(readAddress),
    v.object({
      host: v.pipe(
        v.string(),
        v.check((host) => host === "" || isHost(host)),
      ),
      port: v.pipe(v.number(), v.integer(), v.maxValue(bounds.ranges.peerPort.max)),
    }),
  ),
};

/** An address to listen on, or none. */
export const addressOrOff: Kind<Address | undefined> = {
  ...address,
  placeholder: "[HOST]:PORT|off",
  bound: `${address.bound}, or off`,
  schema: v.union([
    // First, because 0 is a port.
    address.schema,
    v.pipe(
      oneOf("off").schema,
      v.transform(() => undefined),
    ),
  ]),
};

/** A separate address, or a mode of the `--redis` port. Empty: an address derived from `--redis`. */
export const redisCluster: Kind<Address | "off" | "never" | "always" | "auto" | ""> = {
  ...addressOrOff,
  bound: `${address.bound}, or one of off, never, always, auto`,
  schema: v.union([address.schema, oneOf("off", "never", "always", "auto", "").schema]),
};

/** Event classes, as in Redis's `notify-keyspace-events`. */
export const eventLetters: Kind<string> = {
  placeholder: "LETTERS",
  unit: "",
  bound: "`notify-keyspace-events` flags",
  schema: v.pipe(v.string(), v.regex(/^[KEg$lshzxetdAmn]*$/)),
};

/** An arbitrary string that is never printed. */
export const secret: Kind<string> = {
  placeholder: "TEXT",
  unit: "",
  bound: "a string of up to 512 characters",
  schema: v.pipe(v.string(), v.maxLength(512)),
  isSecret: true,
  isVerbatim: true,
};

function readAddress(text: string): Address {
  const match = /^(?:\[([^\]]+)\]:|([^:[\]]*):)?(\d{1,5})$/.exec(text);
  const [, bracketed, plain, port] = match ?? [];
  if (bracketed !== undefined && !isIPv6(bracketed)) return { host: "", port: Number.NaN };
  return { host: bracketed ?? plain ?? "", port: port === undefined ? Number.NaN : Number(port) };
}

export function listOf(text: string): string[] {
  return text === "" ? [] : text.split(",").map((item) => item.trim());
}

function isHost(text: string): boolean {
  // A misplaced port, which the resolver would read as an IPv4 address.
  if (/^[1-9]\d{0,4}$/.test(text)) return false;
  return /^\w([\w.-]{0,251}\w)?\.?$/.test(text) || isIPv6(text);
}

/** A folder, created if missing. Empty if not set. */
export const folder: Kind<string> = {
  placeholder: "DIR",
  unit: "",
  bound: "the path of a folder",
  schema: v.pipe(
    v.string(),
    v.check((path) => !path.includes("\0")),
  ),
};

/** An existing file. Empty if not set. */
export const file: Kind<string> = { ...folder, placeholder: "FILE", bound: "the path of a file" };

/** A host without a port. If empty, it is detected automatically. */
export const optionalHost: Kind<string> = {
  placeholder: "HOST",
  unit: "",
  bound: "a host name or an IP address, without a port",
  schema: v.pipe(
    v.string(),
    v.transform((text) => text.replace(/^\[(.*)\]$/, "$1")),
    v.check((host) => host === "" || isHost(host)),
  ),
};

/** Host names without ports. */
export const hostNames: Kind<readonly string[]> = {
  placeholder: "NAMES",
  unit: "",
  bound: "comma-separated host names without ports, or *",
  schema: v.pipe(
    v.string(),
    v.transform(listOf),
    v.check((names) => names.every((name) => name === "*" || isHost(name))),
  ),
};

/** Checked by `parseStoreAddress`, which can say what is wrong with it. */
export const storeAddress: Kind<string> = {
  placeholder: "STORE",
  unit: "",
  bound: "a folder, a postgres:// URL or a nats:// URL",
  schema: v.string(),
  isSecret: true,
};

/** A comma-separated list of NATS servers. */
export const natsServers: Kind<string> = {
  placeholder: "URL",
  unit: "",
  bound: "a NATS address such as nats://localhost:4222, or a comma-separated list",
  schema: v.pipe(
    v.string(),
    v.check((text) => text.split(",").every((server) => natsHost(server) !== undefined)),
  ),
  isSecret: true,
};

/** The host of a NATS server address, or undefined if the address is invalid. */
function natsHost(server: string): string | undefined {
  const match = /^(?:(?:nats|tls):\/\/)?([^/\s]+)\/?$/.exec(withHost(server.trim()));
  if (match === null || !URL.canParse(`http://${match[1]}`)) return undefined;
  return new URL(`http://${match[1]}`).hostname.replace(/^\[(.*)\]$/, "$1");
}

/** The URL of a node's HTTP server. Also accepts `localhost:8080`, `:8080` and `8080`. */
export const httpUrl: Kind<string> = {
  placeholder: "URL",
  unit: "",
  bound: "the HTTP address of a node, such as http://localhost:8080",
  schema: v.pipe(
    v.string(),
    v.transform((text) => withHost(text.trim())),
    v.transform((text) => (text.includes("://") ? text : `http://${text}`)),
    v.check((text) => URL.canParse(text) && /^https?:\/\//i.test(text)),
    v.transform((text) => new URL(text).href.replace(/\/+$/, "")),
  ),
  isSecret: true,
};

/** Strips the credentials and query from a valid URL, so that it is safe to print. */
export function redactedUrl(url: string): string {
  const { protocol, host, pathname } = new URL(url);
  return `${protocol}//${host}${pathname}`.replace(/\/+$/, "");
}

/** Parses the empty string as undefined. */
export function optional<T>(kind: Kind<T>): Kind<T | undefined> {
  const empty = v.pipe(
    v.literal(""),
    v.transform(() => undefined),
  );
  return { ...kind, schema: v.union([empty, kind.schema]) };
}

export const optionalAddress: Kind<Address | undefined> = optional(address);

export const keyPattern: Kind<string> = {
  placeholder: "PATTERN",
  unit: "",
  bound: "a glob pattern of 1 to 1024 bytes",
  schema: v.pipe(v.string(), v.minLength(1), v.maxBytes(1_024)),
};

/** Separated by commas or line breaks. A comma that is escaped or in brackets belongs to its pattern. */
export const keyPatterns: Kind<readonly string[]> = {
  placeholder: "PATTERN",
  unit: "",
  bound: `up to ${bounds.noEvict.patternsMax} comma-separated glob patterns of up to ${bounds.noEvict.patternBytesMax} bytes each`,
  schema: v.pipe(
    v.string(),
    v.transform((text) => text.match(/(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^,\n])+/g) ?? []),
    v.transform((list) => [...new Set(list.map((item) => item.trim()))].filter((item) => item !== "")),
    v.check(
      (list) =>
        list.length <= bounds.noEvict.patternsMax &&
        list.every((item) => Buffer.byteLength(item) <= bounds.noEvict.patternBytesMax),
    ),
  ),
  isRepeatable: true,
};
