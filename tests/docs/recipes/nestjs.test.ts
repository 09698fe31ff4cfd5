/** The application of docs/guides/nestjs.md, as printed, in two processes. */
import { spawnSync } from "node:child_process";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { recipe } from "../../support/recipes.ts";
import { root } from "../../support/upstream.ts";
import { expectCost, expectTtl } from "./expectations.ts";
import { driver, type RecipeProcess, twoProcessesIn } from "./recipe-process.ts";

let tools: string;
beforeAll(() => {
  tools = installDevelopmentTools("nestjs");
}, 600_000);

/** Uses TypeScript's compiler, because injection needs the decorators' metadata, which esbuild doesn't emit. */
function startApplication(text = recipe("NestJS")): Promise<[RecipeProcess, RecipeProcess]> {
  const compilerOptions = {
    ...{ target: "es2023", module: "nodenext", types: ["node"], strict: true, skipLibCheck: true },
    ...{ experimentalDecorators: true, emitDecoratorMetadata: true },
  };
  const project = projectWith(tools, {
    "app.mts": text,
    "tsconfig.json": JSON.stringify({ compilerOptions, files: ["app.mts"] }),
  });
  const compiler = join(root, "node_modules/typescript/bin/tsc");
  const { status, stdout } = spawnSync(process.execPath, [compiler, "-p", project], { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 0, stdout: "" });
  appendFileSync(join(project, "app.mjs"), driver);
  return twoProcessesIn(project, ["PORT=0"]);
}

async function send(app: RecipeProcess, path: string, method = "GET"): Promise<Response> {
  const port = await app.evaluate("app.getHttpServer().address().port");
  return await fetch(`http://localhost:${port}${path}`, { method });
}

const get = async (app: RecipeProcess, path: string) => (await send(app, path)).json();

test("the NestJS application shares responses and values, removes them everywhere, and hands them over", async () => {
  const [one, other] = await startApplication();
  const expectLoadedBy = async (loader: RecipeProcess, reader: RecipeProcess) => {
    const product = { id: "1", loadedBy: loader.program.pid };
    expect([await get(loader, "/products"), await get(loader, "/products/1")]).toEqual([[product], product]);
    // The interceptor responds before it has stored the response.
    await expect.poll(() => reader.keys()).toContain("keyv:shop::/products");
    const list = await send(reader, "/products");
    expect([list.headers.get("x-cache"), await list.json()]).toEqual(["HIT", [product]]);
    expect(await get(reader, "/products/1")).toEqual(product);
  };
  await expectLoadedBy(one, other);
  expect((await send(one, "/products/1", "PUT")).status).toBe(200);
  await expectLoadedBy(other, one);

  const product = await get(other, "/products/1");
  other.program.signal("SIGTERM");
  await other.program.exited;
  expect([await get(one, "/products/1"), one.program.stderr, other.program.stderr]).toEqual([
    product,
    "",
    "",
  ]);
});

test("the NestJS application gives values its TTL, and repeats a request without a message", async () => {
  const [app] = await startApplication();
  await expectTtl(app, 'app.get(Cache).wrap("tax", () => 1)', "keyv:shop::tax", 60_000);
  for (const path of ["/products", "/products/1"]) await expectCost(app, () => get(app, path), 0);
});

test.each([
  ["as printed", "classes: { User }", ["user:7"]],
  ["without its classes", "", []],
])("the recipe for entities never sends the password hash, %s", async (_, option, keys) => {
  const apps = await startApplication(recipe("Entities").replace("classes: { User }", option));
  for (const app of [...apps, ...apps]) expect(await get(app, "/users/7")).toEqual({ id: "7" });
  expect(await apps[1].keys()).toEqual(keys);
  const warnings = () => apps[0].program.stderr.match(/add the option classes: \{ User \}/g) ?? [];
  await expect.poll(warnings).toHaveLength(1 - keys.length);
});

test("the throttling recipe counts the requests of all processes, and sends the guard's headers", async () => {
  const apps = await startApplication(recipe("Throttling"));
  const responses: Response[] = [];
  for (let i = 0; i < 12; i++) responses.push(await send(apps[i % 2]!, "/"));
  expect(responses.map(({ status, headers }) => `${status} ${headers.get("x-ratelimit-remaining")}`)).toEqual(
    [...Array.from({ length: 10 }, (_, i) => `200 ${9 - i}`), ...["429 null", "429 null"]],
  );
  expect(responses[10]!.headers.get("retry-after")).toBe("60");
});
