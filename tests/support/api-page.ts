/** Generates `docs/api.md` from the library's built type declarations and their doc comments. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { evictionPolicies } from "../../src/config/config.ts";

const comment = String.raw`(?:/\*\*((?:(?!\*/)[\s\S])*)\*/\n *)?`;

/** Converts a doc comment to a line of Markdown. */
function textOf(commented: string | undefined): string {
  return (commented ?? "")
    .replace(/^\s*\* ?/gm, "")
    .replace(/\{@link (?:\S+ )?([^}]+)\}/g, "`$1`")
    .replace(/```[\s\S]*?```/g, "")
    .replace(/\s+/g, " ")
    .trim();
}

function onOneLine(declaration: string): string {
  return declaration
    .replace(/\/\*\*(?:(?!\*\/)[\s\S])*\*\//g, "")
    .replace(/\s+/g, " ")
    .replace(/;?$/, "")
    .trim();
}

function code(text: string): string {
  return text.includes("`") ? `\`\` ${text.trim()} \`\`` : `\`${text.trim()}\``;
}

/** Yields a list item for each member of a class or interface, with its comment. */
function* membersOf(body: string): Generator<string> {
  const pattern = new RegExp(String.raw`^ {4}${comment}(\S.*(?:\n {5,}.*|\n {4}\}.*)*)`, "gm");
  for (const [, commented, declaration] of body.matchAll(pattern)) {
    if (/^(#|(private )?constructor\b)/.test(declaration!)) continue;
    const text = textOf(commented);
    yield `- ${code(onOneLine(declaration!))}${text === "" ? "" : `: ${text}`}`;
  }
}

/** Replaces declarations that are too long to show, or that only refer to a constant which isn't exported. */
const summaries: Readonly<Record<string, string>> = {
  errorTable: ": Record<ErrorCode, { readonly status: number; readonly meaning: string }>",
  EvictionPolicy: `= ${evictionPolicies.map((policy) => `"${policy}"`).join(" | ")}`,
};

function chapterOf(name: string, source: string): string[] {
  const start = String.raw`^${comment}export (?:declare )?(class|interface|type|function|const) ${name}\b`;
  // A declaration ends before the next unindented line or at the end of the file.
  const found = new RegExp(`${start}([\\s\\S]*?)(?=\\n(?:/|export|declare|$(?![\\s\\S])))`, "m").exec(source);
  if (found === null) throw new Error(`${name} isn't declared where it is exported from`);
  const [, commented, kind, rest] = found as unknown as [string, string | undefined, string, string];
  const isOpen = kind === "class" || kind === "interface";
  const whole = isOpen ? source.slice(found.index).match(/^export[^{]*\{\n([\s\S]*?)^\}/m) : null;
  const head = isOpen ? rest.slice(0, rest.indexOf("{")) : (summaries[name] ?? rest);
  return [
    `## ${name}`,
    "",
    code(`${kind} ${name}${/^[<(:]/.test(head) ? "" : " "}${onOneLine(head)}`),
    "",
    ...[textOf(commented)].filter((text) => text !== "").flatMap((text) => [text, ""]),
    ...(whole === null ? [] : [...membersOf(whole[1]!), ""]),
  ];
}

/** These open the page; the other declarations follow alphabetically. */
const leading = [
  "sharedCache",
  "SharedCacheOptions",
  "SharedCache",
  "createCache",
  "CreateCacheOptions",
  "NodeOptions",
  "ValueOptions",
  "CacheDataOptions",
  "NearOptions",
  "CodecOptions",
  "Cache",
  "CallOptions",
  "EntryOptions",
  "SetOptions",
  "DefaultOptions",
  "LoadOptions",
];

/** `root` is the project folder, which must be built. */
export function apiPage(root: string): string {
  const read = (path: string): string => readFileSync(join(root, "build", path), "utf8");
  const exported = [...read("index.d.ts").matchAll(/^export (?:type )?\{([^}]*)\} from "\.\/([^"]+)"/gm)];
  const declarations = exported.flatMap(([, names, path]) => {
    const source = read(path!.replace(/\.(ts|js)$/, ".d.ts"));
    return names!
      .split(",")
      .map((name) => name.replace(/\btype\b/, "").trim())
      .filter((name) => name !== "")
      .map((name) => ({ name, source }));
  });
  const rank = (name: string): number => (leading.includes(name) ? leading.indexOf(name) : leading.length);
  const chapters = declarations
    .sort((a, b) => rank(a.name) - rank(b.name) || a.name.localeCompare(b.name, "en"))
    .flatMap(({ name, source }) => chapterOf(name, source));
  return [
    "# API reference",
    "",
    "Import these declarations from `ringcache`. `sharedCache`, `createCache`, `Cache` and their main options come first; the rest is in",
    "alphabetical order. See the [library guide](library.md) for concepts and the [recipes](recipes.md) for examples.",
    "",
    "This page is generated from the type declarations by `npm run build && npx vitest run tests/reference-pages.test.ts -u`.",
    "",
    ...chapters,
  ].join("\n");
}
