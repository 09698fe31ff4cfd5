/**
 * Flags that a command accepts, but can't honour together with its other input. Variables are not checked, because
 * several commands share one environment.
 */
import { parseStoreAddress } from "../../coordination/address.ts";
import { type Access, certificateOptions, natsOptions, peerOptions, unusedOptions } from "./access.ts";
import { CommandError } from "./command-error.ts";
import type { CommandName, OptionName, Values } from "./options.ts";

interface Invocation {
  readonly command: CommandName;
  readonly access: Access;
  readonly operands: readonly string[];
  readonly values: Values;
  readonly flags: ReadonlySet<OptionName>;
}

interface Rule {
  readonly flags: readonly OptionName[];
  when(invocation: Invocation): boolean;
  /** Completes "--flag can't be used" or "--flag has no effect". */
  readonly why: string;
}

/** Without the flag, the command might act on another target, or with other rights, than the user meant. */
const refusals: readonly Rule[] = [
  {
    flags: unusedOptions.http,
    when: ({ access }) => access === "http",
    why: "over HTTP: name the store with --coordination instead of a node with --url",
  },
  {
    flags: unusedOptions["client-node"],
    when: ({ access }) => access === "client-node",
    why: "with a coordination store: the command then joins the cluster itself, with full access",
  },
  {
    flags: ["url", ...peerOptions],
    when: ({ access }) => access === "store",
    why: "with --cluster or --cancel, which contact no node: name the store with --coordination",
  },
];

const warnings: readonly Rule[] = [
  { flags: unusedOptions.store, when: ({ access }) => access === "store", why: "with --cluster or --cancel" },
  { flags: ["force"], when: ({ values }) => values.cancel, why: "with --cancel" },
  { flags: ["force"], when: ({ values }) => values.cluster === "", why: "without --cluster" },
  {
    flags: natsOptions,
    when: ({ values: { coordination } }) =>
      coordination !== "" && parseStoreAddress(coordination, "--coordination").kind !== "nats",
    why: "unless the coordination store is NATS",
  },
  {
    flags: certificateOptions,
    when: ({ access, values }) => access === "http" && !values.url.startsWith("https:"),
    why: "without an https:// --url",
  },
  {
    flags: certificateOptions,
    when: ({ access, values }) => access === "client-node" && values["peer-tls"] !== "certificate",
    why: "without --peer-tls certificate",
  },
  {
    flags: ["tls-ca"],
    when: ({ access, values }) => access === "fixed" && values["tls-cert"] === "",
    why: "without --tls-cert",
  },
  { flags: ["insecure", "host"], when: ({ values }) => values.users !== "", why: "with --users" },
  { flags: ["host"], when: ({ values }) => values["tls-cert"] !== "", why: "with --tls-cert" },
  {
    flags: ["redis-password", "redis-cluster", "notify", "disable-lua", "script-timeout"],
    when: ({ access, values }) => access === "fixed" && values.redis === undefined,
    why: "while --redis is off",
  },
  {
    flags: ["fsync", "attic-max", "attic-full", "disk-error", "disk-timeout"],
    when: ({ values }) => values.data === "",
    why: "without --data",
  },
  {
    flags: [
      "partitions",
      "peer-port",
      "zone",
      "machine",
      "recovery-wait",
      "members-lost",
      "ready-timeout",
      "hooks",
    ],
    when: ({ values }) => values.role === "client",
    why: "with --role client",
  },
  {
    flags: ["backups", "eviction"],
    when: ({ values }) => values.role === "client",
    why: "on the cluster with --role client: it changes only what this node reports",
  },
  {
    flags: ["redis-password"],
    when: ({ values }) => values.user !== "" || hasPassword(values.url),
    why: "with --user or a password in --url",
  },
  {
    flags: ["remote-password"],
    when: ({ operands: [url = ""] }) => hasPassword(url),
    why: "with a password in the URL",
  },
  { flags: ["keys", "channels"], when: ({ operands }) => operands[0] === "list", why: "with `user list`" },
  {
    flags: ["keys", "channels"],
    when: ({ operands }) => operands[0] === "remove",
    why: "with `user remove`, which removes the whole user: change patterns with `user add`",
  },
  { flags: ["raw"], when: ({ values }) => values.json, why: "with JSON output" },
  { flags: ["output"], when: ({ values }) => values.json !== (values.output === "json"), why: "with --json" },
];

function hasPassword(url: string): boolean {
  return /^\w+:\/\/[^:]*:.+@/.test(url);
}

/** Returns a warning for each flag that has no effect. Throws a {@link CommandError} if ignoring one could do harm. */
export function checkFlags(invocation: Invocation): string[] {
  return [...invocation.flags].flatMap((flag) => {
    const applies = (rule: Rule): boolean => rule.flags.includes(flag) && rule.when(invocation);
    const refusal = refusals.find(applies);
    // Released versions of `recover` accept these flags in any combination.
    const isTolerated = invocation.command === "recover" && !peerOptions.includes(flag);
    if (refusal !== undefined && !isTolerated)
      throw new CommandError(`--${flag} can't be used ${refusal.why}.`, 2);
    const warning = refusal ?? warnings.find(applies);
    return warning === undefined ? [] : [`--${flag} has no effect ${warning.why}.`];
  });
}
