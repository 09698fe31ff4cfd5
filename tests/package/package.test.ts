/** Checks the contents of the published package, as `npm pack` reports them. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";

const root = fileURLToPath(new URL("../..", import.meta.url));

test("the package has at most 16 MB, and no source maps, pictures or mutants in it", () => {
  const args = ["pack", "--dry-run", "--json", "--ignore-scripts"];
  const reported = execFileSync("npm", args, { cwd: root, encoding: "utf8", maxBuffer: 2 ** 26 });
  const [packed] = JSON.parse(reported) as [{ unpackedSize: number; files: { path: string }[] }];
  expect(packed.unpackedSize).toBeLessThan(16_000_000);
  const paths = packed.files.map(({ path }) => path);
  expect(paths).toContain("dist/index.js");
  // The dashboard needs its icon.
  expect(paths.filter((path) => /\.(png|jpe?g|gif|webp|svg)$/.test(path))).toEqual([
    "dist/dashboard/page/icon.svg",
  ]);
  expect(paths.filter((path) => /\.map$|mutants/.test(path))).toEqual([]);
  const code = paths.filter((path) => /\.c?js$/.test(path));
  const mentions = code.filter((path) => /\bmutants\.\w/.test(readFileSync(join(root, path), "utf8")));
  expect(mentions).toEqual([]);
});

/** The text of the package's code for Node.js, by path. */
function shippedCode(): [path: string, text: string][] {
  return readdirSync(join(root, "dist"), { recursive: true, encoding: "utf8" })
    .filter((path) => /\.c?js$/.test(path) && !path.startsWith("dashboard"))
    .map((path) => [path, readFileSync(join(root, "dist", path), "utf8")]);
}

test("the thread's program ships once, and the only encoded data is the Lua and SQL parser binaries", () => {
  const code = shippedCode();
  const pathsWith = (pattern: RegExp) => code.flatMap(([path, text]) => (pattern.test(text) ? [path] : []));
  expect(pathsWith(/function servePort\(/)).toEqual(["thread/node-program.js"]);
  const longLines = code.flatMap(([, text]) => text.split("\n").filter((line) => line.length > 20_000));
  expect(longLines.map((line) => line.slice(0, 15)).sort()).toEqual([
    "const luaBinary",
    "const luaBinary",
    'return {"binary',
  ]);
});

test("installing ringcache pulls in at most 30 packages", () => {
  const lock = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
    packages: Record<string, { dev?: true; devOptional?: true; optional?: true; peer?: true }>;
  };
  const installed = Object.values(lock.packages).filter(
    ({ dev, devOptional, optional, peer }) => !(dev || devOptional || optional || peer),
  );
  expect(installed.length).toBeLessThanOrEqual(30);
});
