/** Parses the command line and the environment into validated option values. */
import * as v from "valibot";
import { nearest } from "../../config/options.ts";
import {
  cleanVariable,
  type Environment,
  invalidValueMessage,
  shown,
} from "../../config/variables/variable.ts";
import { type Access, accessOf, unusedOptions } from "./access.ts";
import { CommandError } from "./command-error.ts";
import {
  type CommandName,
  commands,
  type Option,
  type OptionName,
  optionNames,
  options,
  type Values,
} from "./options.ts";

export interface CommandLine {
  readonly command: CommandName;
  readonly access: Access;
  readonly operands: readonly string[];
  readonly values: Values;
  /** The options that were on the command line. */
  readonly flags: ReadonlySet<OptionName>;
  /** A redacted process title to show in `ps`. Undefined if the command line contains no secret. */
  readonly title: string | undefined;
}

/** The requested action: run a command, print help, or print the version. */
export type Request =
  | ({ readonly kind: "run" } & CommandLine)
  | { readonly kind: "help"; readonly command: CommandName | undefined }
  | { readonly kind: "version" };

/** `env` comes from {@link withFiles}. Throws a {@link CommandError} with a one-sentence message. */
export function parse(args: readonly string[], env: Environment): Request {
  const { words, given, help, version } = split(args);
  const asksHelp = words[0] === "help";
  const [word, ...operands] = asksHelp ? words.slice(1) : words;
  // A password with a space in it leaves its second half among the arguments.
  const mayShow = !holdsSecrets(given);
  const command = word === undefined ? undefined : commandNamed(word, mayShow);
  if (help || asksHelp) return { kind: "help", command };
  if (version) return { kind: "version" };
  const run = command ?? "start";
  checkOperands(run, operands, mayShow);
  const title = mayShow ? undefined : titleOf(run, given);
  checkOptions(run, given);
  const access = accessOf(run, given, (name) => variableOf(name, env) !== undefined);
  return {
    kind: "run",
    command: run,
    access,
    operands,
    values: resolve(run, access, given, env),
    flags: new Set(given.keys()),
    title,
  };
}

function holdsSecrets(given: ReadonlyMap<OptionName, string>): boolean {
  return [...given.keys()].some((name) => isSecret(name));
}

function isSecret(name: OptionName): boolean {
  const { kind }: Option<unknown> = options[name];
  return kind.isSecret === true;
}

function titleOf(command: CommandName, given: ReadonlyMap<OptionName, string>): string {
  const shown = [...given].map(
    ([name, value]) => `--${name}=${isSecret(name) ? "***" : value.replaceAll("\n", ",")}`,
  );
  return ["ringcache", command, ...shown].join(" ");
}

interface Split {
  readonly words: string[];
  readonly given: Map<OptionName, string>;
  help: boolean;
  version: boolean;
}

/** A word that starts with `-` and a digit is a value, so that `set n -5` works; after `--` everything is. */
function isFlag(word: string): boolean {
  return /^--?[^-\d.]/.test(word);
}

