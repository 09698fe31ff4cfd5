import { expect, test } from "vitest";
import { flagsToPassOn } from "./thread-flags.ts";

test("a thread gets the permission flags in each of their spellings, and no preloaded module", () => {
  const options = String.raw`-r ./agent.js  --permission --allow-fs-read="/my \"app\"" "--allow-fs-read=/a b" --allow-fs-write=C:\data`;
  const args = [
    "--import",
    "tsx",
    "--allow_fs_write",
    "/my_data",
    "--allow-natives-syntax",
    "--allow-net",
    "--no-allow-net",
  ];
  expect(flagsToPassOn(options, args, true)).toEqual([
    "--permission",
    '--allow-fs-read=/my "app"',
    "--allow-fs-read=/a b",
    String.raw`--allow-fs-write=C:\data`,
    "--allow_fs_write=/my_data",
    "--allow-net",
    "--no-allow-net",
  ]);
});

test("the thread of a process without limits gets only the flags for debugging TLS", () => {
  expect(flagsToPassOn("--permission", ["--tls-keylog", "keys", "--inspect"], false)).toEqual([
    "--tls-keylog=keys",
  ]);
});

test("a thread inherits all flags if the limits may come from elsewhere", () => {
  expect(flagsToPassOn("", [], true)).toBeUndefined();
  expect(flagsToPassOn("", ["--permission", "--experimental-config-file=node.json"], true)).toBeUndefined();
});
