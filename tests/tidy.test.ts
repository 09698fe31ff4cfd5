/**
 * The house rules that a machine can check. Regenerate the reference pages with
 * `npx vitest run tests/tidy.test.ts -u`.
 */
import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { errorTable } from "../src/base/errors.ts";
import { type Option, optionNames, options } from "../src/cli/args/options.ts";
import { type LogEventEntry, logEvents } from "../src/telemetry/log-events.ts";
import { processMetrics } from "../src/telemetry/metrics/process.ts";
import { metricTable } from "../src/telemetry/metrics/table.ts";
import { apiPage } from "./support/api-page.ts";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

interface Source {
  /** Relative to the root, with forward slashes. */
  readonly path: string;
  readonly text: string;
}

function sourcesUnder(folder: string, pattern: RegExp): Source[] {
  return readdirSync(join(root, folder), { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile() && pattern.test(entry.name))
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((file) => !/[\\/](node_modules|dist|\.git|\.artefacts)[\\/]/.test(file))
    .map((file) => ({
      path: relative(root, file).split(sep).join("/"),
      text: readFileSync(file, "utf8"),
    }));
}

const isTest = ({ path }: Source): boolean => path.endsWith(".test.ts");
const everySource = sourcesUnder("src", /\.ts$/);
const shipped = everySource.filter((source) => !isTest(source));
const tests = [...everySource.filter(isTest), ...sourcesUnder("tests", /\.ts$/)];

/** The text without comments and plain strings, at the same line numbers. */
function codeOf(text: string): string {
  const pattern = /(`(?:\\.|[^`\\])*`)|\/\*[\s\S]*?\*\/|\/\/[^\n]*|"(?:\\.|[^"\\\n])*"/g;
  return text.replace(
    pattern,
    (match, template: string | undefined) => template ?? match.replace(/[^\n]/g, " "),
  );
}

/** `path:line: the line`, for every line of the sources' code that matches. */
function linesThatMatch(sources: readonly Source[], pattern: RegExp): string[] {
  return sources.flatMap(({ path, text }) => {
    const original = text.split("\n");
    return codeOf(text)
      .split("\n")
      .flatMap((line, i) => (pattern.test(line) ? [`${path}:${i + 1}: ${original[i]!.trim()}`] : []));
  });
}

/**
 * By folder, its parts from top to bottom. A part imports only from later ones; parts joined by `|` don't import each other.
 * `.` stands for the folder's own files.
 */
const layers: Readonly<Record<string, string>> = {
  src: ".|cli|adapters http|redis|dashboard|library users cache ring peers|coordination|disk|storage net config input telemetry base",
  "src/adapters": ". next shared",
  "src/cache":
    ". reports persistence exports transactions routing replica-reads host watches sync partition near replication protocol operations keyspace",
  "src/cache/operations": ". scripts|bitmaps|hyperloglog types",
  "src/cli": ". commands node|migration client terminal args",
  "src/coordination": "folder|nats|postgres .",
  "src/dashboard": ".|page",
  "src/http": ". openapi handlers keys auth connection json",
  "src/library": ". lifecycle options|encoding",
  "src/net": "tls .",
  "src/redis": "server commands scripting lua|execution cluster registry resp",
  "src/redis/commands": ". connection admin transactions data pubsub",
  "src/redis/commands/data": ". chunked",
  "src/redis/scripting": ". runners",
  "src/ring": ". coordinator ownership recovery mesh health membership placement rpc partition-map",
  "src/telemetry": ".|metrics",
};

/** -1 if the part isn't listed. */
function layerOf(folder: string, part = "."): number {
  return (layers[folder] ?? ".").split(" ").findIndex((layer) => layer.split("|").includes(part));
}

function pointsUpwards(from: string, to: string): boolean {
  const [a, b] = [dirname(from).split("/"), dirname(to).split("/")];
  const depth = [...a, undefined].findIndex((part, i) => part !== b[i]);
  const folder = a.slice(0, depth).join("/");
  return depth !== -1 && layerOf(folder, a[depth]) >= layerOf(folder, b[depth]);
}

function importsOf({ path, text }: Source): string[] {
  const pattern = /(?:from|import)\s*\(?\s*"(\.{1,2}\/[^"]+)"/g;
  return [...text.matchAll(pattern)].map((match) => join(dirname(path), match[1]!).split(sep).join("/"));
}

const folders = [...new Set(shipped.map(({ path }) => dirname(path)))];

test("every folder of src has a layer", () => {
  const isListed = (folder: string) =>
    layerOf(folder) !== -1 && (folder === "src" || layerOf(dirname(folder), basename(folder)) !== -1);
  expect(folders.filter((folder) => !isListed(folder))).toEqual([]);
});

test("no folder has more than 25 source files", () => {
  expect(
    folders.filter((folder) => shipped.filter(({ path }) => dirname(path) === folder).length > 25),
  ).toEqual([]);
});

test("imports point downwards, between nested folders too", () => {
  expect(pointsUpwards("src/ring/rpc/calls.ts", "src/ring/ring.ts")).toBe(true);
  const upwards = shipped.flatMap((source) =>
    importsOf(source)
      .filter((target) => pointsUpwards(source.path, target))
      .map((target) => `${source.path} imports ${target}`),
  );
  expect(upwards).toEqual([]);
});

/** The strongly connected components of the import graph, by Tarjan's algorithm. */
function componentsOf(imports: ReadonlyMap<string, readonly string[]>): string[][] {
  const components: string[][] = [];
  const numbers = new Map<string, number>();
  const lowest = new Map<string, number>();
  const open: string[] = [];
  const visit = (file: string): void => {
    numbers.set(file, numbers.size);
    lowest.set(file, numbers.get(file)!);
    open.push(file);
    for (const target of imports.get(file) ?? []) {
      if (!numbers.has(target)) visit(target);
      if (open.includes(target)) lowest.set(file, Math.min(lowest.get(file)!, lowest.get(target)!));
    }
    if (lowest.get(file) === numbers.get(file)) components.push(open.splice(open.indexOf(file)));
  };
  for (const file of imports.keys()) if (!numbers.has(file)) visit(file);
  return components;
}

test("no files import each other in a cycle, even for types", () => {
  const imports = new Map(
    [...shipped, ...sourcesUnder("src", /\.js$/)].map((source) => [source.path, importsOf(source)]),
  );
  expect(componentsOf(imports).filter(({ length }) => length > 1)).toEqual([]);
});

test("what ships imports no test and nothing outside src", () => {
  const wrong = shipped.flatMap((source) =>
    importsOf(source)
      .filter((target) => target.endsWith(".test.ts") || !target.startsWith("src/"))
      .map((target) => `${source.path} imports ${target}`),
  );
  expect(wrong).toEqual([]);
});

test("time and chance come from the runtime", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/base/runtime.ts");
  const pattern =
    /\bDate\b(?!\s*:)|\b(set|clear)(Timeout|Interval|Immediate)\b(?!\s*[(]?\s*:)|\bMath\.random\b|\bperformance\b|\bprocess\.(hrtime|uptime|nextTick)\b|\bAbortSignal\.timeout\b/;
  // `server.setTimeout` and the like are settings of Node's own classes.
  const found = linesThatMatch(elsewhere, pattern).filter((line) => !/[\w)\]]\.setTimeout\(/.test(line));
  expect(found).toEqual([]);
  const timers = elsewhere.filter(({ text }) => /from "(node:)?(timers|perf_hooks)/.test(text));
  expect(timers.map(({ path }) => path)).toEqual([]);
});

test("only addresses.ts puts hosts and ports together: IPv6 addresses need brackets", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/net/addresses.ts");
  // CLUSTER NODES has none, as in Redis.
  expect(linesThatMatch(elsewhere, /host\}:\$\{(?!port\}@)/i)).toEqual([]);
});

test("only machine.ts asks the system for something that may fail while a node runs", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/base/machine.ts");
  const questions =
    /\bprocess\.(memoryUsage|resourceUsage|cpuUsage|constrainedMemory|availableMemory|report|cwd|get(Active)?\w+)\b/;
  expect(linesThatMatch(elsewhere, questions)).toEqual([]);
  // These do it before the node serves: a failure then is one of the start.
  const atTheStart = [
    "src/cli/args/environment.ts",
    "src/cli/args/variable.ts",
    "src/cli/main.ts",
    "src/cli/node/heap.ts",
    "src/cli/run.ts",
    "src/cli/commands/start.ts",
    "src/dashboard/pages.ts",
    "src/ring/join.ts",
  ];
  // Each of its writes is expected to fail.
  const prepared = ["src/cli/terminal/log-sink.ts", "src/disk/node-disk.ts"];
  // While it can't read a file it goes on with what that held last.
  prepared.push("src/coordination/nats/credentials.ts", "src/net/tls/live-files.ts");
  // A failure is reported as one of the coordination store.
  prepared.push(
    ...["change-hints", "files", "generations", "origin", "revision-log", "root"].map(
      (name) => `src/coordination/folder/${name}.ts`,
    ),
  );
  // A file that it can't read fails one attempt to connect.
  prepared.push("src/coordination/postgres/tls.ts");
  // It keeps the previous content if a read fails.
  prepared.push("src/coordination/credential-file.ts");
  // It runs before any command.
  prepared.push("src/cli/args/env-file.ts");
  // They run in a process of their own, not in a node.
  prepared.push(
    "src/cli/client/password.ts",
    "src/cli/client/attic.ts",
    "src/cli/client/backup-files.ts",
    "src/cli/client/replace-file.ts",
    "src/cli/commands/cert.ts",
    "src/cli/client/tls.ts",
    "src/cli/node/users-file.ts",
  );
  // Its marker files are optional: a failure to read or write one is handled.
  prepared.push("src/adapters/next/build.ts");
  // It reads the build once, and a failure is handled.
  prepared.push("src/adapters/next/build-identity.ts");
  // A thread that can't be started fails one script.
  prepared.push("src/redis/scripting/runners/thread.ts", "src/redis/scripting/runners/thread-program.ts");
  // Of os it takes a constant.
  prepared.push("src/library/lifecycle/shutdown-signals.ts");
  // Of v8 it takes what works on bytes alone.
  prepared.push("src/library/encoding/serializers.ts");
  const modules = /from "(node:)?(os|fs|fs\/promises|child_process|dns|dns\/promises|v8|worker_threads)"/;
  const asking = elsewhere.filter(({ text }) => modules.test(text.replace(/^import type .*$/gm, "")));
  expect(
    asking.map(({ path }) => path).filter((path) => ![...atTheStart, ...prepared].includes(path)),
  ).toEqual([]);
  // What is imported late needs descriptors late, and Node doesn't try again.
  const importing = linesThatMatch(elsewhere, /\bawait import\(|[^.\w]import\([^)]*\)\.then/);
  expect(
    importing.filter(
      (line) =>
        !/^src\/(cli\/main|cli\/run|cli\/node\/log|ring\/open-coordination|telemetry\/tracing)\.ts:/.test(
          line,
        ),
    ),
  ).toEqual([]);
});

test("only what Node documents of itself is used", () => {
  const scripts = ["bench", "scripts", "deploy"].flatMap((folder) => sourcesUnder(folder, /\.(mjs|js|ts)$/));
  const undocumented = [
    // What Node's objects keep to themselves.
    "\\._[a-zA-Z]",
    "\\b_(handle|events|httpMessage|tickCallback|readableState|writableState)\\b",
    "\\.(latin1|utf8|ascii|hex|base64|ucs2)(Slice|Write)\\(",
    "\\b(process\\.|internal)[bB]inding\\b",
  ];
  const pattern = new RegExp(undocumented.join("|"));
  expect(linesThatMatch([...everySource, ...tests, ...scripts], pattern)).toEqual([]);
});

test("only listening.ts opens a port: none is shared with another process", () => {
  // A name that only this machine's processes see, to claim a folder or to answer probes, is no port.
  const local = ["src/disk/node-disk.ts", "src/coordination/folder/presence.ts"];
  const elsewhere = shipped.filter(({ path }) => !["src/net/listening.ts", ...local].includes(path));
  expect(linesThatMatch(elsewhere, /\blisten\(\s*(\{|\d|port)/)).toEqual([]);
});

test("no call takes an array of any length as its arguments", () => {
  // Some 120,000 of them are more than the stack holds. These are known to be few.
  const few = /\.\.\.\(?(args|parts|before|\w+Policies|drainSources|clientAuths|peerTlsModes)\b/;
  const spread = /[\w$\])]\((?:[^()[\]{}]*,\s*)?\.\.\.(?!\w+\??:)/;
  expect(linesThatMatch(shipped, spread).filter((line) => !few.test(line))).toEqual([]);
});

test("everything has a name: no default exports", () => {
  // But where those who import it expect one.
  const sources = everySource.filter(({ path }) => path !== "src/adapters/unstorage.ts");
  expect(linesThatMatch(sources, /\bexport\s+default\b|\bas\s+default\b/)).toEqual([]);
});

test("no export can be reassigned, because the bundle copies exports between chunks", () => {
  expect(linesThatMatch(shipped, /^export (let|var) /)).toEqual([]);
});

test("no type is given up, no check is silenced", () => {
  // The words are put together here so that this file doesn't contain them.
  const silenced = new RegExp(`@ts-${"(ignore|nocheck)"}`);
  const found = everySource.filter(({ text }) => silenced.test(text)).map(({ path }) => path);
  expect(found).toEqual([]);
});

test("no test is left out", () => {
  const pattern =
    /\b(test|it|describe|suite|bench)(\.\w+)*\.(only|skip|todo|skipIf|runIf|fails)\b|\bx(it|describe)\(/;
  expect(linesThatMatch(tests, pattern)).toEqual([]);
});

test("no path of somebody's machine", () => {
  const pattern = new RegExp(`(^|[\\s"'\`(=:])/${"(work|home|root|Users|mnt)"}/`);
  const files = [
    ...["src", "tests", "scripts", "docs", "bench", ".ci"].flatMap((folder) => {
      try {
        return sourcesUnder(folder, /./);
      } catch (error) {
        // A folder that isn't there yet holds nothing.
        if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
        throw error;
      }
    }),
    ...readdirSync(root, { withFileTypes: true })
      .filter((entry) => entry.isFile() && /\.(md|json|ts)$/.test(entry.name))
      .map((entry) => ({ path: entry.name, text: readFileSync(join(root, entry.name), "utf8") })),
  ];
  const found = files.flatMap(({ path, text }) =>
    text.split("\n").flatMap((line, i) => (pattern.test(line) ? [`${path}:${i + 1}: ${line.trim()}`] : [])),
  );
  expect(found).toEqual([]);
});

const generatedFrom = (source: string): string =>
  `This page is generated from \`${source}\` by \`npx vitest run tests/tidy.test.ts -u\`.`;

test("docs/errors.md is the table of errors", async () => {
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
  await expect(page).toMatchFileSnapshot("../docs/errors.md");
});

test("every event of the log is in its table, and every one there is logged", () => {
  // That name, level and fields of a call are those of the table is the compiler's to check.
  const logged = shipped
    .filter(({ path }) => path !== "src/telemetry/log-events.ts")
    .flatMap(({ text }) => [...text.matchAll(/\bevent: "([a-z-]+)"/g)].map((match) => match[1]!));
  expect([...new Set(logged)].sort()).toEqual(Object.keys(logEvents).sort());
});

test("docs/logs.md is the table of log events", async () => {
  const rows = Object.entries(logEvents).map(([event, entry]) => {
    const { level, fields, meaning }: LogEventEntry = entry;
    const described = Object.entries(fields).map(([name, what]) => `\`${name.replace("?", "")}\`: ${what}`);
    return `| \`${event}\` | ${level} | ${described.join("; ")} | ${meaning} |`.replaceAll("|  |", "| |");
  });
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
    "values or passwords. A field named `error` holds a message; `err` holds `type`, `message` and `stack`.",
    "",
    "Logging never blocks a node. If output cannot be written (a full disk, a stalled reader), up to 256 KiB is buffered.",
    "Further lines are dropped and counted in `ringcache_log_dropped_total`, and `log-dropped` is logged when output resumes.",
    "",
    "The library sends the same events to the logger in its `log` option, and logs nothing without one.",
    "",
    "Alert on `partitions-lost`, `partitions-orphaned` and `copy-missing`, which mean that data is lost or unavailable, and on",
    "`drain-incomplete`, `isolated`, `fenced`, `nats-closed`, `defect` and `defect-survived`. An occasional `…-retry` or",
    "`…-unanswered` event is harmless; investigate if they repeat.",
    "",
    generatedFrom("src/telemetry/log-events.ts"),
    "",
    "| event | level | fields | meaning |",
    "|---|---|---|---|",
    ...rows,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../docs/logs.md");
});

/** One row of the page: what the option is, and how its value is written. */
function optionRow(name: string, option: Option<unknown>): string {
  const { kind, env, commands, description, defaultIn = {} } = option;
  const preset = (text: string): string => (text === "" || kind.placeholder === "" ? "" : `\`${text}\``);
  const presets = [
    preset(option.default),
    ...Object.entries(defaultIn).map(([command, text]) => `${preset(text)} in \`${command}\``),
  ].join(", ");
  const cells = [
    `\`--${name}\``,
    description,
    presets,
    kind.bound,
    kind.unit,
    env === undefined ? "" : `\`${env}\``,
    commands.map((command) => `\`${command}\``).join(" "),
  ];
  return `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`.replaceAll("|  |", "| |");
}

test("docs/options.md is the table of options", async () => {
  const page = [
    "# Options",
    "",
    "Write an option as `--name VALUE` or `--name=VALUE`, with one dash or two. If an option is repeated, the last value wins.",
    "The command line overrides environment variables, and an empty variable counts as unset. Everything after `--` is a",
    "positional argument.",
    "",
    "| value | examples | notes |",
    "|---|---|---|",
    "| size | `512mb`, `512M`, `512Mi`, `1 GiB`, `1.5g`, `1073741824`, `50%` | Every unit is a power of 1024. A plain number is bytes. |",
    "| duration | `500ms`, `1.5s`, `5 min`, `1m30s`, `1h`, `7 days` | Needs a unit, except in `--ttl`, where a plain number is seconds. `1M` is refused as ambiguous. |",
    "| boolean | `true`, `1`, `yes`, `on`; `false`, `0`, `no`, `off` | On the command line: `--insecure` or `--insecure=false`. |",
    "| choice | `info`, `INFO` | Redis's `allkeys-lru`, `noeviction` and, for `--fsync`, `no` are accepted too. |",
    "",
    "**Environment values** are stripped of surrounding whitespace and quotes. A password keeps both, with a warning; only a",
    "trailing line break is removed. An unknown `RINGCACHE_` variable causes a warning on stderr.",
    "",
    "**Files of `node --env-file`** are read a second time, to restore settings that Node's parser drops. A line that is not",
    "`NAME=VALUE`, or a value that a quote or an unquoted `#` cuts short, causes a warning.",
    "",
    "**Text files** may be UTF-8 or, with a byte order mark, UTF-16, and may have CRLF line endings. An empty password file",
    "is rejected.",
    "",
    "**Passwords** belong in environment variables or files, because the process list shows the command line until the",
    "program has started. To use a file, such as a Docker or Kubernetes secret, append `_FILE` to the variable name:",
    "`RINGCACHE_NATS_FILE` names a file that contains the value of `RINGCACHE_NATS`. Errors, logs and reports never show",
    "passwords.",
    "",
    "**Exit codes** are 2 for a usage error and 1 if the command fails, for example because a port is in use or the store is",
    "unreachable. The reason is printed on stderr.",
    "",
    generatedFrom("src/cli/args/options.ts"),
    "",
    "| option | description | default | valid values | unit | environment | commands |",
    "|---|---|---|---|---|---|---|",
    ...optionNames.map((name) => optionRow(name, options[name])),
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../docs/options.md");
});

test("docs/metrics.md is the table of metrics", async () => {
  const cell = (words: string): string => words.replaceAll("|", "\\|");
  const head = ["| metric | labels | description | advice |", "|---|---|---|---|"];
  const chapters = Object.entries(metricTable).flatMap(([chapter, rows]) => [
    `## ${chapter}`,
    "",
    ...head,
    ...rows.map(({ name, type, labels, help, advice }) => {
      const names = labels.map((label) => `\`${label}\``).join(" ");
      return `| \`${name}\` (${type}) | ${names} | ${cell(help)} | ${cell(advice)} |`.replace("|  |", "| |");
    }),
    "",
  ]);
  const ofProcess = Object.entries(processMetrics).map(([name, { help, advice }]) =>
    `| \`${name}\` | ${cell(help)} | ${cell(advice)} |`.replace("|  |", "| |"),
  );
  const page = [
    "# Metrics",
    "",
    "Every node serves these metrics in the Prometheus text format at `GET /metrics`. Labels never contain keys or client",
    "addresses. For alerts and dashboards, see [Monitoring](monitoring.md).",
    "",
    generatedFrom("src/telemetry/metrics/"),
    "",
    ...chapters,
    "## Process",
    "",
    "These metrics come from prom-client. There is one set per process, even if it runs several nodes, as `ringcache dev`",
    "does. Event loop lag and garbage collection are measured from the first scrape. Some metrics exist only on Linux.",
    "",
    "| metric | description | advice |",
    "|---|---|---|",
    ...ofProcess,
    "",
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../docs/metrics.md");
});

test("docs/api.md is what the library's types say", async () => {
  await expect(apiPage(root)).toMatchFileSnapshot("../docs/api.md");
});

test("docs/dependencies.md gives the reason for every dependency, and for no other", () => {
  const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    dependencies: Record<string, string>;
    devDependencies: Record<string, string>;
  };
  const page = readFileSync(join(root, "docs", "dependencies.md"), "utf8");
  const rows = [...page.matchAll(/^\| `([^|]+)` \| \S.* \|$/gm)];
  const listed = rows.flatMap((match) => match[1]!.split("`, `"));
  const wanted = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies });
  expect(listed.sort()).toEqual(wanted.sort());
});
