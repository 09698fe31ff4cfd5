/** Counts unanswered operations, so that a node can finish them before it leaves. */
export class InFlight {
  count = 0;
  readonly #onIdle: (() => void)[] = [];

  ended(): void {
    if (--this.count > 0) return;
    while (this.#onIdle.length > 0) this.#onIdle.pop()!();
  }

  /** Resolves when the count reaches zero. Requires a count above zero. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle.push(resolve);
    });
  }
}
