/** Checks the built package's types as an editor sees them. Tags in the source decide what is public. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { API, type Project, SymbolFlags } from "typescript/sync";
import { afterAll, beforeAll, expect, test } from "vitest";
import { withoutInternals } from "../../scripts/bundle/public-api.mjs";
import { CacheNode } from "../../src/node/node.ts";
import { Ring } from "../../src/ring/ring.ts";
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
/** Only the last statement is valid. */
const internal = `import { Cache, createCache, jsonSerializer, type NodeSnapshot } from "ringcache";
  export function use({ node }: Cache) {
    [node.snapshot, node.close, node.ring.inside, node.ring.notify, node.ring.table.writer, node.slowLog.add];
    [new Cache(), createCache({ nats: "" }), createCache({ coordination: 4222 })];
    return [node.drain(), node.ring.ownsKey(""), node.ring.table.rows, node.slowLog.entries()];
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
    "internal.mts": internal,
    "internal.cts": internal,
    "hovering.mts": hovering,
    "hovering.cts": hovering,
    ...Object.fromEntries(taughtCode.map((text, i) => [`taught-${i}.ts`, text])),
  };
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  api = new API({ cwd: folder });
  project = api.createSnapshot({ openProjects: [join(folder, "tsconfig.json")] }).getProjects()[0]!;
});
afterAll(() => api.close());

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
    return { name: exported.name, members: members.map(({ name }) => name).sort() };
  });
}

// Update the list with `npx vitest run public-api -u`. A name that the manual has taught must not disappear.
test("every entry point has exactly the listed public names", async () => {
  const lines = entryPoints.flatMap((entryPoint) => [
    `# ${entryPoint}`,
    ...exportsOf(entryPoint)
      .sort((a, b) => a.name.localeCompare(b.name, "en"))
      .map(({ name, members }) => (members.length > 0 ? `${name}: ${members.join(" ")}` : name)),
    "",
  ]);
  await expect(lines.join("\n")).toMatchFileSnapshot("public-api.txt");
});

test.each(["internal.mts", "internal.cts"])("internal names are type errors in %s", (file) => {
  const errors = project.program.getSemanticDiagnostics(join(folder, file));
  expect(errors.map(({ pos, end }) => internal.slice(pos, end)).join(", ")).toBe(
    "jsonSerializer, NodeSnapshot, snapshot, close, inside, notify, writer, add, new Cache(), nats, coordination",
  );
});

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

test("internal members are removed, and an unmarked member beside a @public one is internal", () => {
  const source = `export declare class Open {
    /** @internal */
    constructor(part: Part);
    free(): void;
}
export declare class Closed implements Service {
    /** @public */
    bare(): void;
    /** Kept. @public */
    kept(): void;
    /** Not kept. */
    added(): void;
}`;
  expect(withoutInternals(source)).toBe(`export declare class Open {
    protected constructor();
    free(): void;
}
export declare class Closed {
    bare(): void;
    /** Kept. */
    kept(): void;
}`);
});

test("the manual and the examples use only public members of a node and a ring, and no removed option", () => {
  const all = entryPoints.flatMap(exportsOf);
  const internalsOf = ({ name, prototype }: { name: string; prototype: object }): string => {
    const { members } = all.find((one) => one.name === name)!;
    return Object.getOwnPropertyNames(prototype)
      .filter((member) => !members.includes(member))
      .join("|");
  };
  const patterns = [
    `\\bnode\\.(${internalsOf(CacheNode)})\\b`,
    `\\bring\\.(${internalsOf(Ring)})\\b`,
    "\\b(bytes|json|string|structured)Serializer\\b",
    "[{,]\\s*nats\\s*[:,}](?!//)|option `nats`",
    // A log field has the same name, and is followed by its description.
    "\\b(maxMemoryBytes(?!`:)|advertiseRedis)\\b",
  ];
  for (const path of taught) expect(read(path).match(new RegExp(patterns.join("|"), "g")), path).toBeNull();
});

test("the code in the manual and the examples finds every member that it uses in the published types", () => {
  expect(taughtCode.length).toBeGreaterThan(30);
  const missingExport = [2305, 2724];
  const missingMember = [2339, 2551];
  for (const [i, text] of taughtCode.entries()) {
    const errors = project.program
      .getSemanticDiagnostics(join(folder, `taught-${i}.ts`))
      .filter((error) =>
        missingExport.includes(error.code)
          ? error.text.includes('"ringcache')
          : missingMember.includes(error.code) &&
            /type '(\w*Cache|Ring|Table|Member|SlowLog|Embedded)/.test(error.text),
      );
    expect(errors, text).toEqual([]);
  }
});

test("only the reference and the README's note on hooks mention createCache, and no example does", () => {
  const mentions = taught.flatMap((path) =>
    read(path)
      .split("\n\n")
      // cache-manager exports a function of the same name.
      .filter((text) => !text.startsWith("#") && /createCache(?! as createManager)/.test(text))
      .map(() => path),
  );
  expect(mentions).toEqual(["README.md", "docs/reference/library.md"]);
});
