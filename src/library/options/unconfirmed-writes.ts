/** Counts the writes that have no result yet, because an exiting process would never see their promises reject. */
export class UnconfirmedWrites {
  onBegin: (() => void) | undefined;
  pending = 0;
  failed = 0;

  began(count = 1): void {
    this.pending += count;
    this.onBegin?.();
  }

  ended(hasFailed: boolean, count = 1): void {
    this.pending -= count;
    if (hasFailed) this.failed += count;
  }
}
