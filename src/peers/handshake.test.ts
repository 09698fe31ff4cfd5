import { createSecretKey } from "node:crypto";
import { describe, expect, it } from "vitest";
import {
  commonVersion,
  decodeHello,
  decodeWelcome,
  encodeHello,
  encodeProof,
  encodeWelcome,
  isValidProof,
  randomBytes,
} from "./handshake.ts";

const secret = createSecretKey(Buffer.alloc(32, 1));
const other = createSecretKey(Buffer.alloc(32, 2));
const a = { id: "a", incarnation: "1" };
const b = { id: "b", incarnation: "2" };
const random = (n: number): Buffer => Buffer.alloc(randomBytes, n);
const said = { clusterName: "p", from: a, to: b, protocols: [2, 4] as const };
const answered = { from: b, protocols: [3, 7] as const };
const hello = encodeHello(secret, said, random(1));
const welcome = encodeWelcome(secret, answered, random(2), hello);

describe("handshake", () => {
  it("authenticates both sides and exchanges their protocol versions", () => {
    expect(decodeHello(secret, "p", hello)).toEqual(said);
    expect(decodeWelcome(secret, welcome, hello)).toEqual(answered);
    expect(isValidProof(secret, encodeProof(secret, hello, welcome), hello, welcome)).toBe(true);
  });

  it("rejects a different secret or cluster name", () => {
    expect(decodeHello(other, "p", hello)).toBeUndefined();
    expect(decodeHello(secret, "q", hello)).toBeUndefined();
    expect(decodeWelcome(other, welcome, hello)).toBeUndefined();
    expect(isValidProof(other, encodeProof(secret, hello, welcome), hello, welcome)).toBe(false);
  });

  it("rejects modified, truncated and extended messages", () => {
    for (let i = 0; i < hello.length; i++) {
      const changed = Buffer.from(hello);
      changed[i] = changed[i]! ^ 1;
      expect(decodeHello(secret, "p", changed)).toBeUndefined();
      expect(decodeHello(secret, "p", hello.subarray(0, i))).toBeUndefined();
    }
    for (let i = 0; i < welcome.length; i++) {
      const changed = Buffer.from(welcome);
      changed[i] = changed[i]! ^ 1;
      expect(decodeWelcome(secret, changed, hello)).toBeUndefined();
    }
    expect(decodeHello(secret, "p", Buffer.concat([hello, Buffer.of(0)]))).toBeUndefined();
  });

  it("rejects a message of the wrong step or from another handshake", () => {
    expect(decodeWelcome(secret, hello, hello)).toBeUndefined();
    expect(decodeHello(secret, "p", welcome)).toBeUndefined();
    expect(isValidProof(secret, welcome.subarray(-32), hello, welcome)).toBe(false);
    const later = encodeHello(secret, said, random(3));
    expect(decodeWelcome(secret, welcome, later)).toBeUndefined();
    const laterWelcome = encodeWelcome(secret, answered, random(4), hello);
    expect(isValidProof(secret, encodeProof(secret, hello, welcome), hello, laterWelcome)).toBe(false);
  });

  it("finds the highest version that both speak", () => {
    expect(commonVersion([2, 3], [2, 2])).toBe(2);
    expect(commonVersion([2, 5], [3, 4])).toBe(4);
    expect(commonVersion([2, 3], [4, 5])).toBeUndefined();
    expect(commonVersion([4, 5], [2, 3])).toBeUndefined();
  });
});
