/**
 * The two small files of a data folder: its identity and the partition map. They hold JSON with a checksum, and are
 * replaced atomically.
 *
 * Every start rewrites them, so their names must not end in `.json`, which makes nodemon restart the application. Releases
 * before 0.6.0 know only such names, so those are used for as long as the cluster can be rolled back.
 */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../base/errors.ts";
import { codeOf, type Disk, type DiskFile, type ListedFile, listIfPresent } from "./disk.ts";

const sizeBytesMax = 64 * 1024 * 1024;

export const stateFileNames = {
  identity: { current: "identity.state", legacy: "identity.json" },
  map: { current: "map.state", legacy: "table.json" },
} as const;

type Kind = keyof typeof stateFileNames;
export type Naming = "current" | "legacy";

export class StateFiles {
  readonly disk: Disk;
  readonly #naming: Record<Kind, Naming> = { identity: "current", map: "current" };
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

  /** Replaces the file durably. A {@link read} under the folder's lock must come first: it finds the names of both files. */
  write(kind: Kind, content: unknown): Promise<void> {
    return this.#inTurn(kind, () => writeJson(this.disk, this.#nameOf(kind), content));
  }

  /**
   * Renames the files, which must both exist for legacy names.
   * Earlier releases refuse a folder without `identity.json`, but accept one without a map. That name therefore
   * disappears first and appears last, so that they can't misread what a crash leaves.
   */
  async rename(to: Naming): Promise<void> {
    const order: Kind[] = to === "current" ? ["identity", "map"] : ["map", "identity"];
    for (const kind of order.filter((each) => this.#naming[each] !== to)) {
      await this.#inTurn(kind, async () => {
        await this.disk.rename(this.#nameOf(kind), stateFileNames[kind][to]);
        this.#naming[kind] = to;
        await this.disk.syncFolder("");
      });
    }
  }

  async #read(kind: Kind): Promise<unknown> {
    const files = new Map((await listIfPresent(this.disk, "")).map((file) => [file.name, file]));
    // This release never leaves both names, so a legacy file beside a current one was written later.
    for (const each of ["identity", "map"] as const)
      this.#naming[each] = files.has(stateFileNames[each].legacy) ? "legacy" : "current";
    const found = files.get(this.#nameOf(kind));
    return found && (await readJson(this.disk, found));
  }

  #nameOf(kind: Kind): string {
    return stateFileNames[kind][this.#naming[kind]];
  }

  /** A write that overlapped a rename would bring the old name back. */
  #inTurn(kind: Kind, change: () => Promise<void>): Promise<void> {
    const changed = this.#changes[kind]?.then(change, change) ?? change();
    this.#changes[kind] = changed;
    return changed;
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
