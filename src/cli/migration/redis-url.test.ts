import { expect, test } from "vitest";
import { parseRedisUrl } from "./redis-url.ts";

test.for([
  ["redis://h", { host: "h", port: 6379, isSecure: false, password: "", database: undefined }],
  ["rediss://[::1]:7000/20", { host: "::1", port: 7000, isSecure: true, database: 20 }],
  ["valkey://secret@h/", { username: "", password: "secret", database: undefined }],
  ["redis://ada:a%40b%25@h:1/0", { username: "ada", password: "a@b%", database: 0 }],
  ["redis://:1/a#b?c@d:%@h", { username: "", password: "1/a#b?c@d:%", host: "h" }],
] as const)("parses the Redis URL %s", ([url, expected]) => {
  expect(parseRedisUrl(url)).toMatchObject(expected);
});

test.for(["http://:secret@h", "redis://ada:secret", "redis://:secret@h:70000", "redis://h?password=secret"])(
  "refuses the Redis URL %s without quoting it",
  (url) => expect(() => parseRedisUrl(url)).toThrow(/^The URL must be (?!.*secret)/),
);
