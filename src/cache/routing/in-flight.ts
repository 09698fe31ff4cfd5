/** Counts unanswered operations, so that a node can finish them before it leaves. */
export class InFlight {
  count = 0;
  #onIdle: (() => void) | undefined;

  ended(): void {
    if (--this.count === 0) this.#onIdle?.();
  }

  /** Resolves when the count reaches zero. Supports one caller, and requires a count above zero. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle = resolve;
    });
  }
}
