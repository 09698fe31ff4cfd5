/** Counts unanswered operations, so that a node can finish them before it leaves. */
export class InFlight {
  count = 0;
  #onIdle: (() => void) | undefined;

  ended(): void {
    if (--this.count === 0) this.#onIdle?.();
  }

  /** For one caller, while some are unanswered. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle = resolve;
    });
  }
}
