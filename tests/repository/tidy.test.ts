/** The project rules that can be checked automatically. */
import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { logEvents } from "../../src/telemetry/log-events.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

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
  src: "register|cli .|adapters query-cache http|dashboard|library redis users node reports engine ring peers|coordination|disk|storage net|process config input telemetry base",
  "src/adapters": ". next|postgres-table|rate-limit|session shared",
  "src/config": "variables .",
  "src/query-cache": "engine attach install statistics analysis .",
  "src/node":
    ". measurements persistence backup transactions routing replica-reads partition-host memory watches replication partition near leases protocol",
  "src/node/partition": ". followers",
  "src/engine": "operations keyspace arguments|results",
  "src/engine/keyspace": ". field-index",
  "src/engine/operations": ". scripts|bitmaps|hyperloglog types",
  "src/cli": ". commands store node|migration client terminal args",
  "src/coordination": "folder|nats|postgres .",
  "src/coordination/postgres": ". setup",
  "src/dashboard": ".|page",
  "src/http": ". openapi handlers keys auth connection json",
  "src/peers": ". framing",
  "src/library":
    ". backed loads|updates requests|thread lifecycle|pool|rate-limits node near options|encoding",
  "src/library/thread": ". application|node shared",
  "src/net": "tls .",
  "src/redis": "server commands pubsub scripting lua|execution cluster registry resp",
  "src/redis/commands": ". connection admin transactions data pubsub",
  "src/redis/commands/data": ". chunked",
  "src/redis/scripting": ". runners",
  "src/ring":
    ". wiring succession coordinator ownership recovery mesh health membership placement decisions rpc partition-map",
  "src/storage": ". backed",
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

test("no folder of tests or scripts has more than 25 files", () => {
  const parents = ["tests", "scripts"]
    .flatMap((folder) => sourcesUnder(folder, /^[^.]/))
    .map(({ path }) => dirname(path));
  const isCrowded = (folder: string) => parents.filter((parent) => parent === folder).length > 25;
  expect([...new Set(parents)].filter(isCrowded)).toEqual([]);
});

