import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { RingcacheError } from "../../base/errors.ts";
import { entryOptionsOf, keyOfPath, keyOfPlainTail, keyOfQuery, newSetBody, setOfBody } from "./request.ts";

function codeOf(run: () => unknown): string {
  try {
    run();
  } catch (thrown) {
    if (thrown instanceof RingcacheError) return thrown.code;
    throw thrown;
  }
  return "none";
}

function setText(text: string): ReturnType<typeof setOfBody> {
  const body = newSetBody();
  body.add(Buffer.from(text));
  return setOfBody(body, "");
}

const set = (fields: object): ReturnType<typeof setOfBody> => setText(JSON.stringify(fields));

describe("keyOfQuery", () => {
  it.each([
    ["key=a", "a"],
    ["Key=a", "a"],
    ["Key=b&key=a", "a"],
    ["key=a+b", "a b"],
    ["key=a%2Bb%20c", "a+b c"],
    ["key=a%00b", "a\0b"],
    ["key=100%25", "100%"],
    ["key=a=b", "a=b"],
    ["key=a/b?c#d", "a/b?c#d"],
    ["key=%F0%9F%98%80", "😀"],
    ["key=\xc3\xa9", "é"],
    ["other=1&key=a&more=2", "a"],
    ["key=a&key=b", "a"],
    ["%6Bey=a", "a"],
    ["&&key=a&", "a"],
  ])("parses %j as %j", (query, key) => {
    expect(keyOfQuery(query).toString("utf8")).toBe(key);
  });

  it.each([
    ["", "KEY_MISSING"],
    ["key", "KEY_MISSING"],
    ["key=", "KEY_MISSING"],
    ["key=&key=a", "KEY_MISSING"],
    ["xkey=a", "KEY_MISSING"],
    ["key=%", "URL_INVALID"],
    ["key=%4", "URL_INVALID"],
    ["key=%zz", "URL_INVALID"],
    ["key=%4&x=1", "URL_INVALID"],
    ["key=a&x=%", "URL_INVALID"],
    ["key=%FF", "URL_INVALID"],
    ["key=%C0%80", "URL_INVALID"],
    ["key=%ED%A0%80", "URL_INVALID"],
    ["key=\xe9", "URL_INVALID"],
  ])("refuses %j: %s", (query, code) => {
    expect(codeOf(() => keyOfQuery(query))).toBe(code);
  });

  it("decodes keys encoded by URLSearchParams and encodeURIComponent", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary", minLength: 1 }), (key) => {
        expect(keyOfQuery(new URLSearchParams({ key }).toString()).toString("utf8")).toBe(key);
        expect(keyOfQuery(`key=${encodeURIComponent(key)}`).toString("utf8")).toBe(key);
      }),
    );
  });

  it("accepts a key of 64 KiB and rejects one byte more", () => {
    const query = `key=${"%61".repeat(65536)}`;
    expect(keyOfQuery(query).length).toBe(65536);
    expect(codeOf(() => keyOfQuery(`${query}a`))).toBe("KEY_TOO_LONG");
  });
});

describe("keyOfPath", () => {
  it("accepts any bytes, percent-encoded or literal", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1 }), (key) => {
        const path = [...key].map((byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
        expect(keyOfPath(`/entries/${path}`, 9)).toEqual(Buffer.from(key));
      }),
    );
    expect(keyOfPath("/entries/a/b+c//", 9).toString()).toBe("a/b+c//");
  });

  it.each([
    ["", "KEY_MISSING"],
    ["a%", "URL_INVALID"],
    ["%0", "URL_INVALID"],
    ["k".repeat(65_537), "KEY_TOO_LONG"],
  ])("refuses %.10j: %s", (path, code) => {
    expect(codeOf(() => keyOfPath(path, 0))).toBe(code);
  });
});

describe("entryOptionsOf", () => {
  it.each([
    ["", 0],
    ["ttl=0", 0],
    ["tag=1&TTL=1.5", -1_500],
  ])("%j is the expiry %j", (query, expiresAtMs) => {
    expect(entryOptionsOf(query).expiry ?? 0).toBe(expiresAtMs);
  });

  it.each([
    ["expire=60", "FIELD_INVALID"],
    ["ttl=", "FIELD_INVALID"],
    ["ttl=1x", "FIELD_INVALID"],
    ["ttl=NaN", "FIELD_INVALID"],
    ["ttl=-1", "TTL_INVALID"],
    ["ttl=99999999999999", "TTL_INVALID"],
    ["ttl=%", "URL_INVALID"],
  ])("refuses %j: %s", (query, code) => {
    expect(codeOf(() => entryOptionsOf(query))).toBe(code);
  });
});

describe("keyOfPlainTail", () => {
  it("agrees with keyOfQuery whenever it returns a key", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary-ascii" }), (text) => {
        const key = keyOfPlainTail(`/get?key=${text}`, 9);
        if (key !== undefined) expect(key).toEqual(keyOfQuery(`key=${text}`));
      }),
    );
  });

  it.each(["", "a%20b", "a+b", "a&b", "\xc3\xa9"])("leaves %j to keyOfQuery", (text) => {
    expect(keyOfPlainTail(`/get?key=${text}`, 9)).toBeUndefined();
  });
});

describe("setOfBody", () => {
  it.each([
    [undefined, 0],
    [0, 0],
    [-0, 0],
    [1, -1_000],
    [0.5, -500],
    [1.1, -1_100],
    [1e-9, -1],
    [Number.MIN_VALUE, -1],
  ])("a ttl of %j is the expiry %j", (ttl, expiresAtMs) => {
    expect(set({ key: "k", value: "v", ttl }).options.expiry).toBe(expiresAtMs);
  });

  it("rejects a timestamp as the TTL", () => {
    expect(set({ key: "k", value: "v", ttl: 1e9 - 1 }).options.expiry).toBe(1_000 - 1e12);
    expect(codeOf(() => set({ key: "k", value: "v", ttl: 1e9 }))).toBe("TTL_INVALID");
  });

  it("keeps an empty value and refuses unknown fields", () => {
    const { key, value } = set({ key: "k", value: "" });
    expect(() => set({ key: "k", value: "", expire: 60 })).toThrow(
      '"expire" is unknown. Valid names: key, value, ttl',
    );
    expect([key.toString(), value.length]).toEqual(["k", 0]);
  });

  it("does not read fields from __proto__", () => {
    expect(codeOf(() => setText('{"__proto__":{"key":"k","value":"v"}}'))).toBe("FIELD_INVALID");
  });
});
