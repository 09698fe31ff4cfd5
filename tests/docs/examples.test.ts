/** Compiles and runs the code blocks of the documentation as written. */
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { files, menu, textOf } from "../../site/pages.ts";
import { freePort } from "../support/free-port.ts";
import { Cluster, Program, settled } from "../support/processes/node-process.ts";
import { recipe } from "../support/recipes.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";
import { backedExamples, functionExamples, methodExamples } from "./method-examples.ts";

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
// Inside the package, so that importing `ringcache` resolves to the build.
const folder = join(root, ".artefacts", "documentation");
const pages = files.filter((file) => !menu.Contributing!.includes(file));

interface Block {
  readonly name: string;
  readonly text: string;
}

const blocks = pages.flatMap((page) => {
  const text = readFileSync(join(root, page), "utf8");
  return [...text.matchAll(/^```ts\n(.*?)^```$/gms)].map((match): Block => {
    const line = text.slice(0, match.index).split("\n").length;
    return { name: `${page.replace(/\W+/g, "-")}-${line}`, text: match[1]! };
  });
});

const needsServers = ({ text }: Block): boolean => text.includes('role: "client"');
/** Only compiled here. `recipes/saving.test.ts` runs it on PostgreSQL. */
const needsDatabase = ({ text }: Block): boolean => text === recipe("A cache that saves to your database");
/** Servers with decorators, which `recipes/nestjs.test.ts` compiles and runs. */
const isNestApplication = ({ text }: Block): boolean =>
  [recipe("NestJS"), recipe("Entities"), recipe("Throttling")].includes(text);
const standalone = blocks.filter((block) => !needsServers(block) && !isNestApplication(block));

let nats: NatsServer;
beforeAll(async () => {
  nats = await startNatsServer();
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
});
afterAll(() => nats.stop());

function run(...args: string[]): { status: number | null; output: string } {
  const options = { cwd: root, encoding: "utf8", timeout: 120_000 } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
  return { status, output: `${stdout}${stderr}` };
}

