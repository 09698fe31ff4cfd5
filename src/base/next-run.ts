import { inNeutralContext } from "./neutral-context.ts";

/** Runs work one call at a time. Callers share a run only until it starts, so each gets one that starts after its call. */
export class NextRun<T> {
  /** The run that was requested last. */
  latest: Promise<T> | undefined;
  readonly #work: () => Promise<T>;
  #isQueued = false;

  constructor(work: () => Promise<T>) {
    this.#work = work;
  }

  request(): Promise<T> {
    if (this.#isQueued) return this.latest!;
    const run = (): Promise<T> => {
      this.#isQueued = false;
      return inNeutralContext(this.#work);
    };
    this.#isQueued = true;
    this.latest = (this.latest ?? Promise.resolve()).then(run, run);
    return this.latest;
  }
}
