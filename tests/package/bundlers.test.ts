/**
 * Bundles the library into an application, and runs the bundle without node_modules, as in a minimal image.
 */
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build as esbuild } from "esbuild";
import { rollup } from "rollup";
import { build as vite } from "vite";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { expectScriptToShare, sharedScripts } from "../support/processes/shared-script.ts";
import { needsPrograms } from "../support/requirements.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { backends, postgres } from "../support/servers/test-store.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const folder = mkdtempSync(join(realpathSync(tmpdir()), "ringcache-bundlers-"));
const application = join(folder, "application");
const source = join(application, "main.js");
const formats = ["esm", "cjs"] as const;
type Format = (typeof formats)[number];

function filesIn(folder: string): Record<Format, string> {
  return { esm: join(folder, "main.mjs"), cjs: join(folder, "main.cjs") };
}

beforeAll(() => {
  const installed = join(application, "node_modules", "ringcache");
  mkdirSync(installed, { recursive: true });
  cpSync(join(root, "package.json"), join(installed, "package.json"));
  cpSync(join(root, "dist"), join(installed, "dist"), { recursive: true });
  writeFileSync(join(application, "package.json"), '{"type":"module"}');
  writeFileSync(
    source,
    `import { createCache, Embedded } from "ringcache";
    async function main() {
      const cache = await createCache({ coordination: process.argv[2] ?? new Embedded() });
      await cache.set("user:1", { name: "Alice" });
      console.log((await cache.get("user:1")).name);
      await cache.close();
    }
    main();`,
  );
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Each function builds the bundles and returns their paths. */
const bundlers: Readonly<Record<string, (folder: string) => Promise<Readonly<Record<Format, string>>>>> = {
  esbuild: async (folder) => {
    const files = filesIn(folder);
    for (const format of formats) {
      const { warnings } = await esbuild({
        ...{ entryPoints: [source], outfile: files[format], format },
        ...{ bundle: true, platform: "node", logLevel: "silent" },
      });
      expect(warnings).toEqual([]);
    }
    return files;
  },
  "Vite SSR": async (folder) => {
    const output = formats.map((format) => ({ format, entryFileNames: basename(filesIn("")[format]) }));
    await vite({
      ...{ root: application, configFile: false, logLevel: "error", ssr: { noExternal: true } },
      build: { ssr: source, outDir: folder, emptyOutDir: false, rolldownOptions: { output } },
    });
    return filesIn(folder);
  },
  rollup: async (folder) => {
    const files = filesIn(folder);
    const bundle = await rollup({
      input: source,
      external: [/^node:/, "@opentelemetry/api"],
      // Resolves the package as Rollup's node-resolve plugin would.
      plugins: {
        name: "resolve",
        resolveId: (id) => (id === "ringcache" ? createRequire(source).resolve(id) : null),
      },
    });
    for (const format of formats) {
      await bundle.write({ file: files[format], format, inlineDynamicImports: true });
    }
    await bundle.close();
    return files;
  },
};

const built = new Map<string, Readonly<Record<Format, string>>>();

async function expectToWork(name: string, args: string[]): Promise<void> {
  const files = built.get(name) ?? (await bundlers[name]!(join(folder, name)));
  built.set(name, files);
  for (const format of formats) {
    const ran = await promisify(execFile)(process.execPath, [files[format], ...args], { timeout: 60_000 });
    expect({ format, ...ran }).toEqual({ format, stdout: "Alice\n", stderr: "" });
  }
}

test.each(Object.keys(bundlers))("the %s bundle sets and gets an entry, as ESM and as CJS", async (name) => {
  await expectToWork(name, []);
});

test.for(Object.keys(bundlers))("the %s bundle coordinates through PostgreSQL", async (name, context) => {
  needsPrograms(context, "postgres");
  const server = await PostgresServer.start();
  await expectToWork(name, [server.url]).finally(() => server.stop());
});

test.each(backends)(
  "sharedCache runs on its thread in a minified esbuild bundle, as ESM and as CJS, with $name",
  async (backend) => {
    const store = await backend.start();
    onTestFinished(() => store.stop());
    for (const format of formats) {
      const outfile = filesIn(join(folder, "minified"))[format];
      if (!existsSync(outfile)) {
        const { warnings } = await esbuild({
          ...{ stdin: { contents: sharedScripts[format], resolveDir: application }, outfile, format },
          // `keepNames` adds helper calls to functions, which would break any that are sent to the thread as text.
          ...{ bundle: true, minify: true, keepNames: true, platform: "node", logLevel: "silent" },
        });
        expect(warnings).toEqual([]);
      }
      await expectScriptToShare({
        command: [process.execPath, outfile],
        coordination: store.url,
        ending: format === "esm" ? "an empty event loop" : "process.exit()",
        hasPasswordInEnv: backend === postgres,
      });
    }
  },
);

test("sharedCache runs on its thread in a bundle of the CommonJS build", async () => {
  const outfile = filesIn(join(folder, "commonjs")).cjs;
  const { metafile, warnings } = await esbuild({
    ...{ stdin: { contents: sharedScripts.cjs, resolveDir: application }, outfile, metafile: true },
    external: ["@opentelemetry/api"],
    // Any list of conditions removes esbuild's default `module`, which selects the ESM build.
    ...{ bundle: true, minify: true, conditions: [], platform: "node", logLevel: "silent" },
  });
  expect(warnings).toEqual([]);
  expect(Object.keys(metafile!.inputs)).toContainEqual(expect.stringMatching(/dist\/index\.cjs$/));
  await expectScriptToShare({
    command: [process.execPath, outfile],
    coordination: join(folder, "store"),
    ending: "process.exit()",
  });
});
