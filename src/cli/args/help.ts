/** Generates the help texts from the definitions in `options.ts`. */
import { type CommandName, commands, type Option, type OptionName, optionNames, options } from "./options.ts";

const widthMax = 100;

/** The most commonly used options of `start`. */
const common: readonly OptionName[] = [
  ...(["node", "coordination", "nats", "http", "redis", "platform", "partitions"] as const),
  ...(["backups", "max-memory", "data", "users"] as const),
];

const commandsByTask: Readonly<Record<string, readonly CommandName[]>> = {
  "Run nodes": ["start", "dev"],
  "Monitor a cluster": ["status", "top", "dashboard"],
  "Read and write keys": ["get", "set", "del", "keys", "owner"],
  "Maintain a cluster": ["drain", "rebalance", "upgrade", "recover", "remove", "detach"],
  "Back up and migrate": ["backup", "restore", "inspect", "import", "export"],
  "Set up access and the shell": ["user", "cert", "completion"],
};

/** Omits the full stop. One inside parentheses doesn't end the sentence. */
export function firstSentence(text: string): string {
  return /^(?:\([^)]*\)|[^(])*?(?=\.(?: |$))/.exec(text)?.[0] ?? text;
}

export function generalHelp(): string {
  const rowOf = (name: CommandName) =>
    [[name, ...commands[name].operands].join(" "), firstSentence(commands[name].summary)] as const;
  return [
    "ringcache: a distributed cache for Node.js",
    "",
    "Usage: ringcache [COMMAND] [OPTIONS]",
    "",
    ...Object.entries(commandsByTask).flatMap(([task, names]) => [
      `${task}:`,
      ...columns(names.map(rowOf), 22),
      "",
    ]),
    "The most common options of `start`:",
    ...columns(
      common.map((name) => [
        `--${name} ${options[name].kind.placeholder}`,
        `${firstSentence(options[name].description).replaceAll("`", "")}${presetOf("start", options[name])}`,
      ]),
    ),
    "",
    "`ringcache COMMAND --help` lists all options of a command.",
    "",
    "Write options as -name VALUE, --name VALUE or --name=VALUE. An option overrides its environment",
    "variable, RINGCACHE_NAME, which overrides the default.",
    "",
  ].join("\n");
}

export function commandHelp(command: CommandName): string {
  const { operands, summary } = commands[command];
  const lines = [`Usage: ringcache ${[command, ...operands].join(" ")} [OPTIONS]`, "", summary, ""];
  if (operands.length > 0) lines.push("Write -- before an argument that starts with a dash.", "");
  return [...lines, ...optionLines(command), ""].join("\n");
}

function presetOf(command: CommandName, option: Option<unknown>): string {
  const preset = option.defaultIn?.[command] ?? option.default;
  return preset === "" ? "" : ` (default ${preset})`;
}

function optionLines(command: CommandName): string[] {
  const rows = optionNames
    .map((name) => ({ name, option: options[name] as Option<unknown> }))
    .filter(({ option }) => option.commands.includes(command))
    .map(({ name, option }) => {
      const preset = option.defaultIn?.[command] ?? option.default;
      const notes = [
        ...(preset === "" || option.kind.placeholder === "" ? [] : [`default ${preset}`]),
        ...(option.env === undefined ? [] : [`env ${option.env}`]),
      ];
      const text = option.description.replaceAll("`", "");
      return [
        `--${name} ${option.kind.placeholder}`.trimEnd(),
        notes.length === 0 ? text : `${text} (${notes.join(", ")})`,
      ] as const;
    });
  return [
    "Options:",
    ...columns([...rows, ["--help", "Prints this help."], ["--version", "Prints the version."]]),
  ];
}

/** Formats two columns and wraps the second. An overlong first cell gets its own line. */
function columns(rows: readonly (readonly [string, string])[], firstWidth?: number): string[] {
  const longest = rows.reduce((most, [first]) => Math.max(most, first.length), 0);
  const left = (firstWidth ?? Math.min(28, longest)) + 4;
  return rows.flatMap(([first, second]) => {
    const wrapped = wrap(second, widthMax - left).map((line) => " ".repeat(left) + line);
    const head = `  ${first}`;
    if (head.length + 2 > left) return [head, ...wrapped];
    return [head.padEnd(left) + (wrapped[0] ?? "").trimStart(), ...wrapped.slice(1)];
  });
}

function wrap(text: string, width: number): string[] {
  const lines = [""];
  for (const word of text.split(" ")) {
    const line = lines[lines.length - 1]!;
    if (line !== "" && line.length + 1 + word.length > width) lines.push(word);
    else lines[lines.length - 1] = line === "" ? word : `${line} ${word}`;
  }
  return lines;
}
