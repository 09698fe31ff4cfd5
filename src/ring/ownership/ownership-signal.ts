/** The signal that lasts while the application has a partition's state, and may work on it. */
import { setMaxListeners } from "node:events";
import { RingcacheError } from "../../base/errors.ts";

export class OwnershipSignal {
  /** Whether a hook has asked for the signal. Only another `onOwn` can restart the work that its abort ends. */
  isUsedByHook = false;
  #controller: AbortController | undefined;
  #hasEnded = false;

  /** Created on demand, because most partitions belong to caches without hooks. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      // Each key may have a listener.
      setMaxListeners(0, this.#controller.signal);
      if (this.#hasEnded) this.end();
    }
    return this.#controller.signal;
  }

  end(): void {
    this.#hasEnded = true;
    this.#controller?.abort(new RingcacheError("CLOSED", "this node has given up the partition"));
  }

  /** A new signal if this one has ended. */
  renewed(): OwnershipSignal {
    return this.#hasEnded ? new OwnershipSignal() : this;
  }
}
