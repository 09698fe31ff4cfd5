import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { partsOf, Reassembler } from "./legacy-multipart.ts";

test.each([0, 1, 2])("a message that loses part %i is dropped, and an interleaved one arrives", (lost) => {
  const whole = Buffer.alloc(3_000_000, "whole");
  const broken = [...partsOf(Buffer.alloc(3_000_000, "broken"), systemRuntime)];
  const parts = [...partsOf(whole, systemRuntime)].flatMap((part, i) =>
    i === lost ? [part] : [part, broken[i]!],
  );
  const reassembler = new Reassembler(systemRuntime);
  expect(parts.flatMap((part) => reassembler.receive(part)?.equals(whole) ?? [])).toEqual([true]);
});
