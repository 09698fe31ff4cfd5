/** Keeps the generated pages equal to their sources. Regenerate them with `npx vitest run tests/docs/reference-pages.test.ts -u`. */
import { readFileSync } from "node:fs";
import { parseAst } from "rolldown/parseAst";
import { expect, test } from "vitest";
import { root, textOf } from "../../site/pages.ts";
import { errorTable } from "../../src/base/errors.ts";
import { type CommandName, type Option, optionNames, options } from "../../src/cli/args/options.ts";
import { sharedCacheOptionNames } from "../../src/library/shared-cache.ts";
import { commandDefinitions } from "../../src/redis/commands/index.ts";
import { type LogEventEntry, logEvents } from "../../src/telemetry/log-events.ts";
import { processMetrics } from "../../src/telemetry/metrics/process.ts";
import { queryMetrics } from "../../src/telemetry/metrics/query-metrics.ts";
import { metricTable } from "../../src/telemetry/metrics/table.ts";
import { adapterChapters, entryPoints } from "./adapter-api-page.ts";
import { apiPage } from "./api-page.ts";
import { methodExamples } from "./method-examples.ts";

const generatedFrom = (source: string): string => `<!-- Generated from ${source} -->`;

/** The name of each command group, in the page's order. */
const commandGroups: Readonly<Record<string, string>> = {
  generic: "Keys",
  string: "Strings",
  hash: "Hashes",
  list: "Lists",
  set: "Sets",
  "sorted-set": "Sorted sets",
  bitmap: "Bitmaps",
  hyperloglog: "HyperLogLogs",
  transactions: "Transactions",
  scripting: "Scripts",
  pubsub: "Pub/sub",
  connection: "Connections",
  server: "Server",
  cluster: "Cluster",
};

/** The page has the summaries of these commands, because Redis's documentation would mislead. */
const differingCommands = [
  ...[
    "OBJECT IDLETIME",
    "OBJECT REFCOUNT",
    "TOUCH",
    "UNLINK",
    "ASKING",
    "READONLY",
    "READWRITE",
    "CLUSTER LINKS",
  ],
  ...[
    "DEBUG",
    "LASTSAVE",
    "MEMORY DOCTOR",
    "MEMORY MALLOC-STATS",
    "MEMORY PURGE",
    "MODULE LIST",
    "ROLE",
    "SWAPDB",
  ],
];

