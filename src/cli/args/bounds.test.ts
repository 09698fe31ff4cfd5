/** The command line and the library accept the same values. The expected bounds are written out, so that none narrows unnoticed. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { bounds } from "../../config/bounds.ts";
import { sharedCache } from "../../index.ts";
import { checkedConfigOf } from "../../library/node/node-options.ts";
import { parse } from "./parse.ts";

const ranges = {
  partitions: [1, 16_384],
  backups: [0, 3],
  peerPort: [0, 65_535],
  requestDeadlineMs: [1, 600_000],
  heartbeatMs: [10, 60_000],
  leaseMs: [20, 600_000],
  startTimeoutMs: [1, 3_600_000],
  drainTimeoutMs: [0, 3_600_000],
  recoveryWaitMs: [0, 3_600_000],
  readyTimeoutMs: [0, 3_600_000],
  slowLogThresholdMs: [0, 3_600_000],
} as const;
const mebibyte = 1024 ** 2;
const letters = (length: number): string => "x".repeat(length);
const patterns = (length: number): string[] => Array.from({ length }, (_, i) => `${i}:*`);

type Case = [name: string, accepted: unknown[], refused: unknown[]];
const cases: Case[] = [
  ...Object.entries(ranges).map(([name, [min, max]]): Case => [name, [min, max], [min - 1, max + 1]]),
  ["maxMemory", [4 * mebibyte, "90%"], [4 * mebibyte - 1, "91%", "auto"]],
  ["maxBuffers", [32 * mebibyte, "auto", "AUTO"], [32 * mebibyte - 1, 0]],
  ["atticMax", [32 * mebibyte, "auto"], [32 * mebibyte - 1, 0]],
  ["noEvict", [patterns(32), [...patterns(32), "0:*"], [letters(128)]], [patterns(33), [letters(129)]]],
  ["node", ["a", ".a", "a.", "a..b", letters(64)], ["", "a/b", letters(65)]],
  ["platform", ["a", letters(64)], ["", "a.b", letters(65)]],
  ["zone", ["", letters(64)], ["a b", letters(65)]],
  ["machine", ["", letters(253)], ["a b", letters(254)]],
  ["natsDomain", ["", "hub"], ["a.b"]],
  ["natsInboxPrefix", ["", "a.b"], ["a.*"]],
  ["advertiseHost", ["cache.example.", "_cache", "::1"], []],
];

function flagOf(name: string): string {
  return `--${name.replace(/(Ms|Host)$/, "").replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

function checksOf(name: string, value: unknown) {
  const given = { heartbeatMs: 10, leaseMs: 600_000, [name]: value };
  const args = Object.entries(given).map(
    ([key, one]) => `${flagOf(key)}=${one}${key.endsWith("Ms") ? "ms" : ""}`,
  );
  const options: object = name === "atticMax" ? { data: { dir: "unused", [name]: value } } : given;
  return { command: () => parse(args, {}), library: () => checkedConfigOf(options) };
}

test("every option in the table of bounds has a test case", () => {
  const names = Object.keys({ ...bounds.ranges, ...bounds.bytesMin, ...bounds.names });
  expect(cases.map(([name]) => name)).toEqual(expect.arrayContaining(names));
});

test.each(cases)("the command line and the library agree on the bounds of %s", (name, accepted, refused) => {
  for (const value of accepted) {
    const { command, library } = checksOf(name, value);
    expect(command).not.toThrow();
    expect(library).not.toThrow();
  }
  for (const value of refused) {
    const { command, library } = checksOf(name, value);
    expect(command).toThrow(flagOf(name));
    expect(library).toThrow(`${name} must be`);
  }
});

test.each([".a..b.", ".."])('sharedCache runs with the node ID %j and "auto" sizes', async (node) => {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-bounds-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const data = { dir: join(folder, "data"), atticMax: "auto" };
  const cache = sharedCache({
    coordination: join(folder, "store"),
    partitions: 4,
    node,
    maxBuffers: "auto",
    data,
  });
  onTestFinished(() => cache.close());
  await cache.whenJoined();
  await cache.set("key", 1);
  expect(await cache.get("key")).toBe(1);
  expect((await cache.status()).members).toMatchObject([{ id: node }]);
});
