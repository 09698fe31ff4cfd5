/** The two ways to apply an undo log: before its changes are replicated, and after. */
import { Span, spanOf } from "../../storage/span.ts";
import { EffectKind } from "./effects.ts";
import { flagsBytes } from "./entry.ts";
import type { Keyspace } from "./keyspace.ts";
import { type Image, UndoLog, UndoMemory } from "./undo-log.ts";

/** A point within the current request. Rolling back to it leaves no trace, because nothing has been replicated yet. */
export class Savepoint {
  readonly #space: Keyspace;
  readonly #log: UndoLog;
  readonly #changes: number;
  readonly #effects: number;

  /** Must be ended with {@link release} or {@link rollBack}, innermost first. */
  constructor(space: Keyspace) {
    this.#space = space;
    this.#log = new UndoLog(space.store, new UndoMemory(), space.undo);
    this.#log.reversals = [];
    this.#changes = space.changes;
    this.#effects = space.effects.length;
    space.undo = this.#log;
  }

  /** Keeps the changes. */
  release(): void {
    this.#space.undo = this.#log.outer;
  }

  /** False if the changes can't be undone; then they all stay. */
  rollBack(): boolean {
    this.release();
    if (!this.#log.isComplete) return false;
    const space = this.#space;
    for (const image of this.#log.images) restore(space, image, image.version);
    for (const { key, place, added, bytes, expiresAtMs, version } of this.#log.reversals!.reverse()) {
      space.store.patch(key.buffer, place, added, bytes, version);
      space.store.touch(key.buffer, expiresAtMs, Number.NEGATIVE_INFINITY, version);
    }
    space.changes = this.#changes;
    space.effects.length = this.#effects;
    return true;
  }
}

/** Undoes replicated changes with a new write. False if the log is incomplete; then nothing changes. */
export function compensate(space: Keyspace, log: UndoLog): boolean {
  if (!log.isComplete) return false;
  for (const image of log.images) {
    const { key, expiresAtMs } = image;
    const flagged = image.isInvalidated ? undefined : image.flagged;
    restore(space, { ...image, flagged }, space.version);
    if (flagged === undefined) space.changed(EffectKind.delete, key, new Span(), 0);
    else space.changed(EffectKind.setFlagged, key, spanOf(flagged), expiresAtMs);
  }
  return true;
}

/** Leaves a collection's fragments alone: those that changed have images of their own. */
function restore({ store }: Keyspace, { key, flagged, expiresAtMs }: Image, version: number): void {
  if (flagged === undefined) store.drop(key);
  else store.set(key.buffer, flagged.subarray(flagsBytes), expiresAtMs, version, flagged.readUInt32BE(0));
}
