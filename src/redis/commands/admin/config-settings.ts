/** Parses the arguments of CONFIG SET, with Redis's names, units and errors. */
import type { Reword } from "../../../base/option-names.ts";
import { maxMemoryBytesMin } from "../../../config/config.ts";
import { redisLogLevels, type Settings } from "../../../node/runtime-config.ts";
import { integerOf } from "../../../storage/integer.ts";
import { textOf } from "../../execution/arguments.ts";
import { normalized } from "../../pubsub/notifications.ts";
import { syntaxError } from "../../resp/numbers.ts";

/** Bounded because SLOWLOG GET writes all entries in one tick. */
const slowLogEntriesMax = 10_000;
const textBytesMax = 1_024;
/** A special value that restores each node's startup option. */
const reset = "default";

type Parsed = string | number | undefined | { readonly error: string };

const settable = new Map<string, readonly [keyof Settings, (text: string) => Parsed]>([
  ["notify-keyspace-events", ["notify", parseEvents]],
  ["maxmemory", ["maxMemoryBytes", parseMemory]],
  ["loglevel", ["logLevel", parseLogLevel]],
  ["slowlog-log-slower-than", ["slowLogThresholdUs", integerIn(-1, Number.MAX_SAFE_INTEGER)]],
  ["slowlog-max-len", ["slowLogEntriesMax", integerIn(0, slowLogEntriesMax)]],
]);

/** Maps each ringcache option to the Redis parameters that it replaces. */
const options: Readonly<Record<string, string>> = {
  "--eviction": "maxmemory-policy",
  "--data": "appendonly save dir dbfilename appendfilename appenddirname",
  "--fsync": "appendfsync",
  "--backups": "replicaof slaveof min-replicas-to-write min-slaves-to-write",
  "--redis": "bind port tls-port",
  "--redis-cluster": "cluster-enabled cluster-port cluster-announce-port",
  "--advertise": "cluster-announce-ip cluster-announce-hostname",
  "--lease": "cluster-node-timeout",
  "--redis-password": "requirepass",
  "--users": "aclfile",
  "--insecure": "protected-mode",
  "--max-buffers": "maxmemory-clients client-output-buffer-limit client-query-buffer-limit",
  "--script-timeout": "lua-time-limit busy-reply-threshold",
  "--slow-log-threshold": "latency-monitor-threshold",
  "--tls-cert": "tls-cert-file",
  "--tls-key": "tls-key-file",
  "--tls-ca": "tls-ca-cert-file",
  "--tls-client-auth": "tls-auth-clients",
  "--peer-tls": "tls-cluster tls-replication",
};

/**
 * `pairs` holds alternating names and values, and `current` the values that CONFIG GET reports. A returned
 * string is an error message in latin1.
 */
export function settingsOf(
  pairs: readonly Buffer[],
  current: ReadonlyMap<string, unknown>,
  reword?: Reword,
): Settings | string {
  if (pairs.length % 2 !== 0) return syntaxError;
  const settings: Record<string, Parsed> = {};
  for (let i = 0; i < pairs.length; i += 2) {
    const name = textOf(pairs[i]!.subarray(0, textBytesMax));
    if (pairs[i + 1]!.length > textBytesMax) return failed(name, "the value is too long");
    const text = textOf(pairs[i + 1]!);
    const [property, parse] = settable.get(name.toLowerCase()) ?? [];
    if (property === undefined || parse === undefined) {
      const refusal = refusalOf(name, text, current, reword);
      if (refusal !== undefined) return refusal;
      continue;
    }
    if (property in settings) return failed(name, "duplicate parameter");
    const value = text.toLowerCase() === reset ? undefined : parse(text);
    if (typeof value === "object") return failed(name, value.error);
    settings[property] = value;
  }
  return settings;
}

function failed(name: string, why: string): string {
  return `ERR CONFIG SET failed (possibly related to argument '${name}') - ${why}`;
}

/**
 * The error for a parameter that can't be set. Undefined if it already has this value, so that an application
 * that always sets it can start once the matching option is set.
 */
function refusalOf(
  name: string,
  text: string,
  current: ReadonlyMap<string, unknown>,
  reword?: Reword,
): string | undefined {
  const lower = name.toLowerCase();
  const isSame = current.has(lower) && String(current.get(lower)) === text.toLowerCase();
  // CONFIG GET hides the password, and shows no snapshot rules for a node that has a data folder.
  const isPlaceholder = lower === "requirepass" || (lower === "save" && current.get("appendonly") === "yes");
  if (isSame && !isPlaceholder) return undefined;
  const flag = Object.keys(options).find((one) => options[one]!.split(" ").includes(lower));
  const option = flag && reword?.(flag);
  // Rewording leaves a flag unchanged if the library has no option for it.
  if (option !== flag)
    return failed(name, `can't set immutable config: start the nodes with ${option ?? flag}`);
  if (flag !== undefined || current.has(lower)) return failed(name, "can't set immutable config");
  return `ERR Unknown option or number of arguments for CONFIG SET - '${name}'`;
}

function parseEvents(text: string): Parsed {
  if (!/^[Ag$lshzxeKEtmdn]*$/.test(text))
    return { error: "Invalid event class character. Use 'Ag$lshzxeKEtmdn'." };
  return /[mn]/.test(text) ? { error: "the event classes 'm' and 'n' are not supported" } : normalized(text);
}

/** In Redis, 0 means no limit. A node always has one, so 0 restores `--max-memory`. */
function parseMemory(text: string): Parsed {
  const [, digits, prefix = "", binary] = /^(\d+)([kmg]?)(b?)$/.exec(text.toLowerCase()) ?? [];
  if (digits === undefined) return { error: "argument must be a memory value" };
  const bytes = Number(digits) * (binary === "" ? 1_000 : 1_024) ** ["", "k", "m", "g"].indexOf(prefix);
  return bytes === 0 ? undefined : within(bytes, maxMemoryBytesMin, Number.MAX_SAFE_INTEGER);
}

function parseLogLevel(text: string): Parsed {
  if (redisLogLevels.has(text.toLowerCase())) return text.toLowerCase();
  return { error: `argument(s) must be one of the following: ${[...redisLogLevels.keys()].join(", ")}` };
}

function integerIn(min: number, max: number): (text: string) => Parsed {
  return (text) => {
    const value = integerOf(Buffer.from(text, "latin1"));
    if (value === undefined) return { error: "argument couldn't be parsed into an integer" };
    return within(Number(value), min, max);
  };
}

function within(value: number, min: number, max: number): Parsed {
  return value >= min && value <= max
    ? value
    : { error: `argument must be between ${min} and ${max} inclusive` };
}
