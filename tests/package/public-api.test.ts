/** Checks the built package's types as an editor sees them. Tags in the source decide what is public. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { API, type Symbol as Declared, type Project, SymbolFlags } from "typescript/unstable/sync";
import { afterAll, beforeAll, expect, test } from "vitest";
import { withDeprecations } from "../../scripts/bundle/public-api.mjs";
import { backedExamples, functionExamples, methodExamples } from "../docs/method-examples.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
// Inside the package, so that importing `ringcache` resolves to the build.
const folder = join(root, ".artefacts", "public-api");
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const filesIn = (name: string): string[] =>
  readdirSync(join(root, name), { recursive: true, encoding: "utf8" }).map((path) => `${name}/${path}`);

const entryPoints = Object.keys(JSON.parse(read("package.json")).exports)
  .filter((path) => !path.endsWith(".json"))
  .map((path) => `ringcache${path.slice(1)}`);
/** The pages that teach. The API reference and the pages about the code have to name everything. */
const manual = [
  "README.md",
  ...filesIn("docs").filter((path) =>
    /^docs\/(?!reference\/api|contributing\/(architecture|testing|internals)).+\.md$/.test(path),
  ),
];
const examples = filesIn("examples").filter(
  (path) => path.endsWith(".mjs") && !path.includes("node_modules"),
);
const taught = [...manual, ...examples];
const taughtCode = [
  ...manual.flatMap((page) => [...read(page).matchAll(/^```[jt]s\n(.*?)^```$/gms)].map(([, text]) => text!)),
  ...examples.map(read),
];

const imports = entryPoints.map((name, i) => `import * as entry${i} from "${name}";`).join("\n");
const discouraged = `import { type Cache, jsonSerializer, type NodeSnapshot, ratesBetween } from "ringcache";
  export function use(cache: Cache, before: NodeSnapshot) {
    const { node } = cache;
    return [ratesBetween(before, node.snapshot()), jsonSerializer, node.sign(""), node.ring.inside(), node.close(),
      node.drain(), node.ring.ownsKey(""), cache.status()];
  }`;

/** Each expression that a user may hover over, with the example that the editor must show. */
const hovered = [
  ...Object.entries(functionExamples),
  ...Object.entries(backedExamples).map(([name, example]) => [`backed.${name}`, example] as const),
  ...Object.entries(methodExamples)
    .filter(([name]) => !name.startsWith("["))
    .flatMap(([name, example]) =>
      // `SharedCache` redeclares `namespace` without a comment, so editors show that of `Cache`.
      (name === "namespace" ? ["created"] : ["shared", "created"]).map(
        (one) => [`${one}.${name}`, example] as const,
      ),
    ),
];
const hovering = `import { createCache, sharedCache } from "ringcache";
  import { backedCache } from "ringcache/store";
  export async function use() {
    const shared = sharedCache({ coordination: "folder" });
    const created = await createCache();
    const backed = backedCache(shared, "name", { load: () => new Map(), save() {} });
    ${hovered.map(([expression]) => `${expression};`).join("\n")}
  }`;

let api: API;
let project: Project;
beforeAll(() => {
  const compilerOptions = { module: "nodenext", moduleDetection: "force", skipLibCheck: true, noEmit: true };
  const files = {
    "tsconfig.json": JSON.stringify({ compilerOptions }),
    "imports.ts": imports,
    "discouraged.mts": discouraged,
    "discouraged.cts": discouraged,
    "hovering.mts": hovering,
    "hovering.cts": hovering,
    ...Object.fromEntries(taughtCode.map((text, i) => [`taught-${i}.ts`, text])),
  };
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  api = new API({ cwd: folder });
  project = api.updateSnapshot({ openProjects: [join(folder, "tsconfig.json")] }).getProjects()[0]!;
});
afterAll(() => api.close());

function isMarked(symbol: Declared): boolean {
  return symbol.getJsDocTags(project.checker).some(({ name }) => name === "deprecated");
}

/** An entry point's exports, with the members that this package declares for its classes and interfaces. */
function exportsOf(entryPoint: string) {
  const { checker } = project;
  const module = checker.getSymbolAtPosition(
    join(folder, "imports.ts"),
    imports.indexOf(`"${entryPoint}"`) + 1,
  )!;
  return checker.getExportsOfModule(module).map((exported) => {
    const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const hasMembers = symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface);
    const members = (
      hasMembers ? checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(symbol)) : []
    ).filter(
      ({ name, declarations }) => /^[a-z]/i.test(name) && !declarations[0]?.path.includes("node_modules"),
    );
    const namesOf = (symbols: Declared[]): string[] => symbols.map(({ name }) => name).sort();
    return {
      name: exported.name,
      isMarked: isMarked(symbol),
      unmarked: namesOf(members.filter((member) => !isMarked(member))),
      marked: namesOf(members.filter(isMarked)),
    };
  });
}

function struckThroughIn(file: string, text: string): string[] {
  const suggestions = project.program.getSuggestionDiagnostics(join(folder, file));
  const names = suggestions
    .filter((one) => one.reportsDeprecated)
    .map(({ pos, end }) => text.slice(pos, end).replace("type ", ""));
  return [...new Set(names)].sort();
}

