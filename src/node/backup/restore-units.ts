/** Turns the images of backup files into units that contain only whole keys, each key once. */

import type { Runtime } from "../../base/runtime.ts";
import type { BackupVisitor } from "../../disk/backup-file.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { Flag } from "../../storage/extension.ts";
import { seedBytes, seedOf } from "../../storage/hash.ts";
import { readImage } from "../../storage/image.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import type { ExportMetadata } from "./exported-partition.ts";
import { type BackupEntry, SplitCollection } from "./split-collection.ts";

/** The entries of one image, or a collection that is too large for one write. */
export type RestoreUnit = readonly BackupEntry[] | SplitCollection;

export interface SavedPartition extends ExportMetadata {
  readonly partition: number;
  readonly atMs: number;
}

/** Receives the partitions of a file, in order. */
export interface UnitSink {
  add(unit: RestoreUnit, of: SavedPartition): void;
  /** Not called if the file is truncated within the partition. */
  end(of: SavedPartition): void;
}

export type KeyFilter = (key: Buffer) => boolean;

/** Accepts each key once. Uses a store because a `Set` is limited to 2^24 elements. */
export function firstOccurrences(runtime: Runtime): KeyFilter {
  const seen = new PartitionStore({ seed: seedOf(runtime.randomBytes(seedBytes)) });
  return (key) => {
    const { size } = seen;
    seen.set(key, noBytes, 0);
    return seen.size > size;
  };
}

/**
 * A collection is emitted only once the file shows that it has no more parts, so a truncated one never is.
 * `filter` doesn't apply to attic replicas that record their ancestry, because the ancestry decides which
 * state wins.
 */
export function unitVisitor(filter: KeyFilter, sink: UnitSink): BackupVisitor {
  let saved: SavedPartition;
  let pending: SplitCollection | undefined;
  const accepts: KeyFilter = (key) => saved.attic !== undefined || filter(key);
  const flush = (): void => {
    if (pending !== undefined && accepts(pending.key))
      sink.add(pending.fitsOneWrite ? [pending.whole()] : pending, saved);
    pending = undefined;
  };
  return {
    partition({ about, partition, atMs }) {
      saved = { ...(JSON.parse(about.toString("utf8")) as ExportMetadata), partition, atMs };
    },
    image(image) {
      const accepted: BackupEntry[] = [];
      readImage(Buffer.from(image), (key, value, expiresAtMs, version, flags) => {
        const entry = { key, value, expiresAtMs, version, flags };
        if (pending?.key.equals(key) === false) flush();
        if ((flags & Flag.fragment) !== 0) {
          pending ??= new SplitCollection(entry);
          pending.add(value);
        } else if (accepts(key)) accepted.push(entry);
      });
      if (accepted.length > 0) sink.add(accepted, saved);
    },
    partitionEnd() {
      flush();
      sink.end(saved);
    },
  };
}
