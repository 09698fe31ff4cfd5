/** The optional first line of a script, as in `#!lua flags=no-writes`. */
import { splitLine } from "../resp/split-line.ts";

const knownFlags = new Set(["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"]);

export interface Shebang {
  /** The rest of the text, with unchanged line numbers. */
  readonly source: Buffer;
  /** Undefined without a shebang. */
  readonly flags: readonly string[] | undefined;
}

/** A returned string is an error message. */
export function parseShebang(text: Buffer): Shebang | string {
  if (text.toString("latin1", 0, 2) !== "#!") return { source: text, flags: undefined };
  const end = text.indexOf("\n");
  if (end === -1) return "ERR Invalid script shebang";
  const words = splitLine(text.subarray(0, end));
  if (words === undefined) return "ERR Invalid engine in script shebang";
  const [engine, ...options] = words.map((word) => word.toString("latin1"));
  if (engine !== "#!lua") return `ERR Unexpected engine in script shebang: ${engine}`;
  const other = options.find((option) => !option.startsWith("flags="));
  if (other !== undefined) return `ERR Unknown lua shebang option: ${other}`;
  const flags = options.flatMap((option) =>
    option === "flags=" ? [] : option.slice("flags=".length).split(","),
  );
  const unknown = flags.find((flag) => !knownFlags.has(flag));
  if (unknown !== undefined) return `ERR Unexpected flag in script shebang: ${unknown}`;
  return { source: text.subarray(end), flags: [...new Set(flags)] };
}
