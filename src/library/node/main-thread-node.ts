/**
 * Tells worker threads whether the main thread runs a member of their cluster, so that they can be its clients. Only the
 * main thread learns that the process is ending, so only its node can hand over in time.
 */
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";

export class MainThreadNode {
  /** How many such nodes are running. A worker inherits it only if it is created after the main thread's cache. */
  readonly #count: Int32Array | undefined;

  /** `key` is equal for nodes that can stand in for each other. Other copies of this package use the same. */
  constructor(key: readonly unknown[]) {
    const name = `ringcache.main-thread-node:${JSON.stringify(key)}`;
    if (isMainThread && getEnvironmentData(name) === undefined)
      setEnvironmentData(name, new Int32Array(new SharedArrayBuffer(4)));
    this.#count = getEnvironmentData(name) as Int32Array | undefined;
  }

  /** Always false on the main thread itself. */
  get isRunning(): boolean {
    return !isMainThread && this.#count !== undefined && Atomics.load(this.#count, 0) > 0;
  }

  /** Announces a member that has started, if this is the main thread. */
  announce(closed: Promise<void>): void {
    if (!isMainThread) return;
    Atomics.add(this.#count!, 0, 1);
    void closed.then(() => Atomics.sub(this.#count!, 0, 1));
  }
}
