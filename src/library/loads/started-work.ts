/** Work that a caller may share if it started during that caller's call. Earlier work may have read outdated data. */
export class StartedWork<T> {
  readonly #running = new Map<string, { readonly fromMs: number; readonly work: Promise<T> }>();

  /** The latest work of that name, if it started at or after `sinceMs` on the monotonic clock. */
  since(name: string, sinceMs: number): Promise<T> | undefined {
    const one = this.#running.get(name);
    return one !== undefined && one.fromMs >= sinceMs ? one.work : undefined;
  }

  /** Offers the work until the returned function is called. */
  add(name: string, fromMs: number, work: Promise<T>): () => void {
    const one = { fromMs, work };
    this.#running.set(name, one);
    return () => {
      if (this.#running.get(name) === one) this.#running.delete(name);
    };
  }
}
