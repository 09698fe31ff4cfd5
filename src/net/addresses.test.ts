import { expect, test } from "vitest";
import { clientAddress, formatEnd, isExposed, isLocalClient } from "./addresses.ts";

test.each([
  ["127.0.0.1", true],
  ["::1", true],
  ["::ffff:127.0.0.1", true],
  ["127.0.0.7", true],
  ["10.0.0.5", false],
  ["::ffff:10.0.0.6", false],
  ["fd00::1", false],
  // The client is gone already.
  [undefined, false],
])("a client at %s counts as local: %s", (remoteAddress, isLocal) => {
  expect(isLocalClient({ remoteAddress })).toBe(isLocal);
});

test("a server counts as exposed unless it listens on a loopback address", () => {
  expect(["", "0.0.0.0", "::", "10.0.0.5", "example.com"].map(isExposed)).toEqual(Array(5).fill(true));
  expect(["localhost", "127.0.0.1", "::1"].map(isExposed)).toEqual([false, false, false]);
});

test("IPv6 addresses are formatted in brackets, and IPv4-mapped ones as plain IPv4", () => {
  expect(formatEnd("::ffff:192.0.2.7", 6379)).toBe("192.0.2.7:6379");
  expect(formatEnd("2001:db8::7", 6379)).toBe("[2001:db8::7]:6379");
  expect(formatEnd(undefined, undefined)).toBe("?:0");
  expect(clientAddress({ remoteAddress: "::ffff:192.0.2.7" })).toBe("192.0.2.7");
});
