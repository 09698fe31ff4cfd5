/** What a command declares about itself. Clients rely on the fields of `COMMAND` matching Redis's; summaries are our own. */

/** Where keys are, as COMMAND INFO reports it. */
export interface KeySpec {
  readonly flags: readonly string[];
  /** The argument with which the search begins. */
  readonly index: number;
  readonly kind: "range" | "keynum";
  /** `range`: last key, step, limit. `keynum`: index of the number of keys, of the first key, step. */
  readonly numbers: readonly [number, number, number];
}

export interface CommandMetadata {
  readonly summary: string;
  /** A subcommand's arguments, for HELP. */
  readonly syntax?: string;
  readonly group: string;
  /** The Redis version that introduced it. */
  readonly since: string;
  /** The number of arguments, including the name; negative: at least that many. */
  readonly arity: number;
  /** These three are space-separated lists. Flags and ACL categories also determine the required role. */
  readonly flags?: string;
  readonly categories: string;
  readonly tips?: string;
  readonly keys?: readonly KeySpec[];
  /** Which arguments are channels for which the user needs permission. */
  readonly channels?: "first" | "all" | "patterns";
  /**
   * The command waits for all earlier requests of its connection, and later ones wait for it: it touches data
   * without naming keys, takes several steps across partitions, or changes the connection's state.
   */
  readonly runsAlone?: true;
  /** It executes once the connection's earlier requests have ended, but later ones need not wait for it. */
  readonly runsAfterEarlier?: true;
  /** The command executes immediately between MULTI and EXEC. */
  readonly runsInMulti?: true;
  /** The command is allowed while a RESP2 connection is subscribed. */
  readonly runsSubscribed?: true;
  /** Each argument has an effect and a reply of its own, so consecutive requests of a pipeline can execute as one. */
  readonly repliesPerArgument?: true;
  /** The command reads or changes keys that it doesn't name, so the user must have access to all keys. */
  readonly needsAllKeys?: true;
}

/** One key. `flags` are space-separated. */
export function keyAt(index: number, flags: string): KeySpec {
  return { flags: flags.split(" "), index, kind: "range", numbers: [0, 1, 0] };
}

/** Every `step`th argument from `index` on. */
export function keysFrom(index: number, flags: string, step = 1): KeySpec {
  return { flags: flags.split(" "), index, kind: "range", numbers: [-1, step, 0] };
}

/** The argument at `index` is the number of keys that follow it. */
export function countedKeys(index: number, flags: string): KeySpec {
  return { flags: flags.split(" "), index, kind: "keynum", numbers: [0, 1, 1] };
}
