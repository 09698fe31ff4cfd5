/** Turns the images of backup files into units that contain only whole keys, each key once. */

import type { Runtime } from "../../base/runtime.ts";
import type { ExportedAbout } from "../../cache/exports/exported-partition.ts";
import { type BackupEntry, SplitCollection } from "../../cache/exports/split-collection.ts";
import { noBytes } from "../../cache/keyspace/limits.ts";
import type { BackupVisitor } from "../../disk/backup-file.ts";
import { Flag } from "../../storage/extension.ts";
import { seedBytes, seedOf } from "../../storage/hash.ts";
import { imageWith, readImage } from "../../storage/image.ts";
import { PartitionStore } from "../../storage/partition-store.ts";

export interface RestoreUnit {
  /** An image, or a collection that is too large for one write. */
  readonly content: Buffer | SplitCollection;
  readonly clockOffsetMs: number;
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

/** A collection is emitted only once the file shows that it has no more parts, so a truncated one never is. */
export function unitVisitor(accepts: KeyFilter, emit: (unit: RestoreUnit) => void): BackupVisitor {
  let clockOffsetMs = 0;
  let pending: SplitCollection | undefined;
  const flush = (): void => {
    if (pending !== undefined && accepts(pending.key)) {
      emit({ content: pending.fitsOneWrite ? pending.whole() : pending, clockOffsetMs });
    }
    pending = undefined;
  };
  return {
    partition({ about }) {
      ({ clockOffsetMs } = JSON.parse(about.toString("utf8")) as ExportedAbout);
    },
    image(image) {
      const accepted: BackupEntry[] = [];
      let count = 0;
      readImage(image, (key, value, expiresAtMs, version, flags) => {
        const entry = { key, value, expiresAtMs, version, flags };
        count++;
        if (pending?.key.equals(key) === false) flush();
        if ((flags & Flag.fragment) !== 0) {
          pending ??= new SplitCollection(entry);
          pending.add(value);
        } else if (accepts(key)) accepted.push(entry);
      });
      if (accepted.length === 0) return;
      emit({ content: accepted.length === count ? Buffer.from(image) : imageWith(accepted), clockOffsetMs });
    },
    partitionEnd: flush,
  };
}
