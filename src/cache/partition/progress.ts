/** A condition variable for waiting until a partition reaches some state. */
export class Progress {
  readonly #looks = new Set<() => void>();
  #isOver = false;

  /**
   * Resolves to true once `holds` is true, which is checked on every {@link step}. Resolves to false after
   * {@link end}.
   */
  until(holds: () => boolean): Promise<boolean> {
    if (this.#isOver) return Promise.resolve(false);
    if (holds()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const look = (): void => {
        if (!this.#isOver && !holds()) return;
        this.#looks.delete(look);
        resolve(!this.#isOver);
      };
      this.#looks.add(look);
    });
  }

  step(): void {
    if (this.#looks.size > 0) for (const look of [...this.#looks]) look();
  }

  end(): void {
    this.#isOver = true;
    this.step();
  }
}