test("docs/reference/redis-commands.md lists every command of the Redis server", async () => {
  // A container such as CLIENT has no handler; its subcommands are listed instead.
  const commands = Object.entries(commandDefinitions)
    .filter(([, { handle }]) => handle !== undefined)
    .map(([name, { group, summary }]) => ({ name: name.replace("|", " ").toUpperCase(), group, summary }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  expect(new Set(commands.map(({ group }) => group))).toEqual(new Set(Object.keys(commandGroups)));
  expect(commands.map(({ name }) => name)).toEqual(expect.arrayContaining(differingCommands));
  const groups = Object.entries(commandGroups).map(([group, heading]) => {
    const names = commands.filter((command) => command.group === group).map(({ name }) => name);
    return `| ${heading} | ${names.join(", ")} |`;
  });
  const notes = commands
    .filter(({ name }) => differingCommands.includes(name))
    .map(({ name, summary }) => `| ${name} | ${summary} |`);
  const page = [
    "# Redis commands",
    "",
    "The Redis port accepts these commands, with the same syntax as Redis. `COMMAND DOCS` describes each. See also the",
    "[differences from Redis](redis.md#how-it-differs-from-redis), the [size limits](redis.md#limits) and the",
    "[unsupported commands](redis.md#unsupported-commands).",
    "",
    generatedFrom("src/redis/commands/"),
    "",
    "| Group | Commands |",
    "|---|---|",
    ...groups,
    "",
    "These commands do less than in Redis, as do [some others](redis.md#other-commands):",
    "",
    "| Command | Behaviour |",
    "|---|---|",
    ...notes,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/redis-commands.md");
});

test("docs/reference/errors.md is the table of errors", async () => {
  const rows = Object.entries(errorTable).map(
    ([code, { status, meaning }]) => `| \`${code}\` | ${status} | ${meaning} |`,
  );
  const page = [
    "# Errors",
    "",
    "Every error has a stable `code`. In the library it is a `RingcacheError` with `code`, `message`, `outcome` and,",
    'where there is one, `cause`. Over HTTP it is `{"error":{"code","message"}}` with the status below.',
    "`outcome` is `none` if the operation did not take effect and never will, `unknown` if it may have or still may.",
    "",
    generatedFrom("src/base/errors.ts"),
    "",
    "| code | HTTP status | meaning |",
    "|---|---|---|",
    ...rows,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/errors.md");
});

/** The page describes these fields once. An event's row repeats a field's description only if it differs. */
const commonLogFields: Readonly<Record<string, readonly string[]>> = {
  err: ["the error with its stack"],
  error: ["error message", "cause of the failure", "the cause", "why"],
  epoch: ["partition map epoch"],
  location: ["the store's URL without credentials, or its folder"],
  member: ["node id"],
  partition: ["partition number"],
  partitions: ["count"],
  peer: ["the other node's id", "its id"],
  code: ["error code"],
  address: ["client address"],
  user: ["requesting user; empty without users", "user name"],
  to: ["target node"],
  hook: ["`onOwn` or `onRelease`"],
  database: ["URL without credentials"],
  entries: ["entries loaded"],
  client: ["client ID"],
  sha: ["the script's SHA-1"],
  replicas: ["replica count"],
  setting: ["the option"],
  zone: ["the zone"],
};

function logRow([event, { fields, meaning }]: [string, LogEventEntry]): string {
  const described = Object.entries(fields).map(([field, what]) => {
    const name = field.replace("?", "");
    return what === "name" || commonLogFields[name]?.includes(what) ? `\`${name}\`` : `\`${name}\`: ${what}`;
  });
  return `| \`${event}\` | ${described.join("; ")} | ${meaning} |`.replaceAll("|  |", "| |");
}

test("docs/reference/logs.md is the table of log events", async () => {
  const events = Object.entries<LogEventEntry>(logEvents);
  const levels = ["error", "warn", "info"];
  const debug = events.filter(([, { level }]) => level === "debug").map(([event]) => `\`${event}\``);
  expect(new Set(events.map(([, { level }]) => level))).toEqual(new Set([...levels, "debug"]));
  const tables = levels.flatMap((level) => [
    `### Level ${level}`,
    "",
    "| event | fields | meaning |",
    "|---|---|---|",
    ...events.filter(([, entry]) => entry.level === level).map(logRow),
    "",
  ]);
  const page = [
    "# Logs",
    "",
    "A node writes one line per event to stdout, as JSON or, on a terminal or with `--log-format human`, as text. Normal",
    "requests and connections are not logged. `--log-level` sets the minimum level; `silent` disables logging.",
    "",
    "```json",
    '{"level":"warn","time":"2026-11-27T20:15:04.482Z","node":"node-1","event":"node-died","member":"node-3","proof":"process","msg":"node-3 is dead: its process is gone"}',
    "```",
    "",
    "Every line has `level`, `time` (UTC, with milliseconds), `event` and `msg`. All but process-wide events also have `node`.",
    "Event names and fields are stable, although more may be added. The text in `msg` may change. Logs never contain keys,",
    "values or passwords.",
    "",
    "Logging never blocks a node. If output cannot be written (a full disk, a stalled reader), up to 256 KiB is buffered.",
    "Further lines are dropped and counted in `ringcache_log_dropped_total`, and `log-dropped` is logged when output resumes.",
    "",
    "The library sends the same events to the logger in its `log` option.",
    "",
    "## Process warnings",
    "",
    "Without a `log`, the library emits one process warning for each kind of lasting fault. An outage counts as lasting after 30 s, and a failure that is retried counts as lasting if it keeps recurring.",
    "A failed join, a dead thread and unconfirmed writes at exit cause a warning even with a `log`. These warnings have the `name` `RingcacheWarning`.",

    "[Troubleshooting](../troubleshooting.md#warning-codes) explains each code.",
    "",
    "## Events",
    "",
    "Alert on `partitions-lost`, `partitions-orphaned` and `copy-missing`, which mean that data is lost or unavailable, and on",
    "`drain-incomplete`, `isolated`, `fenced`, `nats-closed`, `defect` and `defect-survived`. An occasional `…-retry` or",
    "`…-unanswered` event is harmless; investigate if such events repeat.",
    "",
    "Unless a row says otherwise, `error` is an error's message, and `err` has its `type`, `message` and `stack`. `member` and `peer` are",
    "node IDs, `partition` is a partition's number, `partitions` a count, and `epoch` the version of the partition map.",
    "`code` is an error code. `location` is the store's folder, or its URL without credentials. `address` is a client's address, and",
    "`user` is empty on a node without users.",
    "",
    generatedFrom("src/telemetry/log-events.ts"),
    "",
    ...tables,
    "### Level debug",
    "",
    `These events need no action, and their messages explain them: ${debug.join(", ")}.`,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/logs.md");
});

/** Many options apply to all of these, so the page names them once. */
const clusterCommands: readonly CommandName[] = options.url.commands.filter((command) => command !== "drain");

function commandList(commands: readonly string[]): string {
  return commands.map((command) => `\`${command}\``).join(" ");
}

const variableOf = (name: string): string => `RINGCACHE_${name.toUpperCase().replaceAll("-", "_")}`;

/** The table above the options shows the formats and units. */
function validValuesOf({ bound }: Option<unknown>["kind"]): string {
  return bound
    .replace(/^a duration with a unit, such as .*?, from /, "a duration from ")
    .replace(/^a size with a unit, such as 512mb or 2gb, /, "a size of ")
    .replace(/^an address such as .*?free port\)/, "an address")
    .replace(/^true or false$/, "a boolean")
    .replace(/^(a NATS address|the HTTP address of a node),? such as .*/, "$1")
    .replace(/^the path of (?=a )|^one of |^a whole number from /, "");
}

/** These also join through the coordination store, so they take its options. */
const storeCommands: readonly CommandName[] = options.nats.commands;

function commandsOf({ commands }: Option<unknown>): string {
  const groups = Object.entries({ "store commands": storeCommands, "cluster commands": clusterCommands });
  const [label, group = []] = groups.find(([, all]) => all.every((one) => commands.includes(one))) ?? [];
  return [commandList(commands.filter((one) => !group.includes(one))), label].filter(Boolean).join(", ");
}

/** One row of the options page. */
function optionRow(name: string, option: Option<unknown>): string {
  const { kind, description, defaultIn = {} } = option;
  const preset = (text: string): string => (text === "" || kind.placeholder === "" ? "" : `\`${text}\``);
  const presets = [
    preset(option.default),
    ...Object.entries(defaultIn).map(([command, text]) => `${preset(text)} in \`${command}\``),
  ].join(", ");
  const cells = [`\`--${name}\``, description, presets, validValuesOf(kind), commandsOf(option)];
  return `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`.replaceAll("|  |", "| |");
}

test("docs/reference/options.md is the table of options", async () => {
  const withVariable = optionNames.filter((name) => "env" in options[name]);
  expect(withVariable.map((name) => (options[name] as Option<unknown>).env)).toEqual(
    withVariable.map(variableOf),
  );
  const table = (names: typeof optionNames): string[] => [
    "| option | description | default | valid values | commands |",
    "|---|---|---|---|---|",
    ...names.map((name) => optionRow(name, options[name])),
    "",
  ];
  const page = [
    "# Command-line options",
    "",
    "`ringcache --help` lists the commands. The library has [its own options](api.md#sharedcacheoptions).",
    "",
    "Write an option as `--name VALUE` or `--name=VALUE`, with one dash or two. If an option is repeated, the last value wins.",
    "The command line overrides environment variables, and an empty variable counts as unset. Everything after `--` is a",
    "positional argument.",
    "",
    "| value | examples | notes |",
    "|---|---|---|",
    "| size | `512mb`, `512M`, `512Mi`, `1 GiB`, `1.5g`, `1073741824`, `50%` | Every unit is a power of 1024. A plain number is bytes. |",
    "| duration | `500ms`, `1.5s`, `5 min`, `1m30s`, `1h`, `7 days` | Needs a unit, except in `--ttl`, where a plain number is seconds. `1M` is refused as ambiguous. |",
    "| address | `:8080`, `host:8080`, `[::1]:8080` | Port 0 picks any free port. |",
    "| boolean | `true`, `1`, `yes`, `on`; `false`, `0`, `no`, `off` | On the command line: `--insecure` or `--insecure=false`. |",
    "| choice | `info`, `INFO` | Redis's `allkeys-lru`, `noeviction` and, for `--fsync`, `no` are accepted too. |",
    "",

    "**Environment values** are stripped of surrounding whitespace and quotes. A password keeps its whitespace and quotes, with a warning; only a",
    "trailing line break is removed. An unknown `RINGCACHE_` variable is an error if it resembles a variable that the command would use and that",
    "isn't set. Any other unknown variable causes a warning, and so does a flag that has no effect.",
    "",
    "**Files of `node --env-file`** are read a second time, to restore settings that Node's parser drops.",
    "",
    "**Text files** may be UTF-8 or, with a byte order mark, UTF-16, and may have CRLF line endings.",
    "",
    "**Passwords** belong in [variables or files](../operations/security.md#secrets). Errors, logs and reports never show them.",
    "",
    "**Exit codes** are 2 for a usage error and 1 if the command fails. The reason is printed on stderr.",
    "",
    `In the last column, the *cluster commands* are ${commandList(clusterCommands).replaceAll(" ", ", ")}.`,
    `The *store commands* are the cluster commands and ${commandList(storeCommands.filter((command) => !clusterCommands.includes(command))).replaceAll(" ", ", ")}.`,
    "",
    generatedFrom("src/cli/args/options.ts"),
    "",
    "## Options with an environment variable",
    "",
    "The variable is the option's name in upper case, after `RINGCACHE_`: `--max-memory` is `RINGCACHE_MAX_MEMORY`.",
    "",
    ...table(withVariable),
    "## Other options",
    "",
    ...table(optionNames.filter((name) => !withVariable.includes(name))),
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/options.md");
});

test("docs/reference/metrics.md is the table of metrics", async () => {
  const cell = (words: string): string => words.replaceAll("|", "\\|");
  const head = ["| metric and labels | description | advice |", "|---|---|---|"];
  const chapters = Object.entries({ ...metricTable, "Cached queries": queryMetrics }).flatMap(
    ([chapter, rows]) => [
      `## ${chapter}`,
      "",
      ...head,
      ...rows.map(({ name, type, labels, help, advice }) => {
        const names = labels.length === 0 ? "" : `{${labels.join(", ")}}`;
        return `| \`${name}${names}\` (${type}) | ${cell(help)} | ${cell(advice)} |`.replace("|  |", "| |");
      }),
      "",
    ],
  );
  const isStandard = (name: string, advice: string): boolean =>
    advice === "" && !name.startsWith("ringcache_");
  const ofProcess = Object.entries(processMetrics).flatMap(([name, { help, advice }]) =>
    isStandard(name, advice)
      ? []
      : [`| \`${name}\` | ${cell(help)} | ${cell(advice)} |`.replace("|  |", "| |")],
  );
  const standard = Object.entries(processMetrics).flatMap(([name, { advice }]) =>
    isStandard(name, advice) ? [`\`${name}\``] : [],
  );
  const page = [
    "# Metrics",
    "",
    "Every node serves these metrics in the Prometheus text format at `GET /metrics`. Labels never contain keys or client",
    "addresses. [Alerts](alerts.md) says how to respond to faults. The metrics of cached queries appear only in",
    "`cache.metrics()` of a process that has a [query cache](../guides/queries.md).",
    "",
    generatedFrom("src/telemetry/metrics/"),
    "",
    ...chapters,
    "## Process",
    "",
    "These metrics come from prom-client. There is one set per process, even if it runs several nodes, as `ringcache dev`",
    "does. Event loop lag and garbage collection are measured from the first scrape. Some metrics exist only on Linux.",
    "The delay statistics include the 0.1 s sampling interval.",
    "",
    "| metric | description | advice |",
    "|---|---|---|",
    ...ofProcess,
    "",
    `Also exported: ${standard.join(", ")}.`,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/metrics.md");
});

test("docs/reference/api.md has one section for each export of the package, types included", () => {
  const read = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");
  const exported = parseAst(read("../../src/index.ts"), { lang: "ts" }).body.flatMap((statement) => {
    if (statement.type !== "ExportNamedDeclaration" || statement.declaration !== null)
      throw new Error("src/index.ts must list its exports by name");
    return statement.specifiers.map(({ exported }) => ("name" in exported ? exported.name : exported.value));
  });
  const sections = [...read("../../docs/reference/api.md").matchAll(/^## (.+)$/gm)].map(([, name]) => name);
  expect(exported).toContain("createCache");
  expect(sections.sort()).toEqual(exported.sort());
});

test("the API reference describes every option that sharedCache accepts, the common ones first", () => {
  const page = apiPage(root);
  const chapter = page.split(/^## /m).find((text) => text.startsWith("SharedCacheOptions\n"))!;
  const namesIn = (text: string) => [...text.matchAll(/^- `(\w+)\??: [^`]+`: \S/gm)].map(([, name]) => name);
  expect(namesIn(chapter).sort()).toEqual([...sharedCacheOptionNames].sort());
  const common = chapter.split("### ")[1]!;
  expect(common).toMatch(/^Common options/);
  expect(namesIn(common)).toEqual(expect.arrayContaining(["coordination", "redis", "platform", "backups"]));
  expect(chapter).toMatch(/`heartbeatMs\?: Duration`.* from 10 to 60000\. Default: `1000`/);
});

test("every public method of Cache has a section in the API reference, with an example that calls it", () => {
  const listed = /^Cache: (.*)/m.exec(textOf("tests/package/public-api.txt"))![1]!.split(" ");
  const methods = listed.filter((name) => name !== "node");
  expect(Object.keys(methodExamples).sort()).toEqual([...methods, "[Symbol.asyncDispose]"].sort());
  const sections = apiPage(root).split(/^#+ /m);
  for (const name of methods) {
    const section = sections.find((text) => text.startsWith(`cache.${name}\n`));
    expect(section).toMatch(new RegExp(`^\`${name}[<(].*^\`\`\`js$.*cache\\.${name}\\(`, "ms"));
  }
});

test("the API reference omits internal members", () => {
  expect(apiPage(root)).not.toMatch(/serveScripts|tryRead|`sign\b|CacheService|@(public|internal)/);
});

test("docs/reference/api.md matches the library's type declarations", async () => {
  await expect(apiPage(root)).toMatchFileSnapshot("../../docs/reference/api.md");
});

test("docs/reference/adapter-api.md matches the type declarations of every adapter", async () => {
  const exported = Object.keys(JSON.parse(textOf("package.json")).exports).map((path) => path.slice(2));
  expect([...Object.keys(entryPoints), "", "ring", "postgres/register", "package.json"].sort()).toEqual(
    exported.sort(),
  );
  const page = [
    "# Adapter API",
    "",
    "These are the functions and options of each adapter. A store also has the methods that its framework defines.",
    "[Adapter behaviour](adapters.md) and [Query cache](query-cache.md) have the exact rules. Fields are read-only,",
    "and invalid options throw OPTION_INVALID.",
    "",
    generatedFrom("src/adapters/"),
    "",
    ...adapterChapters(root),
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../../docs/reference/adapter-api.md");
});
