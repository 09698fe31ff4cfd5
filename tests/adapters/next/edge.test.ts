/** Next.js bundles the cache handlers into middleware and into whatever runs on the Edge runtime. */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { filesOf, recipe } from "../../support/recipes.ts";
import { installBuild, installProject } from "../../support/upstream.ts";
import { killServers, type Server, startMsMax, startNext } from "./server.ts";

const { "next.config.mjs": config, ...printed } = filesOf(recipe("Next.js"));
const origin = createServer((_, response) => response.end(`made=${randomUUID()}`));
let project: string;

const pageOn = (runtime: string): Record<string, string> => ({
  [`app/${runtime}/[name]/page.jsx`]: `import { loaders } from "../../loaders.js";
    export const runtime = "${runtime}";
    export default async ({ params, searchParams }) => <p>{await loaders[(await params).name](await searchParams)}</p>;`,
});

const revalidationOn = (runtime: string): Record<string, string> => ({
  [`app/revalidate-${runtime}/route.js`]: `import { revalidateTag } from "next/cache";
    export const runtime = "${runtime}";
    export async function POST(request) {
      revalidateTag((await request.json()).tag, { expire: 0 });
      return new Response();
    }`,
});

const application = {
  ...printed,
  ...pageOn("edge"),
  ...pageOn("nodejs"),
  "recipe.config.mjs": config!,
  "next.config.mjs": `import recipe from "./recipe.config.mjs";
    export default { ...recipe, experimental: { cpus: 1 } };`,
  "app/layout.jsx": "export default ({ children }) => <html><body>{children}</body></html>;",
  "app/loaders.js": `import { unstable_cache } from "next/cache";
    const init = { cache: "force-cache", next: { tags: ["fetched"] } };
    export const loaders = {
      fetched: async () => (await fetch(process.env.ORIGIN_URL + "fetched", init)).text(),
      data: unstable_cache(async () => "made=" + crypto.randomUUID(), ["data"], { tags: ["data"] }),
    };`,
  "app/built/page.jsx": 'export default () => <p>{"made=" + process.env.NEXT_PHASE}</p>;',
  "pages/api/edge.js": `export const config = { runtime: "edge" };
    export default async () => fetch(process.env.ORIGIN_URL, { cache: "force-cache" });`,
};

const intercept = `export default (request) =>
  request.nextUrl.pathname === "/intercepted" ? new Response("intercepted") : undefined;`;

const setups = {
  "the guide's files and middleware": { "middleware.js": intercept },
  "the application's own cache and a proxy": {
    "proxy.js": intercept,
    "cache.mjs": `import { sharedCache } from "ringcache";
      export const cache = sharedCache({ coordination: "./.ringcache" });
      export const double = cache.namespace("numbers").memoize((n) => 2 * n, { name: "double", ttl: "1m", redefine: true });`,
    "caches.mjs": `import { nextCaches } from "ringcache/next";
      import { cache } from "./cache.mjs";
      export const { CacheHandler, useCacheHandler } = nextCaches({ cache });`,
    "app/direct/page.jsx": `import { double } from "../../cache.mjs";
      export const runtime = "edge";
      export default async () => <p>{await Promise.try(double, 1).catch((error) => "made=" + error.code)}</p>;`,
  },
};

beforeAll(async () => {
  await once(origin.listen(0, "127.0.0.1"), "listening");
  project = installProject("tests/support/projects/next-queries", "next-edge");
  installBuild(project);
}, 300_000);
afterAll(() => void origin.close());

test("on Edge, the package has the exports that it has on Node.js", async () => {
  const [edge, ...onNode] = await Promise.all([
    import("../../../src/adapters/edge.ts"),
    import("../../../src/index.ts"),
    import("../../../src/adapters/next.ts"),
  ]);
  expect(Object.keys(edge).sort()).toEqual(onNode.flatMap(Object.keys).sort());
});

const cases = ["turbopack", "webpack"].flatMap((bundler) =>
  Object.entries(setups).map(([setup, files]) => ({ bundler, setup, files })),
);

describe.each(cases)("built by $bundler, with $setup", ({ bundler, files }) => {
  let one: Server;
  let other: Server;
  // Next.js 16.5 can't build a route handler for Edge with webpack, whatever the cache.
  const runtimes = bundler === "webpack" ? ["nodejs"] : ["edge", "nodejs"];

  beforeAll(async () => {
    const cwd = join(project, "application");
    rmSync(cwd, { recursive: true, force: true });
    for (const [name, text] of Object.entries<string>(
      Object.assign({}, application, files, ...runtimes.map(revalidationOn)),
    )) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true });
      writeFileSync(join(cwd, name), text);
    }
    const ORIGIN_URL = `http://127.0.0.1:${(origin.address() as AddressInfo).port}/`;
    const env = { ...process.env, NODE_ENV: "production", NEXT_TELEMETRY_DISABLED: "1", ORIGIN_URL };
    const next = join(project, "node_modules/next/dist/bin/next");
    const built = await promisify(execFile)(process.execPath, [next, "build", `--${bundler}`], { cwd, env });
    expect(built.stdout + built.stderr).not.toContain("node_modules/ringcache");
    [one, other] = await Promise.all([startNext(next, cwd, env), startNext(next, cwd, env)]);
  }, 600_000);
  afterAll(killServers);

  test("middleware, a prerendered page and an API route on Edge respond", async () => {
    expect(await one.get("/intercepted")).toBe("intercepted");
    expect(await one.get("/built")).toBe("made=phase-production-build");
    expect(await one.get("/api/edge")).toMatch(/^made=/);
  });

  test.each(["fetched", "data"])(
    "two servers share what Edge loads as %s, and either runtime revalidates it",
    async (tag) => {
      const both = async () => [await one.get(`/edge/${tag}`), await other.get(`/edge/${tag}`)];
      const areShared = ([first, second]: string[]) => first!.startsWith("made=") && first === second;
      await expect.poll(both, { timeout: startMsMax }).toSatisfy(areShared);
      for (const runtime of runtimes) {
        const before = await other.get(`/edge/${tag}`);
        await one.revalidate({ tag }, `/revalidate-${runtime}`);
        await expect.poll(both).toSatisfy((made: string[]) => areShared(made) && made[0] !== before);
      }
    },
  );

  test("Edge and Node.js share fetched data, without a warning", async () => {
    expect(await one.get("/edge/fetched")).toBe(await other.get("/nodejs/fetched"));
    expect(one.stderr() + other.stderr()).not.toContain("Warning");
  });

  if ("cache.mjs" in files)
    test("a direct call of the cache on Edge says that it needs Node.js", async () => {
      expect(await one.get("/direct")).toBe("made=RUNTIME_UNSUPPORTED");
    });
});
