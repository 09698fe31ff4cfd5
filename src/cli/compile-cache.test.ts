import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { processOwner } from "../base/machine.ts";
import { CompileCache } from "./compile-cache.ts";

let root: string;
let folder: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "ringcache-compile-"));
  folder = join(root, `ringcache-compile-cache-${processOwner() ?? "user"}`);
  writeFileSync(join(root, "main.cjs"), "module.exports = () => 1;");
});
afterEach(() => rmSync(root, { recursive: true }));

function run(env: NodeJS.ProcessEnv = {}): unknown {
  const cache = new CompileCache({ NODE_COMPILE_CACHE: root, ...env });
  const result = (cache.load(join(root, "main.cjs")) as () => unknown)();
  cache.save();
  return result;
}

const cachedFile = (): string => join(folder, readdirSync(folder)[0]!);

test("chunks are evaluated once, and can require Node's modules", () => {
  writeFileSync(
    join(root, "shared.cjs"),
    'module.exports = { name: require("node:path").basename(__filename) };',
  );
  writeFileSync(
    join(root, "main.cjs"),
    'module.exports = () => [require("./shared.cjs"), require("./shared.cjs")];',
  );
  const [first, second] = run() as unknown[];
  expect(first).toEqual({ name: "shared.cjs" });
  expect(second).toBe(first);
});

test("a chunk that could not be read is loaded at the next attempt", () => {
  const cache = new CompileCache({ NODE_COMPILE_CACHE: root });
  expect(() => cache.load(join(root, "late.cjs"))).toThrow(/ENOENT/);
  writeFileSync(join(root, "late.cjs"), "module.exports = 7;");
  expect(cache.load(join(root, "late.cjs"))).toBe(7);
});

test("valid bytecode is kept, and that of another source of the same length is replaced", () => {
  expect(run()).toBe(1);
  const [{ ino }, content] = [statSync(cachedFile()), readFileSync(cachedFile())];
  expect([run(), statSync(cachedFile()).ino]).toEqual([1, ino]);
  writeFileSync(join(root, "main.cjs"), "module.exports = () => 2;");
  expect(run()).toBe(2);
  expect(readdirSync(folder)).toHaveLength(1);
  expect(readFileSync(cachedFile())).not.toEqual(content);
});

test.each<[string, (content: Buffer) => Buffer]>([
  ["empty", () => Buffer.alloc(0)],
  ["zeroed", ({ length }) => Buffer.alloc(length)],
  ["truncated", (content) => content.subarray(0, -20)],
  ["overwritten in the middle", (content) => content.fill(255, 80, 120)],
])("a cache file that is %s is replaced", (_, damage) => {
  run();
  const damaged = damage(readFileSync(cachedFile()));
  writeFileSync(cachedFile(), damaged);
  expect(run()).toBe(1);
  expect(readFileSync(cachedFile())).not.toEqual(damaged);
});

test("a folder that other users can write to is not used", () => {
  mkdirSync(folder);
  chmodSync(folder, 0o777);
  expect([run(), readdirSync(folder)]).toEqual([1, []]);
});

test("a symbolic link in place of the folder is not followed", () => {
  mkdirSync(join(root, "elsewhere"), { mode: 0o700 });
  symlinkSync(join(root, "elsewhere"), folder);
  expect([run(), readdirSync(folder)]).toEqual([1, []]);
});

test("chunks load without a cache if it is disabled or can't be created", () => {
  expect(run({ NODE_DISABLE_COMPILE_CACHE: "1" })).toBe(1);
  expect(run({ NODE_COMPILE_CACHE: join(root, "main.cjs") })).toBe(1);
  expect(readdirSync(root)).toEqual(["main.cjs"]);
});
