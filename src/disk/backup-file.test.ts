import { expect, test } from "vitest";
import { type BackupAbout, BackupReader, BackupWriter } from "./backup-file.ts";

const about: BackupAbout = { platform: "p", partitions: 3, release: "1.2.3", atMs: 5 };
const large = Buffer.alloc(1_200_000, "large");

async function written(): Promise<Buffer> {
  const parts: Buffer[] = [];
  const writer = new BackupWriter({
    write: async (bytes) => void parts.push(Buffer.from(bytes)),
    sync: async () => {},
  });
  await writer.begin(about);
  await writer.add(0, 6, Buffer.from("zero"), [Buffer.from("a"), Buffer.from("b")]);
  await writer.add(1, 7, Buffer.from("one"), []);
  await writer.add(2, 8, Buffer.from("two"), [large]);
  await writer.end();
  const file = Buffer.concat(parts);
  expect(writer.sizeBytes).toBe(file.length);
  return file;
}

/** Everything that a reader visits, followed by its error message, if any. */
async function read(file: Buffer): Promise<unknown[]> {
  const seen: unknown[] = [];
  const reader = new BackupReader("x.bak", {
    begin: (found) => seen.push(found),
    partition: ({ partition, atMs, about: text }) => seen.push([partition, atMs, text.toString()]),
    image: (image) => seen.push(image.length > 100 ? image.equals(large) : image.toString()),
  });
  try {
    await reader.read({ read: async (bytes, at) => file.copy(bytes, 0, at) });
  } catch (error) {
    seen.push((error as Error).message);
  }
  return seen;
}

test("a backup file is read back completely and in order", async () => {
  const expected = [about, [0, 6, "zero"], "a", "b", [1, 7, "one"], [2, 8, "two"], true];
  expect(await read(await written())).toEqual(expected);
});

test("a backup file that is truncated or has a flipped bit is always rejected", async () => {
  const file = await written();
  // Every byte of the frame headers and small bodies, and a sample of the large body.
  const places = [
    ...Array(480).keys(),
    ...Array.from({ length: 12 }, (_, i) => 900 + i * 99_000),
    file.length - 1,
  ];
  for (const at of places) {
    const cut = (await read(file.subarray(0, at))).at(-1);
    expect([at, cut]).toEqual([
      at,
      expect.stringMatching(
        /^x\.bak (is not a ringcache backup|is truncated after \d+ bytes: [0-3] of its 3)/,
      ),
    ]);
    const flipped = Buffer.from(file);
    flipped[at]! ^= 1;
    const bad = (await read(flipped)).at(-1);
    expect([at, bad]).toEqual([
      at,
      expect.stringMatching(/^x\.bak (is not a ringcache backup|is damaged|is truncated) ?/),
    ]);
  }
  expect((await read(Buffer.concat([file, Buffer.from("more")]))).at(-1)).toMatch(
    /^x\.bak is truncated after/,
  );
});

test("a backup file from a later release is rejected with that explanation", async () => {
  const parts: Buffer[] = [];
  const writer = new BackupWriter({
    write: async (bytes) => void parts.push(Buffer.from(bytes)),
    sync: async () => {},
  });
  await writer.begin({ ...about, format: 2 } as BackupAbout);
  await writer.end();
  expect((await read(Buffer.concat(parts))).at(-1)).toContain("written by a later release");
});
