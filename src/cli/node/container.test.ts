import { expect, test } from "vitest";
import { buffersBytesOf } from "../../net/buffer-budget.ts";
import { containerBytesFor, defaultMaxBuffersBytes, defaultMaxMemoryBytes } from "./container.ts";

const mebibyte = 1024 * 1024;

function defaultsOf(containerMb: number): [number, number] {
  const given = defaultMaxBuffersBytes(containerMb * mebibyte);
  const memoryBytes = defaultMaxMemoryBytes(containerMb * mebibyte, given);
  return [memoryBytes, buffersBytesOf(given, memoryBytes)];
}

test.each([
  [256, 16, 32],
  [384, 54, 64],
  [512, 134, 64],
  [768, 367, 91],
  [1_024, 512, 128],
])("a server in %i MiB defaults to %i MiB of entries and %i MiB of buffers", (containerMb, ...limitsMb) => {
  expect(defaultsOf(containerMb).map((bytes) => Math.floor(bytes / mebibyte))).toEqual(limitsMb);
});

test("the defaults fit the sizing formula in every container from 250 MiB", () => {
  for (let mb = 250; mb < 8_192; mb++)
    expect(containerBytesFor(...defaultsOf(mb))).toBeLessThanOrEqual(mb * mebibyte);
});

test("the default leaves room for configured buffers, or refuses them", () => {
  expect(defaultMaxMemoryBytes(1_024 * mebibyte, 512 * mebibyte)).toBeLessThan(200 * mebibyte);
  expect(() => defaultMaxMemoryBytes(512 * mebibyte, 400 * mebibyte)).toThrow("needs at least 608 MiB");
});