// Update the list with `npx vitest run public-api -u`. A released name may become deprecated, but must not disappear.
test("every entry point has exactly the listed public and deprecated names", async () => {
  const lines = entryPoints.flatMap((entryPoint) => [
    `# ${entryPoint}`,
    ...exportsOf(entryPoint)
      .sort((a, b) => a.name.localeCompare(b.name, "en"))
      .flatMap(({ name, isMarked, unmarked, marked }) => [
        `${name}${isMarked ? " (deprecated)" : ""}${unmarked.length > 0 ? `: ${unmarked.join(" ")}` : ""}`,
        ...(marked.length > 0 ? [`  deprecated: ${marked.join(" ")}`] : []),
      ]),
    "",
  ]);
  await expect(lines.join("\n")).toMatchFileSnapshot("public-api.txt");
});

test.each(["discouraged.mts", "discouraged.cts"])(
  "deprecated names type-check, but are struck through in %s",
  (file) => {
    expect(project.program.getSemanticDiagnostics(join(folder, file))).toEqual([]);
    expect(struckThroughIn(file, discouraged).join(" ")).toBe(
      "NodeSnapshot close inside jsonSerializer ratesBetween sign snapshot",
    );
  },
);

test.each(["hovering.mts", "hovering.cts"])(
  "the published types have the examples, as seen from %s",
  (file) => {
    const { checker } = project;
    const shown = hovered.map(([expression]) => {
      const found = checker.getSymbolAtPosition(
        join(folder, file),
        hovering.indexOf(`${expression};`) + expression.length - 1,
      )!;
      const symbol = found.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(found) : found;
      expect(symbol.declarations[0]!.path).toContain("/dist/");
      return [expression, symbol.getJsDocTags(checker).find(({ name }) => name === "example")?.text];
    });
    expect(shown).toEqual(hovered);
    expect(hovered.map(([expression]) => expression)).toEqual(
      expect.arrayContaining([
        "sharedCache",
        "shared.getOrSet",
        "created.get",
        "backedCache",
        "backed.update",
      ]),
    );
  },
);

test("tags in the source become deprecations, and an unmarked member beside a @public one is internal", () => {
  const source = `/** A part. @internal */
export declare class Open {
  free(): void;
  /** @superseded Use \`free\`. */
  old(): void;
}
export declare class Closed {
  /** @public */
  bare(): void;
  /** Kept. @public */
  kept(): void;
  added(): void;
}`;
  expect(withDeprecations("parts", source)).toBe(`/** A part. @deprecated Internal. */
export declare class Open {
  free(): void;
  /** @deprecated Use \`free\`. */
  old(): void;
}
export declare class Closed {
  bare(): void;
  /** Kept. */
  kept(): void;
  /** @deprecated Internal. */
  added(): void;
}`);
});

test("the build fails if a superseded declaration names no successor", () => {
  expect(() => withDeprecations("parts", "/** @superseded */ declare const a: 1;")).toThrow("src/parts.ts");
});

test("no code in the manual or the examples is struck through", () => {
  expect(taughtCode.length).toBeGreaterThan(30);
  for (const [i, text] of taughtCode.entries()) {
    expect(struckThroughIn(`taught-${i}.ts`, text), text).toEqual([]);
    expect(text).not.toMatch(/[{,]\s*nats\s*[:,}]/);
  }
});

test("the manual and the examples mention no deprecated name", () => {
  const all = entryPoints.flatMap(exportsOf);
  const markedIn = (type: string): string => all.find(({ name }) => name === type)!.marked.join("|");
  const patterns = [
    // Two names are also ordinary words.
    ...all
      .filter((one) => one.isMarked)
      .map(({ name }) => (/^(Rates|invalid)$/.test(name) ? `\`${name}\`` : `\\b${name}\\b`)),
    `\\bnode\\.(${markedIn("CacheNode")})\\b`,
    `\\bring\\.(${markedIn("Ring")})\\b`,
    `option \`(${markedIn("MemberOptions")})\``,
    // A log field has the same name, and is followed by its description.
    "\\b(maxMemoryBytes(?!`:)|advertiseRedis)\\b",
  ];
  for (const path of taught) expect(read(path).match(new RegExp(patterns.join("|"), "g")), path).toBeNull();
});

test("one paragraph of the manual mentions createCache, and no example does", () => {
  const mentions = taught.flatMap((path) =>
    read(path)
      .split("\n\n")
      // cache-manager exports a function of the same name.
      .filter((text) => !text.startsWith("#") && /createCache(?! as createManager)/.test(text))
      .map(() => path),
  );
  expect(mentions).toEqual(["docs/reference/library.md"]);
});

test("every near object in the manual and the examples sets frozen", () => {
  const objects = taught.flatMap((path) => read(path).match(/\bnear: \{[^}]*\}/g) ?? []);
  expect(objects).not.toEqual([]);
  for (const object of objects) expect(object).toMatch(/frozen: (true|false)/);
});
