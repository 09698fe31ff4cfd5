/** A condition variable for waiting until a partition reaches some state. */
export class ConditionVariable {
  readonly #checks = new Set<() => void>();
  #isOver = false;

  /**
   * Resolves to true once `holds` is true, which is checked on every {@link step}. Resolves to false after
   * {@link end}.
   */
  until(holds: () => boolean): Promise<boolean> {
    if (this.#isOver) return Promise.resolve(false);
    if (holds()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const check = (): void => {
        if (!this.#isOver && !holds()) return;
        this.#checks.delete(check);
        resolve(!this.#isOver);
      };
      this.#checks.add(check);
    });
  }

  step(): void {
    if (this.#checks.size > 0) for (const check of [...this.#checks]) check();
  }

  end(): void {
    this.#isOver = true;
    this.step();
  }
}