function split(args: readonly string[]): Split {
  const result: Split = { words: [], given: new Map(), help: false, version: false };
  for (let i = 0; i < args.length; i++) {
    const word = args[i]!;
    if (word === "--") {
      for (const operand of args.slice(i + 1)) result.words.push(operand);
      break;
    }
    if (!isFlag(word)) {
      result.words.push(word);
      continue;
    }
    const [, flag = "", inline] = /^--?([^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
    if (flag === "help" || flag === "h") result.help = true;
    else if (flag === "version" || flag === "v") result.version = true;
    else {
      const option = optionNamed(flag);
      const next = args[i + 1];
      if (options[option].kind.placeholder === "") {
        result.given.set(option, inline ?? "true");
      } else if (inline !== undefined) {
        setOption(result.given, option, inline);
      } else if (next !== undefined && next !== "--" && !isFlag(next)) {
        setOption(result.given, option, next);
        i++;
      } else if (!args.some((other) => /^--?(h|help)$/.test(other))) {
        throw new CommandError(`--${option} needs a value: ${options[option].kind.bound}.`, 2);
      }
    }
  }
  return result;
}

function setOption(given: Map<OptionName, string>, name: OptionName, value: string): void {
  const { kind }: Option<unknown> = options[name];
  const before = kind.isRepeatable === true ? given.get(name) : undefined;
  given.set(name, before === undefined ? value : `${before}\n${value}`);
}

function optionNamed(flag: string): OptionName {
  if (Object.hasOwn(options, flag)) return flag as OptionName;
  const near = nearest(flag, ["help", "version", ...optionNames]);
  const advice = near === undefined ? "`ringcache --help` lists the options" : `did you mean --${near}?`;
  // If the user left out the space or equals sign, the flag includes its value, which may be a secret.
  const hasValue = !/^[a-z-]{1,32}$/i.test(flag) || /^(redis-password|user)/.test(flag);
  throw new CommandError(
    `Unknown option${hasValue ? "" : ` --${flag}`}; ${advice}`.replace(/[^?]$/, "$&."),
    2,
  );
}

function commandNamed(word: string, mayShow: boolean): CommandName {
  if (Object.hasOwn(commands, word)) return word as CommandName;
  const near = nearest(word, Object.keys(commands));
  const advice = near === undefined ? "`ringcache --help` lists the commands" : `did you mean "${near}"?`;
  throw new CommandError(`Unknown command${shown(word, mayShow, " ")}; ${advice}`.replace(/[^?]$/, "$&."), 2);
}

function checkOperands(command: CommandName, operands: readonly string[], mayShow: boolean): void {
  const wanted: readonly string[] = commands[command].operands;
  const missing = wanted[operands.length];
  if (missing !== undefined && !missing.startsWith("[")) {
    throw new CommandError(`\`ringcache ${[command, ...wanted].join(" ")}\`: the ${missing} is missing.`, 2);
  }
  if (wanted.at(-1)?.endsWith("...]")) return;
  const excess = operands[wanted.length];
  if (excess !== undefined) {
    const takes = wanted.length === 0 ? "no arguments" : `only ${wanted.join(" and ")}`;
    throw new CommandError(
      `\`ringcache ${command}\` takes ${takes}; ${shown(excess, mayShow) || "one"} is unexpected.`,
      2,
    );
  }
}

function checkOptions(command: CommandName, given: ReadonlyMap<OptionName, string>): void {
  if (command === "drain" && (given.has("coordination") || given.has("nats"))) {
    throw new CommandError(
      "`ringcache drain` stops one server, so it needs that server's --url. An application hands over its partitions when it closes its cache.",
      2,
    );
  }
  for (const name of given.keys()) {
    const option: Option<unknown> = options[name];
    if (!option.commands.includes(command)) {
      const where = option.commands.map((other) => `\`${other}\``).join(", ");
      throw new CommandError(
        `--${name} is not an option of \`ringcache ${command}\`; it applies to ${where}.`,
        2,
      );
    }
  }
}

function resolve(
  command: CommandName,
  access: Access,
  given: ReadonlyMap<OptionName, string>,
  env: Environment,
): Values {
  const values = Object.fromEntries(
    optionNames.map((name) => {
      // A stray variable must not stop a command that doesn't use it.
      const isUsed = options[name].commands.includes(command) && !unusedOptions[access].includes(name);
      return [name, readOption(name, command, given.get(name), isUsed ? variableOf(name, env) : undefined)];
    }),
  );
  // The cast is safe, because each value was validated by its option's schema.
  const checked = values as unknown as Values;
  if (checked.lease < 2 * checked.heartbeat) {
    throw new CommandError(
      `--lease (${checked.lease}ms) must be at least twice --heartbeat (${checked.heartbeat}ms).`,
      2,
    );
  }
  if (checked.users !== "" && checked["redis-password"] !== "") {
    throw new CommandError(
      "--redis-password can't be combined with --users: add the user `default` instead.",
      2,
    );
  }
  if (checked.role === "client" && checked.data !== "") {
    throw new CommandError("A node with --role client stores no entries: remove --data.", 2);
  }
  if (checked.role === "client" && checked["no-evict"].length > 0) {
    throw new CommandError(
      "A node with --role client evicts nothing: set --no-evict on the members instead.",
      2,
    );
  }
  checkTls(checked);
  const coordination = chosenStore(checked, command, given, env);
  return { ...checked, coordination, json: given.has("json") ? checked.json : checked.output === "json" };
}

/** The value of --coordination, unless --nats overrides its variable. Nodes on different stores would form separate clusters. */
function chosenStore(
  { coordination, nats }: Values,
  command: CommandName,
  given: ReadonlyMap<OptionName, string>,
  env: Environment,
): string {
  const refuse = (message: string): never => {
    throw new CommandError(message, 2);
  };
  if (given.has("coordination")) {
    if (coordination === "") refuse(`--coordination needs a value: ${options.coordination.kind.bound}.`);
    if (given.has("nats")) refuse("--coordination can't be combined with --nats.");
    return coordination;
  }
  if (given.has("nats") || coordination === "") return "";
  const hasNats = options.nats.commands.includes(command) && variableOf("nats", env) !== undefined;
  if (hasNats && nats !== coordination)
    refuse("RINGCACHE_COORDINATION and RINGCACHE_NATS are both set: unset one of them.");
  return coordination;
}

function checkTls(values: Values): void {
  const { "tls-cert": cert, "tls-key": key, "tls-ca": ca, "tls-client-auth": clientAuth } = values;
  if ((cert === "") !== (key === "")) {
    throw new CommandError("--tls-cert and --tls-key must be set together.", 2);
  }
  if (values["peer-tls"] === "certificate" && (cert === "" || ca === "")) {
    throw new CommandError("--peer-tls certificate needs --tls-cert, --tls-key and --tls-ca.", 2);
  }
  if (clientAuth !== "none" && (cert === "" || ca === "")) {
    const needs = "--tls-cert, --tls-key and --tls-ca (the CA for client certificates)";
    throw new CommandError(`--tls-client-auth ${clientAuth} needs ${needs}.`, 2);
  }
}

/** Undefined if the option's variable is unset or empty. */
function variableOf(name: OptionName, env: Environment): string | undefined {
  const option: Option<unknown> = options[name];
  return option.env === undefined ? undefined : cleanVariable(env[option.env], option.kind) || undefined;
}

function readOption(
  name: OptionName,
  command: CommandName,
  fromFlag: string | undefined,
  fromEnv: string | undefined,
): unknown {
  const option: Option<unknown> = options[name];
  if ((fromFlag ?? fromEnv) === undefined && option.unset !== undefined) return option.unset;
  const text = fromFlag ?? fromEnv ?? option.defaultIn?.[command] ?? option.default;
  const result = v.safeParse(option.kind.schema, text);
  if (result.success) return result.output;
  const source = fromFlag === undefined ? option.env! : `--${name}`;
  throw new CommandError(invalidValueMessage(source, option.kind, text), option.refusedWith ?? 2);
}
