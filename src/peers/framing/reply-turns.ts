/**
 * Gives a link's room to the requests that poll for it in their order of arrival. In any other order some would starve, and
 * the caller would have to buffer the later replies of a pipeline.
 */

/** A request that has stopped polling, such as to wait for a lock, blocks the others for this long. */
const absentMsMax = 1_000;

export class ReplyTurns {
  /** In order of the first refusal, with the time until which each blocks later ones. */
  readonly #waiting = new Map<object, number>();

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Whether the request may go ahead. It keeps its place until {@link end}, because it may have more operations. */
  take(request: object, hasRoom: boolean, nowMs: number): boolean {
    const mayGo = hasRoom && this.#isNext(request, nowMs);
    if (!mayGo) this.#waiting.set(request, nowMs + absentMsMax);
    else if (this.#waiting.has(request)) this.#waiting.set(request, nowMs);
    return mayGo;
  }

  end(request: object): void {
    this.#waiting.delete(request);
  }

  #isNext(request: object, nowMs: number): boolean {
    for (const [other, untilMs] of this.#waiting) {
      if (other === request) break;
      if (untilMs > nowMs) return false;
    }
    return true;
  }
}
