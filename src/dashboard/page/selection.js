// @ts-check
/**
 * The selected node or partition. Hover and focus select temporarily, while a click or a key look-up pins the
 * selection. Every change triggers a redraw.
 */

/** @typedef {{ node?: string, partition?: number }} Target */

export class Selection {
  /** @type {Target} */ #looked = {};
  /** @type {Target} */ #kept = {};
  /** @type {() => void} */ #changed;

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed;
  }

  /** The selected node, or empty if there is none. */
  get node() {
    return this.#looked.node ?? (this.#looked.partition === undefined ? this.#kept.node : undefined) ?? "";
  }

  /** The selected partition, or -1 if there is none. */
  get partition() {
    return (
      this.#looked.partition ?? (this.#looked.node === undefined ? this.#kept.partition : undefined) ?? -1
    );
  }

  /** The pinned node, or empty if there is none. */
  get keptNode() {
    return this.#kept.node ?? "";
  }

  /** @param {Target} target */
  look(target) {
    if (target.node === this.#looked.node && target.partition === this.#looked.partition) return;
    this.#looked = target.partition === -1 ? {} : target;
    this.#changed();
  }

  lookAway() {
    this.look({});
  }

  /** Pins the target, or unpins it if it is already pinned. @param {Target} target */
  keep(target) {
    const isSame = target.node === this.#kept.node && target.partition === this.#kept.partition;
    this.#kept = isSame || target.partition === -1 ? {} : target;
    if (isSame) this.#looked = {};
    this.#changed();
  }

  /** Pins the partition of a key that was looked up. @param {number} partition */
  show(partition) {
    this.#kept = { partition };
    this.#looked = {};
    this.#changed();
  }

  clear() {
    this.#kept = {};
    this.#looked = {};
    this.#changed();
  }
}
