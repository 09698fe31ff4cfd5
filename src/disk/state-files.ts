/**
 * The two small files of a data folder: its identity and the partition map. They hold JSON with a checksum, and are
 * replaced atomically.
 *
 * Every start rewrites them, so their names must not end in `.json`, which makes nodemon restart the application.
 */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../base/errors.ts";
import { codeOf, type Disk, type DiskFile, type ListedFile, listIfPresent } from "./disk.ts";

const sizeBytesMax = 64 * 1024 * 1024;

/** `former`: the name below feature level 6. */
const names = {
  identity: { current: "identity.state", former: "identity.json" },
  map: { current: "map.state", former: "table.json" },
} as const;

type Kind = keyof typeof names;

export class StateFiles {
  readonly disk: Disk;
  readonly #changes: Partial<Record<Kind, Promise<void>>> = {};

  constructor(disk: Disk) {
    this.disk = disk;
  }

  /** Returns undefined if the file is missing. Needs no lock. Throws DATA_CORRUPT. */
  async read(kind: Kind): Promise<unknown> {
    try {
      return await this.#read(kind);
    } catch (error) {
      if (codeOf(error) !== "ENOENT") throw error;
      // The folder's holder has renamed the file since it was listed.
      return await this.#read(kind);
    }
  }

  /** Replaces the file durably, after any earlier write. {@link convert} must come first. */
  write(kind: Kind, content: unknown): Promise<void> {
    const write = (): Promise<void> => writeJson(this.disk, names[kind].current, content);
    this.#changes[kind] = this.#changes[kind]?.then(write, write) ?? write();
    return this.#changes[kind];
  }

  /**
   * Gives the files their current names. Needs the folder's lock. The identity comes first, because releases that know only
   * the former names refuse a folder without it, but would accept one without a map.
   */
  async convert(): Promise<void> {
    const files = await listIfPresent(this.disk, "");
    for (const { current, former } of [names.identity, names.map]) {
      if (!files.some(({ name }) => name === former)) continue;
      await this.disk.rename(former, current);
      await this.disk.syncFolder("");
    }
  }

  async #read(kind: Kind): Promise<unknown> {
    const files = new Map((await listIfPresent(this.disk, "")).map((file) => [file.name, file]));
    // A conversion never leaves both names, so a former one beside a current one was written later.
    const found = files.get(names[kind].former) ?? files.get(names[kind].current);
    return found && (await readJson(this.disk, found));
  }
}

async function readJson(disk: Disk, { name, sizeBytes }: ListedFile): Promise<unknown> {
  const file = await disk.open(name, "read");
  const bytes = await readAll(file, sizeBytes).finally(() => file.close());
  const [, checksum, text] = /^\{"checksum":(\d+),"content":(.*)\}\s*$/s.exec(bytes.toString()) ?? [];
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

async function writeJson(disk: Disk, name: string, content: unknown): Promise<void> {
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
