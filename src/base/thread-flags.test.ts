import { expect, test } from "vitest";
import { flagsToPassOn } from "./thread-flags.ts";

const limits = { folder: "/app", has: () => true };

test("a thread gets the permission flags in each of their spellings, and no preloaded module", () => {
  const options = String.raw`-r ./agent.js  --permission --allow-fs-read="/my \"app\"" "--allow-fs-read=/a b" --allow-fs-write=./a\b`;
  const args = ["--import", "tsx", "--allow_fs_write", "/my_data", "--allow-natives-syntax", "--allow-net"];
  expect(flagsToPassOn(options, args, limits)).toEqual([
    "--permission",
    '--allow-fs-read=/my "app"',
    "--allow-fs-read=/a b",
    String.raw`--allow-fs-write=/app/a\b`,
    "--allow-fs-write=/my_data",
    "--allow-net",
  ]);
});

test("the thread of a process without limits gets only the flags for debugging TLS", () => {
  expect(flagsToPassOn("--permission", ["--tls-keylog", "keys", "--inspect"])).toEqual(["--tls-keylog=keys"]);
});

test("a thread inherits all flags if the limits may come from elsewhere", () => {
  expect(flagsToPassOn("", [], limits)).toBeUndefined();
  expect(flagsToPassOn("", ["--permission", "--experimental-config-file=node.json"], limits)).toBeUndefined();
});

test.each(["--allow-fs-write=*", "--allow-fs-read=data", "--allow-net"])(
  "%s is refused if the process lacks it",
  (flag) => {
    expect(() => flagsToPassOn(flag, ["--permission"], { ...limits, has: () => false })).toThrow(
      "doesn't have",
    );
  },
);
