/** The command line and the library accept the same values. The expected bounds are written out, so that none narrows unnoticed. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { bounds } from "../../config/bounds.ts";
import { createCache, Embedded, sharedCache } from "../../index.ts";
import { checkedConfigOf } from "../../library/node/node-options.ts";
import { joinRing } from "../../ring/index.ts";
import { memberOptionNames, memberOptionsOf } from "../../ring/member-options.ts";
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

/** Every public member of any entry point whose name says that it takes milliseconds. */
const publicApi = readFileSync(new URL("../../../tests/package/public-api.txt", import.meta.url), "utf8");
const millisecondNames = [...new Set(publicApi.match(/\b\w+Ms\b/g))] as (keyof typeof ranges)[];

test("the public types list the same millisecond options as the table of bounds", () => {
  const bounded = Object.keys(bounds.ranges).filter((name) => name.endsWith("Ms"));
  expect(millisecondNames.toSorted()).toEqual(bounded.sort());
});

test.each(millisecondNames)("%s takes a duration as it takes its milliseconds", (name) => {
  const configWith = (value: unknown) => {
    const given = { heartbeatMs: 10, leaseMs: 600_000, [name]: value };
    return checkedConfigOf(memberOptionsOf(given, memberOptionNames, "sharedCache"));
  };
  const [min, max] = ranges[name];
  // 4.03 * 1000 is slightly above 4030.
  const accepted = { "4.03s": 4_030, "1 min": 60_000, [`${min}ms`]: min, [`${max / 1_000}s`]: max };
  for (const [text, ms] of Object.entries(accepted)) expect(configWith(text)).toEqual(configWith(ms));
  const rule = `${name} must be a whole number from ${min} to ${max} milliseconds, or a duration such as "3s" in that range`;
  expect(() => configWith(`${max + 1}ms`)).toThrow(`${rule}, not ${max + 1}`);
  for (const text of ["soon", "", "3000", "-1s"])
    expect(() => configWith(text)).toThrow(`${rule}, not "${text}"`);
});

test("createCache and joinRing convert durations", async () => {
  const options = { partitions: 4, heartbeatMs: "0.5s", leaseMs: "4s" } as const;
  await using cache = await createCache({ ...options, coordination: new Embedded() });
  const ring = await joinRing({ ...options, coordination: new Embedded() });
  onTestFinished(() => ring.close());
  for (const { config } of [cache.node.ring, ring])
    expect(config).toMatchObject({ heartbeatMs: 500, leaseMs: 4_000 });
});

test("sharedCache starts its thread with a duration, which equals the milliseconds of a later call", async () => {
  const coordination = mkdtempSync(join(tmpdir(), "ringcache-bounds-"));
  onTestFinished(() => rmSync(coordination, { recursive: true, force: true }));
  await using cache = sharedCache({ coordination, partitions: 4, leaseMs: "4s" });
  await cache.whenJoined();
  await sharedCache({ coordination, leaseMs: 4_000 }).close();
  expect(() => sharedCache({ coordination, leaseMs: "5s" })).toThrow("can't change leaseMs");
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
