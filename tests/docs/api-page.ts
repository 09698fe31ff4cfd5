/** Generates `docs/reference/api.md` from the library's built type declarations and their doc comments. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { withoutInternals } from "../../scripts/bundle/public-api.mjs";
import { bounds } from "../../src/config/bounds.ts";
import { defaultNodeConfig, evictionPolicies } from "../../src/config/config.ts";
import { optionGroups } from "./option-groups.ts";

const comment = String.raw`(?:/\*\*((?:(?!\*/)[\s\S])*)\*/\n *)?`;

/** Splits a doc comment into its description and its `@example`, which must be the last tag. */
function partsOf(commented = ""): { text: string; example: string } {
  const [description = "", example = ""] = commented.replace(/^ *\* ?/gm, "").split(/^@example\n/m);
  return { text: textOf(description), example: example.trimEnd() };
}

function exampleBlock(example: string): string {
  return example && `\`\`\`js\n${example}\n\`\`\``;
}

/** Converts a description to a line of Markdown. */
function textOf(description: string): string {
  return description
    .replace(/\{@link\s+(?:[^\s}]+ )?([^}]+)\}/g, "`$1`")
    .replace(/```[\s\S]*?```/g, "")
    .replace(/\s+/g, " ")
    .replace(/ Throws OPTION_INVALID\./, "") // The pages say so once.
    .trim();
}

