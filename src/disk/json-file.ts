/** Small JSON files with a checksum. They are replaced atomically and never changed in place. */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../base/errors.ts";
import { type Disk, type DiskFile, listIfPresent } from "./disk.ts";

const sizeBytesMax = 64 * 1024 * 1024;

/** Returns undefined if the file is missing. Throws DATA_CORRUPT. */
export async function readJson(disk: Disk, name: string): Promise<unknown> {
  const found = (await listIfPresent(disk, "")).find((file) => file.name === name);
  if (found === undefined) return undefined;
  const file = await disk.open(name, "read");
  const bytes = await readAll(file, found.sizeBytes).finally(() => file.close());
  const [, checksum, text] = /^\{"checksum":(\d+),"content":(.*)\}\n$/s.exec(bytes.toString()) ?? [];
  if (text === undefined || crc32(text) !== Number(checksum)) {
    throw new RingcacheError(
      "DATA_CORRUPT",
      `${disk.location}/${name} is damaged: restore it, or use an empty folder.`,
    );
  }
  return JSON.parse(text);
}

/** The listed size is only a hint, because the folder's holder may have replaced the file since. */
async function readAll(file: DiskFile, listedBytes: number): Promise<Buffer> {
  for (let sizeBytes = listedBytes + 1; ; sizeBytes *= 2) {
    const bytes = Buffer.alloc(Math.min(sizeBytes, sizeBytesMax));
    const length = await file.read(bytes, 0);
    if (length < sizeBytes) return bytes.subarray(0, length);
  }
}

/** Replaces the file durably. `content` must be serializable as JSON. */
export async function writeJson(disk: Disk, name: string, content: unknown): Promise<void> {
  const text = JSON.stringify(content);
  const file = await disk.open(`${name}.new`, "write");
  try {
    await file.write(Buffer.from(`{"checksum":${crc32(text)},"content":${text}}\n`), 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(`${name}.new`, name);
  await disk.syncFolder("");
}
