/**
 * Whether this process keeps state in a cache that its database can't restore. Loading an adapter decides that, because
 * an application usually creates its session store only after `bindToProcess`.
 */

/** Shared by all copies of this package. */
const flag = Symbol.for("ringcache.stateful-process");

export function markProcessStateful(): void {
  Reflect.set(globalThis, flag, true);
}

export function isProcessStateful(): boolean {
  return flag in globalThis;
}
