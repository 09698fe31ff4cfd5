/** Lets a hook save and load whole entries, in the format of `ringcache backup`. Both directions stream. */
import { RingcacheError } from "../base/errors.ts";
import { described } from "../config/options.ts";
import { thisRelease } from "../config/release.ts";
import { BackupReader, BackupWriter } from "../disk/backup-file.ts";
import { isFailure } from "../engine/results/result.ts";
import { imageWith } from "../storage/image.ts";
import { Verdict } from "../storage/invalidations.ts";
import { keyOf } from "../storage/span.ts";
import { type ExportMetadata, imagesOf } from "./backup/exported-partition.ts";
import { type ImportOptions, type ImportTarget, importBatch, writeOf } from "./backup/import.ts";
import { type RestoreUnit, type SavedPartition, unitVisitor } from "./backup/restore-units.ts";
import { type BackupEntry, isExpired, SplitCollection } from "./backup/split-collection.ts";
import type { HookAccess } from "./hook-access.ts";
import { markerKey } from "./partition-host/load-marker.ts";
import type { Done } from "./protocol/answers.ts";

/** Yields the bytes of a backup of one partition. Throws like {@link HookAccess.dataOf}. */
export async function* backupOf(access: HookAccess, partition: number): AsyncGenerator<Buffer, void> {
  const { store, lsn, clockOffsetMs } = access.dataOf(partition);
  const atMs = access.runtime.wallMs();
  // A backup has no markers, so it must not have the entries that they hide.
  const isLive = (entry: BackupEntry): boolean =>
    !isExpired(entry, atMs + clockOffsetMs) &&
    store.verdictOf(keyOf(entry.key)) === Verdict.alive &&
    !entry.key.equals(markerKey);
  const written: Buffer[] = [];
  const writer = new BackupWriter({
    write: async (bytes) => void written.push(Buffer.from(bytes)),
    sync: async () => {},
  });
  const { platform } = access.ring.config;
  await writer.begin({ platform, partitions: 1, release: thisRelease.release, atMs });
  const about: ExportMetadata = { lsn, entries: store.size - store.fragments, clockOffsetMs };
  const images = imagesOf(store, isLive);
  for await (const _ of writer.addInSteps(partition, atMs, Buffer.from(JSON.stringify(about)), images)) {
    yield* written.splice(0);
    await access.pause(partition);
  }
  // A partition that was lost during the last step has looked empty.
  access.dataOf(partition);
  await writer.end();
  yield* written;
}

/**
 * Stores the live entries that belong to the hook's partitions, and returns their number. `backup` is bytes, or an iterable or
 * stream of them. Throws OPTION_INVALID, and like `BackupReader.read` and {@link HookAccess.execute}.
 */
export async function restoreBackup(access: HookAccess, backup: unknown): Promise<number> {
  access.requireWritable();
  const units: [RestoreUnit, SavedPartition][] = [];
  let stored = 0;
  const storeUnits = async (): Promise<void> => {
    for (const [unit, saved] of units.splice(0)) stored += await storeUnit(access, unit, saved);
  };
  const chunks = chunksOf(backup);
  const fill = fillerOf(chunks);
  // The reader would take an error for an unreadable block of a disk.
  const failures: unknown[] = [];
  const read = (bytes: Uint8Array): Promise<number> =>
    storeUnits()
      .then(() => fill(bytes))
      .catch((error: unknown) => {
        failures.push(error);
        return 0;
      });
  const visitor = unitVisitor(() => true, { add: (...unit) => units.push(unit), end() {} });
  await new BackupReader("The backup", visitor)
    .read({ read })
    .catch((error: unknown) => failures.push(error));
  await chunks.return();
  if (failures.length > 0) throw failures[0];
  await storeUnits();
  return stored;
}

async function* chunksOf(backup: unknown): AsyncGenerator<Uint8Array, void> {
  const isChunked = Symbol.asyncIterator in Object(backup) || Symbol.iterator in Object(backup);
  const isWhole = !isChunked || backup instanceof Uint8Array || typeof backup === "string";
  for await (const chunk of isWhole ? [backup] : (backup as AsyncIterable<unknown>)) {
    if (!(chunk instanceof Uint8Array)) {
      const type = typeof chunk === "string" ? "a string" : described(chunk);
      throw new RingcacheError(
        "OPTION_INVALID",
        `backup must be a Buffer or an iterable of them, not ${type}`,
      );
    }
    yield chunk;
  }
}

/** Returns a function that fills a buffer with the next bytes, and returns how many there were. */
function fillerOf(chunks: AsyncIterator<Uint8Array, void>): (bytes: Uint8Array) => Promise<number> {
  let rest: Uint8Array = new Uint8Array();
  return async (bytes) => {
    for (let length = 0; ;) {
      const part = rest.subarray(0, bytes.length - length);
      bytes.set(part, length);
      length += part.length;
      rest = rest.subarray(part.length);
      const next = length < bytes.length ? await chunks.next() : undefined;
      if (next === undefined || next.done === true) return length;
      rest = next.value;
    }
  };
}

async function storeUnit(access: HookAccess, unit: RestoreUnit, saved: SavedPartition): Promise<number> {
  const nowMs = access.runtime.wallMs() + saved.clockOffsetMs;
  let stored = 0;
  let hasPaused = false;
  for (const entry of unit instanceof SplitCollection ? [unit] : unit) {
    const partition = access.partitionOf(entry.key);
    if (partition === undefined || isExpired(entry, nowMs)) continue;
    if (!hasPaused || access.isCongested(partition)) await access.pause(partition);
    hasPaused = true;
    const shiftMs = Math.round(access.dataOf(partition).clockOffsetMs - saved.clockOffsetMs);
    const options = { nowMs, shiftMs, replace: true };
    if (entry instanceof SplitCollection) stored += await storeCollection(access, partition, entry, options);
    else {
      const result = access.execute(partition, writeOf(entry, options));
      if (isFailure(result))
        throw new RingcacheError("DATA_CORRUPT", `The backup is invalid: ${result.failure}`);
      stored++;
    }
  }
  return stored;
}

/** Returns 0 if the collection was evicted before it was complete. */
async function storeCollection(
  access: HookAccess,
  partition: number,
  collection: SplitCollection,
  options: ImportOptions,
): Promise<number> {
  const target: ImportTarget = {
    partitionCount: access.ring.map.assignments.length,
    owner: () => ({ partition }),
    execute: (request, done) =>
      void access
        .pause(partition)
        .then(() => done(undefined, access.execute(partition, request), ""))
        .catch((error) => (done as Done)(error, null, "")),
  };
  const id = access.runtime.randomBytes(8).toString("hex");
  let stored = 0;
  for (const { part, isLast } of collection.batches()) {
    const count = isLast ? collection.count : undefined;
    stored += (await importBatch(target, imageWith([part]), { ...options, id, count })).stored;
  }
  return stored;
}
