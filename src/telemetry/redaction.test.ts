import { expect, test } from "vitest";
import { RingcacheError } from "../base/errors.ts";
import { redactedMessageOf } from "./redaction.ts";

const ofDatabase = Object.assign(new Error('no row "secret"\n    at secret'), { code: "23505" });

test.each<[unknown, RegExp]>([
  [ofDatabase, /^Error 23505 at .*redaction\.test\.ts:\d+/],
  ["secret", /^a thrown string$/],
  [new RingcacheError("SAVE_FAILED", "secret", { cause: ofDatabase }), /^SAVE_FAILED: Error 23505 at /],
  [new RingcacheError("FACTORY_TIMEOUT", 'the factory for "a"secret" took too long'), /^FACTORY_TIMEOUT$/],
  [
    new RingcacheError("VALUE_UNDECODABLE", String.raw`"a\"secret" needs { serializer: "string" }`),
    /^"…" needs \{ serializer: "string" \}$/,
  ],
  [new RingcacheError("NOT_READY", 'the cluster "shop" is down'), /^the cluster "shop" is down$/],
])("a redacted error names its cause, but no key (%#)", (thrown, expected) => {
  expect(redactedMessageOf(thrown)).toMatch(expected);
  expect(redactedMessageOf(thrown)).not.toContain("secret");
});
