/**
 * While a `get` or `set` of a `'use cache'` handler is unfinished, Next.js gives its result to every request for that
 * key, without asking the handler or checking the tags. That is harmless for its in-memory cache, but our calls take a
 * round trip, during which the result can expire.
 */
export class CallsInFlight {
  /** For each `get`, the tags that this process has expired since it began. */
  readonly #reads = new Set<Set<string>>();
  /** For each `set`, the function that resolves it. */
  readonly #writes = new Set<() => void>();

  /** Executes `lookUp`, and discards its result if this process expires one of its tags meanwhile. */
  async read<T extends { readonly tags: readonly string[] }>(
    softTags: readonly string[],
    lookUp: () => Promise<T | undefined>,
  ): Promise<T | undefined> {
    const expired = new Set<string>();
    this.#reads.add(expired);
    const result = await lookUp().finally(() => this.#reads.delete(expired));
    const isExpired = (tag: string): boolean => expired.has(tag);
    return result?.tags.some(isExpired) || softTags.some(isExpired) ? undefined : result;
  }

  /** Resolves with `written`, which must not reject, or at the next {@link releaseWrites}. */
  write(written: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      this.#writes.add(resolve);
      void written.then(() => {
        this.#writes.delete(resolve);
        resolve();
      });
    });
  }

  /** Lets the writes finish in the background. Next.js then calls `get`, which waits for them and checks the tags. */
  releaseWrites(): void {
    for (const resolve of this.#writes) resolve();
    this.#writes.clear();
  }

  expire(tags: readonly string[]): void {
    for (const expired of this.#reads) for (const tag of tags) expired.add(tag);
    this.releaseWrites();
  }
}
