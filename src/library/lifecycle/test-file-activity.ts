import { keepAlive, type Runtime, systemRuntime } from "../../base/runtime.ts";
import type { NodeHandle } from "../node/node-handle.ts";

/**
 * Stops the cache of a finished test file as the end of a process would. The file's timers keep firing, and their calls
 * must neither reject, which would fail a test of another file, nor keep the runner alive.
 */
export class TestFileActivity {
  /** The runtime for the node's handle. {@link stop} disables its timers and keep-alives. */
  readonly runtime: Runtime = {
    ...systemRuntime,
    after: (delayMs, fn) => systemRuntime.after(delayMs, () => this.#isStopped || fn()),
    keepAlive: () => (this.#isStopped ? ignored : this.#hold()),
  };
  readonly #releases = new Set<() => void>();
  #isStopped = false;

  /** Closes the node. Operations that haven't been sent never settle. */
  async stop(host: { readonly handle: NodeHandle; close(): Promise<void> }): Promise<void> {
    host.handle.execute = ignored;
    await host.close().catch(ignored);
    this.#isStopped = true;
    for (const release of this.#releases) release();
  }

  #hold(): () => void {
    const releaseProcess = keepAlive();
    const release = (): void => {
      if (this.#releases.delete(release)) releaseProcess();
    };
    this.#releases.add(release);
    return release;
  }
}

function ignored(): void {}
