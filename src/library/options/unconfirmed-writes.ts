/** Counts the writes that have no result yet, because an exiting process would never see their promises reject. */
export class UnconfirmedWrites {
  onBegin: (() => void) | undefined;
  pending = 0;
  failed = 0;

  began(): void {
    this.pending++;
    this.onBegin?.();
  }

  ended(hasFailed: boolean): void {
    this.pending--;
    if (hasFailed) this.failed++;
  }
}
