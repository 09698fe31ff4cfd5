/**
 * Messages are written with the flags of `ringcache start`, and the library rewords them as it shows them. The writer of a
 * message can't choose, because it may be another node, of any release.
 */
import { isError } from "./errors.ts";

export type Reword = (message: string) => string;

/** The flags that messages name, and the library's option for each. */
const optionsByFlag: Readonly<Record<string, string>> = {
  advertise: "advertiseHost",
  "attic-full": "data.atticFull",
  "attic-max": "data.atticMax",
  backups: "backups",
  data: "data",
  "drain-timeout": "drainTimeoutMs",
  eviction: "eviction",
  fsync: "data.fsync",
  lease: "leaseMs",
  "max-buffers": "maxBuffers",
  "max-memory": "maxMemory",
  "nats-ca": "natsFiles.ca",
  "nats-cert": "natsFiles.cert",
  "nats-creds": "natsFiles.creds",
  "nats-domain": "natsDomain",
  "nats-key": "natsFiles.key",
  "nats-nkey": "natsFiles.nkey",
  "nats-tls-first": "natsTlsFirst",
  "no-evict": "noEvict",
  partitions: "partitions",
  "peer-tls": "peerTls",
  platform: "platform",
  "slow-log-threshold": "slowLogThresholdMs",
  zone: "zone",
};

const command = /`ringcache [^`]*`/;
/** A whole word, which a value or another spelling of the flag may follow. */
const flag =
  /(?<=^|[ (])`?--([a-z-]+)(?![\w/-]|\.\w)`?(?: (\d+|certificate|discard|(?<=with --platform )[\w-]+)\b| \((?:\w+ in the library|RINGCACHE_\w+)\))?/;

/** Replaces flags with options, except in quoted commands and in the paths and IDs of the application's `options`. */
export function rewordFor(options: object = {}): Reword {
  const verbatim = textsIn(options)
    .flatMap((text) => text.replaceAll("%20", " ").split("/"))
    .filter((text) => flag.test(text))
    .map((text) => text.replace(/\W/g, "\\$&"));
  const pattern = new RegExp([command.source, ...verbatim, flag.source].join("|"), "g");
  return (message) => message.replace(pattern, optionOf);
}

function textsIn(value: unknown, depth = 2): string[] {
  if (typeof value === "string") return [value];
  return depth === 0 ? [] : Object.values(value ?? {}).flatMap((one) => textsIn(one, depth - 1));
}

function optionOf(match: string, name = "", value = ""): string {
  if (!Object.hasOwn(optionsByFlag, name)) return match;
  const literal = /^\d+$/.test(value) ? value : `"${value}"`;
  return `\`${optionsByFlag[name]}${value && `: ${literal}`}\``;
}

/** Changes the error and its causes in place, which keeps their classes and stack traces. */
export function rewordError(thrown: unknown, reword: Reword): unknown {
  for (let error = thrown; isError(error); error = error.cause) {
    const { message, stack = "" } = error;
    const reworded = reword(message);
    if (reworded !== message)
      Object.assign(error, { message: reworded, stack: stack.replace(message, () => reworded) });
  }
  return thrown;
}
