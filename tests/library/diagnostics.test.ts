/** What an application learns of faults: process warnings if it has no logger, and stacks from the node's thread. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { SharedProcess } from "../support/shared-process.ts";

function start(optionsIn: (folder: string) => object = () => ({})): Promise<SharedProcess> {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-diagnostics-"));
  const child = new SharedProcess({
    coordination: join(folder, "store"),
    partitions: 4,
    hasLogger: false,
    ...optionsIn(folder),
  });
  onTestFinished(async () => {
    await child.kill();
    rmSync(folder, { recursive: true });
  });
  return child.ready();
}

const warningsOf = (child: SharedProcess) => child.run<string[]>("return seen.warnings");

describe("without a logger, one process warning has the remedy", () => {
  const throwing = "() => { throw new Error('unsupported') }";
  const custom = (encode: string) =>
    `cache.namespace("rows", { serializer: { encode: ${encode}, decode: ${throwing} } })`;

  test.each([
    [
      "a row with a promise",
      "cache.getOrSet('user', () => ({ id: Promise.resolve(1) }))",
      /is a promise, which needs await/,
    ],
    [
      "several such rows",
      "cache.getOrSetMany(['a', 'b'], ({ keys }) => new Map(keys.map((key) => [key, /a/])))",
      /RegExp/,
    ],
    ["a value that is too large", "cache.getOrSet('file', () => 'x'.repeat(17e6))", /at most.*Split/],
    [
      "a serializer that can't encode",
      `${custom(throwing)}.getOrSet('key', () => 1)`,
      /"rows".*Error at Object.encode.*onError/,
    ],
    [
      "a serializer that can't decode",
      `${custom("() => Buffer.of(1)")}.getOrSet('key', () => 1)`,
      /same serializer/,
    ],
  ])("for %s", async (_, load, warning) => {
    const child = await start();
    await child.run(`for (let i = 0; i < 6; i++) await ${load}`);
    expect(await warningsOf(child)).toEqual([expect.stringMatching(warning)]);
  });

  test("for a disk that fails on the node's thread", async () => {
    let dir = "";
    const child = await start((folder) => {
      dir = join(folder, "data");
      return { data: { dir } };
    });
    rmSync(dir, { recursive: true, maxRetries: 5 });
    const write = "await cache.set('key', 'x'.repeat(8e6)).catch(() => {}); return seen.warnings.join()";
    await expect.poll(() => child.run(write)).toMatch(/no longer writable.*free space/);
  });
});

describe("the stack of an internal error on the node's thread reaches the application", () => {
  /** Changes the next message to the thread for which `change` returns something. */
  const corrupt = (change: string) => `
    const { postMessage } = MessagePort.prototype;
    MessagePort.prototype.postMessage = function (message) {
      const changed = ${change};
      if (changed) MessagePort.prototype.postMessage = postMessage;
      postMessage.call(this, changed || message);
    };`;

  test("in the log and the warning of a crash", async () => {
    const child = await start(() => ({ hasLogger: true }));
    await child.run(`${corrupt("message.byteLength && message.slice(0, 4)")} await cache.get("key")`);
    const logged = "return seen.lines.find(([{ event }]) => event === 'thread-failed')[0].err.stack";
    expect(await child.run(logged)).toContain("at new RequestReader");
    await expect.poll(() => child.stderr).toContain("at new RequestReader");
  });

  test("in the error of a call", async () => {
    const child = await start();
    const found = await child.run(`
      ${corrupt("message.method === 'status' && { ...message, method: 'missing' }")}
      return cache.status().catch(({ code, stack, cause }) => [code, stack, cause.name])`);
    expect(found).toEqual(["INTERNAL", expect.stringContaining("at NodeServer.receive"), "TypeError"]);
  });
});
