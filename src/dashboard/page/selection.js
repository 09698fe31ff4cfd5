// @ts-check
/**
 * The selected node or partition. Hover and focus select temporarily, while a click or a key look-up pins the
 * selection. Every change triggers a redraw.
 */

/** @typedef {{ node?: string, partition?: number }} Target */

export class Selection {
  /** @type {Target} */ #hovered = {};
  /** @type {Target} */ #pinned = {};
  /** @type {() => void} */ #changed;

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed;
  }

  /** The selected node, or empty if there is none. */
  get node() {
    return (
      this.#hovered.node ?? (this.#hovered.partition === undefined ? this.#pinned.node : undefined) ?? ""
    );
  }

  /** The selected partition, or -1 if there is none. */
  get partition() {
    return (
      this.#hovered.partition ?? (this.#hovered.node === undefined ? this.#pinned.partition : undefined) ?? -1
    );
  }

  /** The pinned node, or empty if there is none. */
  get pinnedNode() {
    return this.#pinned.node ?? "";
  }

  /** @param {Target} target */
  hover(target) {
    if (target.node === this.#hovered.node && target.partition === this.#hovered.partition) return;
    this.#hovered = target.partition === -1 ? {} : target;
    this.#changed();
  }

  unhover() {
    this.hover({});
  }

  /** Pins the target, or unpins it if it is already pinned. @param {Target} target */
  togglePin(target) {
    const isSame = target.node === this.#pinned.node && target.partition === this.#pinned.partition;
    this.#pinned = isSame || target.partition === -1 ? {} : target;
    if (isSame) this.#hovered = {};
    this.#changed();
  }

  /** Pins the partition of a key that was looked up. @param {number} partition */
  show(partition) {
    this.#pinned = { partition };
    this.#hovered = {};
    this.#changed();
  }

  clear() {
    this.#pinned = {};
    this.#hovered = {};
    this.#changed();
  }
}