export function onOneLine(declaration: string): string {
  return declaration
    .replace(/\/\*\*(?:(?!\*\/)[\s\S])*\*\//g, "")
    .replace(/\s+/g, " ")
    .replace("Cache<never> | Cache", "Cache") // The union only lets a typed cache pass.
    .replace(/;?$/, "")
    .trim();
}

function code(text: string): string {
  return text.includes("`") ? `\`\` ${text.trim()} \`\`` : `\`${text.trim()}\``;
}

interface Member {
  readonly name: string;
  readonly declaration: string;
  readonly text: string;
  /** Empty if there is none. */
  readonly example: string;
}

function* membersOf(body: string): Generator<Member> {
  const pattern = new RegExp(String.raw`^ {4}${comment}(\S.*(?:\n {5,}.*|\n {4}\}.*)*)`, "gm");
  for (const [, commented, declaration] of body.matchAll(pattern)) {
    if (/^(#|(private |protected )?constructor\b)/.test(declaration!)) continue;
    const name = /^(?:(?:readonly|static|get) )*([\w.[\]]*)/.exec(declaration!)![1]!;
    yield { name, declaration: onOneLine(declaration!), ...partsOf(commented) };
  }
}

function itemOf({ declaration, text }: Pick<Member, "declaration" | "text">): string {
  return `- ${code(declaration.replace(/(?<=^|[{;] )readonly /g, ""))}${text === "" ? "" : `: ${text}`}`;
}

/** Replaces declarations that are too long to show, or that only refer to a constant which isn't exported. */
const summaries: Readonly<Record<string, string>> = {
  MembersLostPolicy: '= "restart" | "wait"',
  errorTable: ": Record<ErrorCode, { readonly status: number; readonly meaning: string }>",
  EvictionPolicy: `= ${evictionPolicies.map((policy) => `"${policy}"`).join(" | ")}`,
};

/** Reference material that is too long for a doc comment. */
const details: Readonly<Record<string, string>> = {
  Lease: "It is unrelated to [a node's lease](../start/concepts.md#leases).",
  createCache: `See [when to use it](library.md#when-to-use-createcache). It has the methods and [lenient arguments](library.md#lenient-arguments) of \`sharedCache\`, with these differences:

- Each call starts a node, and an open cache keeps the process alive.
- A join that times out has the store's last error as its \`cause\`.
- \`near\` is off by default, and there is no Redis server for \`redisUrl()\`.
- \`coordination\` defaults to \`"nats://localhost:4222"\`.
- An unnamed member, also of \`joinRing\`, takes the ID \`node-1\` if it founds a new cluster. Otherwise it gets a generated ID.
- It opens only \`data.dir\` itself, not the subfolders of a [pool](data-folders.md#a-pool-of-workers).`,
};

export function declarationOf(name: string, source: string): Member & { readonly members: Member[] } {
  const start = String.raw`^${comment}(?:export |declare |default )+(class|interface|type|function|const) ${name}\b`;
  // A declaration ends before the next unindented line or at the end of the file.
  const found = new RegExp(`${start}([\\s\\S]*?)(?=\\n(?:/|export|declare|$(?![\\s\\S])))`, "m").exec(source);
  if (found === null) throw new Error(`${name} isn't declared where it is exported from`);
  const [, commented, kind, rest] = found as unknown as [string, string | undefined, string, string];
  const isOpen = kind === "class" || kind === "interface";
  const whole = isOpen ? source.slice(found.index).match(/^(?:export|declare)[^{]*\{\n([\s\S]*?)^\}/m) : null;
  const head = isOpen ? rest.slice(0, rest.indexOf("{")) : (summaries[name] ?? rest);
  return {
    name,
    declaration: `${kind} ${name}${/^[<(:]/.test(head) ? "" : " "}${onOneLine(head)}`,
    ...partsOf(commented),
    members: whole === null ? [] : [...membersOf(whole[1]!)],
  };
}

type Declaration = ReturnType<typeof declarationOf>;

export function chapterOf({ name, declaration, text, example, members }: Declaration): string[] {
  return [
    `## ${name}`,
    "",
    // The heading says as much.
    ...(declaration === `interface ${name}` ? [] : [code(declaration), ""]),
    ...[text, exampleBlock(example), details[name]].flatMap((paragraph) =>
      paragraph ? [paragraph, ""] : [],
    ),
    ...(members.length === 0 ? [] : [...members.map(itemOf), ""]),
  ];
}

/** The interfaces that make up `SharedCacheOptions`, with their modules. An earlier one overrides the later ones. */
const optionSources = {
  SharedCacheOptions: "library/shared-cache",
  SharedNodeOptions: "library/node/node-options",
  NodeOptions: "library/node/node-options",
  MemberOptions: "ring/member-options",
  NodeConfig: "config/config",
  ValueOptions: "library/value-options",
  CodecOptions: "library/encoding/codec",
};

/** Adds an option's bounds and default from the tables that the code uses. */
function optionItemOf({ name, declaration, text }: Member): string {
  const rowOf = <T>(table: Readonly<Record<string, T>>): T | undefined => table[name];
  const range = rowOf(bounds.ranges);
  const syntax = rowOf(bounds.names)?.bound;
  const value = rowOf({ ...defaultNodeConfig }) ?? "";
  const preset = name === "node" ? "the host name and a unique suffix" : code(JSON.stringify(value));
  const isDuration = name.endsWith("Ms");
  const notes = [
    range && `${isDuration ? "In milliseconds, an" : "An"} integer from ${range.min} to ${range.max}.`,
    syntax && `Must be ${syntax}.`,
    value !== "" && !/default/i.test(text) && `Default: ${preset}.`,
  ];
  return itemOf({
    // `MemberOptions` widens the numbers of `NodeConfig`.
    declaration: isDuration
      ? `${name}?: Duration`
      : declaration.replace(/^readonly \w+\??/, name === "coordination" ? name : `${name}?`),
    text: [text, ...notes].filter(Boolean).join(" "),
  });
}

function optionsChapter(members: readonly Member[]): string[] {
  const groups = Object.entries(optionGroups).flatMap(([heading, names]) => [
    `### ${heading}`,
    "",
    ...names.map((name) => optionItemOf(members.find((member) => member.name === name)!)),
    "",
  ]);
  const introduction = "All options of `sharedCache`. Only `coordination` is required.";
  return ["## SharedCacheOptions", "", "`interface SharedCacheOptions<V>`", "", introduction, "", ...groups];
}

/** The chapter of an interface whose options `SharedCacheOptions` has too. It describes only those that differ there. */
function partialOptionsChapter(options: Declaration, shared: readonly Member[]): string[] {
  const same = options.members.filter(
    ({ name, text }) => shared.find((one) => one.name === name)?.text === text,
  );
  return [
    ...chapterOf({ ...options, members: options.members.filter((member) => !same.includes(member)) }),
    `As in [SharedCacheOptions](#sharedcacheoptions): ${same.map(({ name }) => code(name)).join(", ")}.`,
    "",
  ];
}

/** The chapter of an HTTP response. It describes only the fields that the library adds. */
function reportChapter(report: Declaration): string[] {
  const text = `${report.text} The [HTTP reference](http.md#stats-and-status) describes its fields.`;
  return chapterOf({
    ...report,
    text,
    members: report.members.filter(({ name }) => name === "query_caches"),
  });
}

/** Whether an overload adds nothing for a reader: it only guides type inference, or another has the same and more parameters. */
function isRedundant({ declaration }: Member, overloads: readonly Member[]): boolean {
  const start = `${declaration.slice(0, declaration.lastIndexOf("):"))}, `;
  return declaration.includes("<_T") || overloads.some((other) => other.declaration.startsWith(start));
}

function methodSection(name: string, overloads: readonly Member[]): string[] {
  const signatures = overloads.filter((one) => !isRedundant(one, overloads));
  return [
    `### cache${name.startsWith("[") ? "" : "."}${name}`,
    ...signatures.map(({ declaration }) => code(declaration)),
    overloads[0]!.text,
    exampleBlock(overloads[0]!.example),
  ].flatMap((paragraph) => (paragraph === "" ? [] : [paragraph, ""]));
}

/** These open the chapter of `Cache`; the other methods follow in the order of the source. */
const leadingMethods = ["getOrSet", "getOrSetMany", "get", "set", "delete", "invalidateTag", "namespace"];

/** Gives each method with an example its own section. */
function cacheChapter(cache: Declaration): string[] {
  const text =
    "Each example starts with an empty `cache`, and a comment shows the value of its line. `Redis` is the class of ioredis.";
  const withExample = cache.members.filter(({ example }) => example !== "").map(({ name }) => name);
  const methods = [...new Set([...leadingMethods, ...withExample])];
  return [
    ...chapterOf({ ...cache, text, members: cache.members.filter(({ name }) => !methods.includes(name)) }),
    ...methods.flatMap((name) =>
      methodSection(
        name,
        cache.members.filter((member) => member.name === name),
      ),
    ),
  ];
}

/** These open the page; the other declarations follow alphabetically. */
const leading = [
  "sharedCache",
  "SharedCacheOptions",
  "SharedCache",
  "CacheDataOptions",
  "NearOptions",
  "CacheHookContext",
  "HookCache",
  "Cache",
  "CallOptions",
  "EntryOptions",
  "SetOptions",
  "DefaultOptions",
  "LoadOptions",
];

/** `root` is the project folder, which must be built. */
export function apiPage(root: string): string {
  const read = (module: string): string =>
    withoutInternals(readFileSync(join(root, "build", `${module}.d.ts`), "utf8"));
  const exported = [...read("index").matchAll(/^export (?:type )?\{([^}]*)\} from "\.\/([^"]+)"/gm)];
  const declarations = exported.flatMap(([, names, path]) => {
    const source = read(path!.replace(/\.(ts|js)$/, ""));
    return names!
      .split(",")
      .map((name) => name.replace(/\btype\b/, "").trim())
      .filter((name) => name !== "")
      .map((name) => declarationOf(name, source));
  });
  const rank = ({ name }: Member): number =>
    leading.includes(name) ? leading.indexOf(name) : leading.length;
  const options = Object.entries(optionSources).flatMap(
    ([name, module]) => declarationOf(name, read(module)).members,
  );
  const chapters = declarations
    .sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name, "en"))
    .flatMap((one) => {
      if (one.name === "SharedCacheOptions") return optionsChapter(options);
      if (one.name === "Cache") return cacheChapter(one);
      if (one.name in optionSources) return partialOptionsChapter(one, options);
      return /^Stat(s|us)Report$/.test(one.name) ? reportChapter(one) : chapterOf(one);
    });
  return [
    "# API reference",
    "",
    "Import these declarations from `ringcache`. `sharedCache`, `Cache` and their main options come first; the rest is in",
    "alphabetical order. [Library behaviour](library.md) has the exact rules.",
    "The other entry points are in the [adapter API](adapter-api.md) and [the ring](ring.md).",
    "",
    "Invalid options throw OPTION_INVALID. Fields are read-only.",
    "",
    "<!-- Generated from the type declarations -->",
    "",
    ...chapters,
  ].join("\n");
}
