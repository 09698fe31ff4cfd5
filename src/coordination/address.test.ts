import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { parseStoreAddress } from "./address.ts";

const parse = (text: string) => parseStoreAddress(text, "coordination");

test.each([
  [".ringcache", resolve(".ringcache")],
  ["./.ringcache/", resolve(".ringcache")],
  [" var/cache \r\n", resolve("var/cache")],
  ['"./my cache"', resolve("my cache")],
  ["./nats", resolve("nats")],
  ["/srv/app@2/100%,a=b:c", "/srv/app@2/100%,a=b:c"],
  ["~/.ringcache", join(homedir(), ".ringcache")],
  ["file:///var/my%20cache", "/var/my cache"],
])("the coordination address %j is parsed as a folder", (text, path) => {
  expect(parse(text)).toEqual({ kind: "folder", path });
});

test.each([
  ["nats://a:4222,nats://b:4222", "nats", "nats://a:4222,nats://b:4222"],
  ["TLS://a", "nats", "TLS://a"],
  ["postgres://u:p@h/db", "postgres", "postgres://u:p@h/db"],
  ["'postgresql:///db?host=/run'\n", "postgres", "postgresql:///db?host=/run"],
])("the coordination address %j is parsed as a %s URL", (text, kind, url) => {
  expect(parse(text)).toEqual({ kind, url });
});

test.each([
  ["", "it is empty"],
  ['""', "it is empty"],
  ["mysql://root:hunter2@db/app", "mysql:// is not supported"],
  ["redis://:hunter2@localhost", "redis:// is not supported"],
  ["jdbc:postgresql://db/app?password=hunter2", "jdbc:postgresql:// is not supported"],
  ["prisma+postgres://localhost/?api_key=hunter2", "prisma+postgres:// is not supported"],
  ["file://host/share", "its file URL is invalid"],
  ["localhost:4222", "without such a scheme"],
  ["localhost", "without such a scheme"],
  ["db.example.com/app", "without such a scheme"],
  ["false", "without such a scheme"],
  ["/srv/$".concat("{APP}/cache"), "not set or expanded"],
  ["10.0.0.7", "without such a scheme"],
  ["postgres:/user:hunter2@db/app", "without such a scheme"],
  ["postgres//db/app", "without such a scheme"],
  ["//user:hunter2@db/app", "without such a scheme"],
  ["DATABASE_URL=postgres://user:hunter2@db/app", "without such a scheme"],
  ["host=db password=hunter2", "without such a scheme"],
  ["file:./dev.db", "without such a scheme"],
  ["$DATABASE_URL", "not set or expanded"],
  ["%DATABASE_URL%", "not set or expanded"],
  ["undefined", "not set or expanded"],
  ["undefined/.ringcache", "not set or expanded"],
  ["./a\0b", "control character"],
])(
  "the coordination address %j is rejected instead of used as a folder, and the error does not echo it",
  (text, cause) => {
    expect(() => parse(text)).toThrow(
      expect.objectContaining({ code: "OPTION_INVALID", message: expect.stringContaining(cause) }),
    );
    expect(() => parse(text)).not.toThrow("hunter2");
  },
);