test("tests holds only the folders that docs/contributing/testing.md lists, and the recorded costs", () => {
  const page = readFileSync(join(root, "docs", "contributing", "testing.md"), "utf8");
  const listed = [...page.matchAll(/^\| `([a-z-]+)\/` \|/gm)].map((match) => match[1]);
  const found = new Set(sourcesUnder("tests", /^[^.]/).map(({ path }) => path.split("/")[1]));
  expect([...found].sort()).toEqual([...listed, "costs.json"].sort());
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

test("only the library's Redis endpoint imports the Redis server from outside the command", () => {
  const importers = shipped
    .filter(({ path }) => !/^src\/(cli|redis)\//.test(path))
    .filter((source) => importsOf(source).some((target) => target.startsWith("src/redis/")));
  expect(importers.map(({ path }) => path).sort()).toEqual([
    "src/library/thread/node/redis-endpoint.ts",
    "src/library/thread/node/redis-port.ts",
  ]);
});

test("the command line and the library leave a node's Redis server and buffer budget to one assembly", () => {
  const callers = shipped.filter(({ path }) => /^src\/(cli|library)\//.test(path));
  expect(linesThatMatch(callers, /\bstartRedis\(|new (BufferBudget|ServiceSlot)\(/)).toEqual([]);
});

test("each file of library/thread runs on the thread that its folder names", () => {
  const thread = "src/library/thread";
  const imports = new Map(shipped.map((source) => [source.path, importsOf(source)]));
  const reachedFrom = (entries: string[]): Set<string> => {
    const reached = new Set(entries);
    for (const path of reached) for (const target of imports.get(path) ?? []) reached.add(target);
    return reached;
  };
  const application = reachedFrom([...imports.keys()].filter((path) => !path.startsWith(thread)));
  const node = reachedFrom([`${thread}/node/program.ts`]);
  const sideOf = (path: string) =>
    !node.has(path) ? "application" : application.has(path) ? "shared" : "node";
  const files = [...imports.keys()].filter((path) => path.startsWith(thread));
  expect(files).toEqual(files.map((path) => `${thread}/${sideOf(path)}/${basename(path)}`));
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

test("shipped code imports no tests and nothing outside src", () => {
  const wrong = shipped.flatMap((source) =>
    importsOf(source)
      .filter((target) => target.endsWith(".test.ts") || !target.startsWith("src/"))
      .map((target) => `${source.path} imports ${target}`),
  );
  expect(wrong).toEqual([]);
});

test("time and randomness come from the runtime", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/base/runtime.ts");
  const pattern =
    /\bDate\b(?!\s*:)|\b(set|clear)(Timeout|Interval|Immediate)\b(?!\s*[(]?\s*:)|\bMath\.random\b|\bperformance\b|\bprocess\.(hrtime|uptime|nextTick)\b|\bAbortSignal\.timeout\b/;
  // `server.setTimeout` and the like are settings of Node's own classes.
  const found = linesThatMatch(elsewhere, pattern).filter((line) => !/[\w)\]]\.setTimeout\(/.test(line));
  expect(found).toEqual([]);
  const timers = elsewhere.filter(({ text }) => /from "(node:)?(timers|perf_hooks)/.test(text));
  expect(timers.map(({ path }) => path)).toEqual([]);
});

test("only addresses.ts joins hosts and ports: IPv6 addresses need brackets", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/net/addresses.ts");
  // CLUSTER NODES has none, as in Redis.
  expect(linesThatMatch(elsewhere, /host\}:\$\{(?!port\}@)/i)).toEqual([]);
});

test("only machine.ts makes system calls that may fail while a node runs", () => {
  const elsewhere = shipped.filter(({ path }) => path !== "src/base/machine.ts");
  const questions =
    /\bprocess\.(memoryUsage|resourceUsage|cpuUsage|constrainedMemory|availableMemory|report|cwd|get(Active)?\w+)\b/;
  expect(linesThatMatch(elsewhere, questions)).toEqual([]);
  // These run before the node serves requests, so a failure only aborts startup.
  const atTheStart = [
    "src/cli/args/environment.ts",
    "src/config/project-path.ts",
    "src/config/variables/variable.ts",
    "src/cli/main.ts",
    "src/cli/node/heap.ts",
    "src/cli/run.ts",
    "src/cli/commands/start.ts",
    "src/dashboard/pages.ts",
    "src/ring/join.ts",
  ];
  // Each of its writes is expected to fail.
  const prepared = ["src/cli/terminal/log-sink.ts", "src/disk/node-disk.ts"];
  // They keep a file's previous content while it is unreadable.
  prepared.push("src/coordination/nats/credentials.ts", "src/net/tls/live-files.ts");
  // A failure is reported as one of the coordination store.
  prepared.push(
    ...["change-hints", "files", "generations", "origin", "revision-log", "root"].map(
      (name) => `src/coordination/folder/${name}.ts`,
    ),
  );
  // A file that it can't read fails one attempt to connect.
  prepared.push("src/coordination/postgres/tls.ts");
  // A file that it can't read counts as missing.
  prepared.push("src/coordination/postgres/libpq-files.ts");
  // It keeps the previous content if a read fails.
  prepared.push("src/coordination/credential-file.ts");
  // It runs before any command.
  prepared.push("src/cli/args/env-file.ts");
  // A failure to use the cache is handled, and a chunk that can't be read fails its import.
  prepared.push("src/cli/compile-cache.ts");
  // They run in a process of their own, not in a node.
  prepared.push(
    "src/cli/client/password.ts",
    "src/cli/client/attic.ts",
    "src/cli/client/backup-files.ts",
    "src/cli/client/replace-file.ts",
    "src/cli/commands/cert.ts",
    "src/cli/client/tls.ts",
    "src/cli/node/users-file.ts",
    "src/cli/store/bucket-lookup.ts",
  );
  // Their marker files are optional: a failure to read or write one is handled.
  prepared.push("src/adapters/next/build.ts", "src/adapters/next/build-start.ts");
  // It reads the build once, and a failure is handled.
  prepared.push("src/adapters/next/build-identity.ts");
  // They only create a message channel, during `attach` or as a node starts.
  prepared.push("src/query-cache/attach/io-turn.ts", "src/library/thread/shared/credential-port.ts");
  // A thread that can't be started fails one script.
  prepared.push("src/redis/scripting/runners/thread.ts", "src/redis/scripting/runners/thread-program.ts");
  // A thread that can't be started is replaced by the application's. The others only read their own thread's state.
  prepared.push(
    "src/library/thread/application/worker.ts",
    "src/library/thread/node/program.ts",
    "src/library/node/main-thread-node.ts",
    "src/library/shared-node.ts",
  );
  // It handles each setting's failure.
  prepared.push("src/library/thread/shared/network-defaults.ts");
  // They use only a constant of `os`.
  prepared.push("src/process/fatal-signals.ts", "src/process/shutdown-signals.ts");
  // They use only the serializer of `v8`.
  prepared.push("src/library/encoding/serializers.ts", "src/ring/rpc/clones.ts");
  // A failed adoption is reported and tried again.
  prepared.push("src/disk/pool-folder.ts");
  // The node works without that file.
  prepared.push("src/disk/git-ignore.ts");
  const modules = /from "(node:)?(os|fs|fs\/promises|child_process|dns|dns\/promises|v8|worker_threads)"/;
  const asking = elsewhere.filter(({ text }) => modules.test(text.replace(/^import type .*$/gm, "")));
  expect(
    asking.map(({ path }) => path).filter((path) => ![...atTheStart, ...prepared].includes(path)),
  ).toEqual([]);
  // A dynamic import fails if file descriptors have run out, and Node doesn't retry it.
  const importing = linesThatMatch(elsewhere, /\bawait import\(|[^.\w]import\([^)]*\)\.then/);
  // The first handles the failure, and the second imports a chunk that is already in memory.
  const redisImports =
    /^src\/library\/thread\/(application\/worker|node\/serve-port)\.ts:.*redis-(program|endpoint)/;
  expect(
    importing.filter(
      (line) =>
        !redisImports.test(line) &&
        !/^src\/(query-cache\/engine\/query-engine|cli\/main|cli\/run|cli\/node\/log|cli\/store\/bucket-lookup|ring\/open-coordination|telemetry\/tracing)\.ts:/.test(
          line,
        ),
    ),
  ).toEqual([]);
});

test("the ring's services get their dependencies by name, because the compiler doesn't check what a spread adds", () => {
  const wiring = shipped.filter(({ path }) => /^src\/ring\/wiring\/(?!node-facts)/.test(path));
  expect(wiring.length).toBeGreaterThan(0);
  expect(linesThatMatch(wiring, /\.\.\./)).toEqual([]);
});

test("an operation's arguments are indexed by field name", () => {
  // These index a list of members, or hold the single number of any operation.
  const exempt = /(types\/(hashes|large|sorted-sets)|routing\/batch)\.ts$/;
  const sources = shipped.filter(
    ({ path, text }) => /\bOperation\b|\bExecute\b|\bChunking\b/.test(text) && !exempt.test(path),
  );
  expect(linesThatMatch(sources, /\b(numbers|values)(\[|\.(at|with)\()-?\d+[\]),]/)).toEqual([]);
});

test("only documented Node APIs are used", () => {
  const scripts = ["bench", "scripts", "deploy"].flatMap((folder) => sourcesUnder(folder, /\.(mjs|js|ts)$/));
  const undocumented = [
    // Private members of Node's objects.
    "\\._[a-zA-Z]",
    "\\b_(handle|events|httpMessage|tickCallback|readableState|writableState)\\b",
    "\\.(latin1|utf8|ascii|hex|base64|ucs2)(Slice|Write)\\(",
    "\\b(process\\.|internal)[bB]inding\\b",
  ];
  const pattern = new RegExp(undocumented.join("|"));
  // These members belong to pg, and `attach` tries them before it relies on them.
  const ofPg = /^src\/(query-cache\/attach\/driver\.ts:.*client\._|register\/.*_(pulse|connect))/;
  // A field of the published type of a cache handler's context.
  const ofNext = /^src\/adapters\/next\.ts:.*_requestHeaders/;
  const found = linesThatMatch([...everySource, ...tests, ...scripts], pattern);
  expect(found.filter((line) => !ofPg.test(line) && !ofNext.test(line))).toEqual([]);
});

test("only listening.ts opens a port: none is shared with another process", () => {
  // These listen on local sockets, to lock a folder or to answer presence probes.
  const local = ["src/disk/node-disk.ts", "src/coordination/folder/presence.ts"];
  const elsewhere = shipped.filter(({ path }) => !["src/net/listening.ts", ...local].includes(path));
  expect(linesThatMatch(elsewhere, /\blisten\(\s*(\{|\d|port)/)).toEqual([]);
});

test("bytes are copied with copyBytes, because Buffer.copy can abort the process on a small array", () => {
  // These copy within or between buffers that are large or reused.
  const sources = shipped.filter(({ path }) => !/(storage\/access|framing\/frames)\.ts$/.test(path));
  expect(linesThatMatch(sources, /\.copy\(/).filter((line) => !/copy\((found|pair)?\)/.test(line))).toEqual(
    [],
  );
});

test("no call spreads an unbounded array into its arguments", () => {
  // About 120,000 arguments overflow the stack. These arrays are known to be short.
  const few = /\.\.\.\(?(args|parts|before|\w+Policies|drainSources|clientAuths|peerTlsModes)\b/;
  const spread = /[\w$\])]\((?:[^()[\]{}]*,\s*)?\.\.\.(?!\w+\??:)/;
  expect(linesThatMatch(shipped, spread).filter((line) => !few.test(line))).toEqual([]);
});

test("no two classes in src have the same name", () => {
  const classes = [...shipped, ...sourcesUnder("src", /\.js$/)].flatMap(({ path, text }) =>
    [...codeOf(text).matchAll(/\bclass ([A-Z]\w*)/g)].map(([, name]) => ({ name, path })),
  );
  expect(classes).toContainEqual({ name: "Cache", path: "src/library/cache.ts" });
  expect(classes.filter((one) => classes.some((other) => other !== one && other.name === one.name))).toEqual(
    [],
  );
});

test("src has no mutants, which are edits in tests/simulation/mutants", () => {
  expect(everySource.filter(({ text }) => /mutant/i.test(text)).map(({ path }) => path)).toEqual([]);
});

test("only backoff.ts computes an exponential delay", () => {
  // The stall limit of admission.ts is no retry delay: it doubles and halves with the clients' speed.
  const elsewhere = shipped.filter(({ path }) => !/^src\/(base\/backoff|net\/admission)\.ts/.test(path));
  const growth = /Ms\w* \* [\d.]+ \*\* |\*\* .*MsMax|Ms \*= |(\b\w+Ms) = .*(\d \* [\w.#]*\1\b|\1 \* 2\b)/;
  expect("delayMs = Math.min(2 * delayMs, delayMsMax)").toMatch(growth);
  expect(linesThatMatch(elsewhere, growth)).toEqual([]);
});

test("there are no default exports", () => {
  // unstorage drivers are default exports by convention.
  const sources = everySource.filter(({ path }) => path !== "src/adapters/unstorage.ts");
  expect(linesThatMatch(sources, /\bexport\s+default\b|\bas\s+default\b/)).toEqual([]);
});

test("no export can be reassigned, because the bundle copies exports between chunks", () => {
  expect(linesThatMatch(shipped, /^export (let|var) /)).toEqual([]);
});

test("no type error is suppressed", () => {
  // The words are put together here so that this file doesn't contain them.
  const silenced = new RegExp(`@ts-${"(ignore|nocheck)"}`);
  const found = everySource.filter(({ text }) => silenced.test(text)).map(({ path }) => path);
  expect(found).toEqual([]);
});

/** Splits identifiers, so that a pattern for a word also finds it inside a name. */
const wordsOf = (text: string): string => text.replace(/([a-z\d])([A-Z])/g, "$1 $2").replaceAll("_", " ");

/**
 * Earlier names of concepts that the glossary in `docs/contributing/architecture.md` now calls something else. A reader
 * would take each for a second concept.
 */
const retiredWords = /\b(door|(door)?keeper|lineage|reign|defect|near cop(y|ie))s?\b/i;
/** These have ordinary meanings elsewhere, so they are refused only in the identifiers of the core. */
const retiredInCore = /\b(table|row|backup(?!s)|fill(?!\()|settled|turn|evidence)s?\b/i;
const core =
  /^src\/(ring|node\/(leases|memory|partition|partition-host|replica-reads|replication|routing))\//;

/** Released names that contain a retired word, and the files that may use them. */
const releasedNames: readonly [name: RegExp, files: RegExp][] = [
  // Log events, a metric and a trace attribute.
  [/["`]defect["`]|defect-survived|door-(failed|full)|ringcache_defects_total|ringcache\.door/g, /./],
  // A log field and metric label.
  [/\b(doors?|defect)\b/g, /^src\/telemetry\/(log-events|metrics\/(data-metrics|process))\.ts/],
  [/\bdoors?[:=]|line\.door/g, /client-listener|secure-port|protected|users\./],
  // Fields on the wire and on disk.
  [/\b(lineage|settled)\b/g, /(ancestry|transfer)-wire|saved-partitions/],
  [/\blastTable\b/g, /^src\/ring\//],
  [/\brows\b/g, /map-wire/],
  // Exports and their members.
  [/\b(Table|Row|table|rows|errorTable)\b/g, /^src\/ring\/(index|ring|ring-options|.*released-map)\.ts/],
  [/\bfill:/g, /replication\/transfer|cache-host/],
];

function retiredWordsIn(sources: readonly Source[], retired: RegExp): string[] {
  return sources.flatMap(({ path, text }) =>
    releasedNames
      .reduce((rest, [name, files]) => (files.test(path) ? rest.replace(name, "") : rest), `${path}\n${text}`)
      .split("\n")
      .flatMap((line, i) => (retired.test(wordsOf(line)) ? [`${path}:${i}: ${line.trim()}`] : [])),
  );
}

test("in the source and the manual, retired words appear only in released names", () => {
  expect(retiredWordsIn([{ path: "src/door.ts", text: "endReign()" }], retiredWords)).toHaveLength(2);
  // The manual gives released names as code.
  const manual = sourcesUnder("docs", /\.md$/).map(({ path, text }) => ({
    path,
    text: text.replace(/`[^`\n]*`/g, ""),
  }));
  const sources = [...shipped, ...sourcesUnder("src", /\.js$/), ...manual];
  expect(retiredWordsIn(sources, retiredWords)).toEqual([]);
});

test("identifiers in the core use the glossary's terms", () => {
  // Promises, lookup tables, the turns of updates, and message texts.
  const ordinary = /\b(allSettled|settledWithin|crcTable|operationTable|turns|grantTurns)\b|`.*`/g;
  const code = shipped
    .filter(({ path }) => core.test(path))
    .map(({ path, text }) => ({ path, text: codeOf(text).replace(ordinary, "") }));
  expect(retiredWordsIn(code, retiredInCore)).toEqual([]);
});

test("no test is skipped or focused", () => {
  const pattern =
    /\b(test|it|describe|suite|bench)(\.\w+)*\.(only|skip|todo|skipIf|runIf|fails)\b|\bx(it|describe)\(/;
  expect(linesThatMatch(tests, pattern)).toEqual([]);
});

test("no file contains a machine-specific path", () => {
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

test("the logged events are exactly those in the event table", () => {
  // The compiler checks each call's level and fields against the table.
  const logged = shipped
    .filter(({ path }) => path !== "src/telemetry/log-events.ts")
    .flatMap(({ text }) => [...text.matchAll(/\bevent: "([a-z-]+)"/g)].map((match) => match[1]!));
  expect([...new Set(logged)].sort()).toEqual(Object.keys(logEvents).sort());
});

test("the manual leaves releases and feature levels to the changelog", () => {
  // The internals describe the level gates, and the reference pages are generated from the source.
  const exempt =
    /^docs\/(contributing\/(internals\/|succession)|reference\/(api|options|errors|logs|metrics)\.md)/;
  const release = /(?<![\d.])0\.[1-9]\d*\.[\dx]+(?!\.?\d)|\blevel(\]\([^)]*\))?\s+\d/gi;
  // The table and the list of tested Redis clients give the versions of other packages.
  const otherPackage = /^\|[^|\n]+\| [\d.]+ \||^- (Python|Rust): .*/gm;
  const releasesIn = (text: string) => text.replace(otherPackage, "").match(release) ?? [];
  expect(releasesIn("From 0.4.0. Below [feature level](upgrading.md)\n6. Not 10.0.1.2.")).toHaveLength(2);
  const readme = { path: "README.md", text: readFileSync(join(root, "README.md"), "utf8") };
  const found = [readme, ...sourcesUnder("docs", /\.md$/)]
    .filter(({ path }) => !exempt.test(path))
    .flatMap(({ path, text }) => releasesIn(text).map((name) => `${path}: ${name}`));
  expect(found).toEqual([]);
});

test("docs/contributing/dependencies.md gives the reason for every dependency, and for no other", () => {
  const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    dependencies: Record<string, string>;
    devDependencies: Record<string, string>;
  };
  const page = readFileSync(join(root, "docs", "contributing", "dependencies.md"), "utf8");
  const rows = [...page.matchAll(/^\| `([^|]+)` \| \S.* \|$/gm)];
  const listed = rows.flatMap((match) => match[1]!.split("`, `"));
  const wanted = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies });
  expect(listed.sort()).toEqual(wanted.sort());
});