test.each(["NATS", "a folder"])(
  "every block of TypeScript in the documentation compiles and runs to its end, with %s",
  {
    timeout: 300_000,
  },
  (store) => {
    const coordination = store === "NATS" ? nats.url : join(folder, ".ringcache");
    for (const { name, text } of standalone) {
      // Give each block its own cluster name.
      const own = `coordination: ${JSON.stringify(coordination)}, platform: ${JSON.stringify(name)}, `;
      const here = text
        .replace(/(coordination|platform): ("[^"]*"|COORDINATION|DATABASE_URL)(, ?)?/g, "")
        .replace(/((?:shared|create)Cache(?:<\w+>)?|joinRing)\(\{ ?/g, `$1({ ${own}`);
      writeFileSync(join(folder, `${name}.ts`), here);
    }
    expect(runBlocks(standalone)).toMatch(/^5 from /m);
  },
);

const docExamples = [
  ...Object.entries({ ...methodExamples, ...functionExamples }),
  ...Object.entries(backedExamples).map(([name, text]) => [`backed.${name}`, text] as const),
];

test.each(docExamples)("the example of %s has the results that it shows", (name, text) => {
  const result = /^ *(.*); \/\/ (.*)$/gm;
  const script = join(folder, `method-${name.replace(/\W/g, "")}.mjs`);
  const options = { coordination: `${script}.store`, redis: name === "redisUrl" };
  const program = `import { deepStrictEqual } from "node:assert";
    import { sharedCache } from "ringcache";
    import { backedCache } from "ringcache/store";
    ${text.includes("new Redis") ? 'import { Redis } from "ioredis";' : ""}
    ${name === "sharedCache" ? "" : `const cache = sharedCache(${JSON.stringify(options)});`}
    ${name.startsWith("backed.") ? 'const backed = backedCache(cache, "empty", { load: () => new Map(), save() {} });' : ""}
    ${text.replace("./.ringcache", options.coordination).replace(result, 'deepStrictEqual($1, $2); console.log("equal");')}`;
  writeFileSync(script, program);
  expect(run(script)).toEqual({ status: 0, output: "equal\n".repeat(text.split("//").length - 1) });
});

const readmeExamples = [...textOf("README.md").matchAll(/^```[jt]s\n(.*?)^```$/gms)].map(([, text]) => text!);
const [firstExample = "", hooksExample = ""] = readmeExamples;

async function serve(script: string) {
  const port = await freePort();
  const program = new Program([], script, ["env", `PORT=${port}`]);
  onTestFinished(async () => void (await program.kill()));
  await program.until(() => /ready/.exec(program.stdout)?.[0], "it listens", 60_000);
  const url = `http://localhost:${port}/`;
  return { program, url, user: async () => (await fetch(url)).json() };
}

test("the README's first example survives a failed query", async () => {
  const script = join(folder, "failing.mjs");
  const failing = firstExample.replace("process.pid", 'await Promise.reject(new Error("down"))');
  writeFileSync(script, failing.replace("./.ringcache", join(folder, "failing")));
  const { url } = await serve(script);
  expect([(await fetch(url)).status, (await fetch(url)).status]).toEqual([500, 500]);
});

test("the README's first example runs as two processes that share a value", async () => {
  const script = join(folder, "app.mjs");
  writeFileSync(script, firstExample.replace("./.ringcache", join(folder, "first")));
  const [first, second] = await Promise.all([serve(script), serve(script)]);
  const user = { name: "Alice", loadedBy: first.program.pid };
  expect([await first.user(), await second.user()]).toEqual([user, user]);
  first.program.signal("SIGINT");
  expect(await first.program.exited).toEqual({ code: null, signal: "SIGINT" });
  expect(await second.user()).toEqual(user);
  expect(first.program.stderr + second.program.stderr).toBe("");
});

test("the README has no example that neither these tests nor recipes/saving.test.ts run", () => {
  expect(readmeExamples).toHaveLength(3);
});

test("the README's hooks load before the call, and save after it", () => {
  const script = join(folder, "hooks.mjs");
  writeFileSync(script, hooksExample.replace("./.ringcache", join(folder, "hooks")));
  const { status, output } = run(script);
  expect(output).toMatch(/^load \[.*^Alice is in lobby$.*^save \[/ms);
  expect(status).toBe(0);
});

test("the guide's client replaces a value that the command has stored on three servers", {
  timeout: 300_000,
}, async () => {
  const cluster = new Cluster(join(folder, "servers"));
  onTestFinished(() => cluster.end());
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((node) => cluster.start(node)));
  await settled(nodes);
  const cli = (...args: string[]) =>
    run("dist/cli/main.js", ...args, "--url", `http://127.0.0.1:${nodes[0]!.httpPort}`);
  expect(cli("set", "user:1", "Alice", "--ttl", "60").status).toBe(0);
  const examples = blocks.filter(needsServers);
  for (const { name, text } of examples)
    writeFileSync(join(folder, `${name}.ts`), text.replace("./.ringcache", cluster.nats));
  expect(runBlocks(examples)).toBe("{ name: 'Bob' }\n");
  await settled(nodes);
  expect(cli("get", "user:1").output).toContain('{"name":"Bob"}');
});

/** Compiles the files of these blocks, runs them in order as processes, and returns their output. */
function runBlocks(selected: readonly Block[]): string {
  const include = selected.map(({ name }) => `${name}.ts`);
  const compilerOptions = {
    ...{ target: "es2023", lib: ["es2023", "esnext.disposable"], module: "nodenext", types: ["node"] },
    ...{ strict: true, skipLibCheck: true, outDir: "out", rootDir: "." },
  };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, include }));
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  expect(run(compiler, "-p", folder)).toEqual({ status: 0, output: "" });
  const runnable = selected.filter((block) => !needsDatabase(block));
  const outputs = runnable.map(({ name }) => {
    // Whatever a block leaves open keeps its process alive.
    const { status, output } = run(join(folder, "out", `${name}.js`));
    expect(status, `${name}: ${output}`).toBe(0);
    return output;
  });
  return outputs.join("");
}
