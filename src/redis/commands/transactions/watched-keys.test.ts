import { expect, test } from "vitest";
import { WatchedKeys } from "./watched-keys.ts";

test.each([1, 65, 16_383, 16_384])("a watched binary key of %i bytes keeps its first version", (length) => {
  const key = Buffer.alloc(length, "ff002c", "hex");
  const version = [Number.MAX_SAFE_INTEGER, 3];
  const watched = new WatchedKeys();
  watched.add(key, version);
  const { sizeBytes } = watched;
  watched.add(key, [9, 9]);
  expect(watched).toMatchObject({ size: 1, sizeBytes });
  expect(watched.reader()(0)).toEqual({ key, version });
});
