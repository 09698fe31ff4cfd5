import * as fc from "fast-check";
import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { isTemporary, temporaryKey } from "./temporary-key.ts";

test("a temporary key has the slot and prefix of its key, wherever the braces are", async () => {
  const parts = fc.array(fc.constantFrom("{", "}", "a", "\xff", "x".repeat(1_022)));
  await fc.assert(
    fc.property(parts, (texts) => {
      const key = Buffer.from(texts.join(""), "latin1");
      const temporary = temporaryKey(key, systemRuntime);
      expect(slotOf(temporary)).toBe(slotOf(key));
      expect(temporary.indexOf(key.subarray(0, 1_024))).toBe(0);
      expect([isTemporary(key), isTemporary(temporary)]).toEqual([false, true]);
    }),
    { numRuns: 1_000 },
  );
});
