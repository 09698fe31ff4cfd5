import type { Follower } from "./follower.ts";

/** Takes the place of a dropped replica that may still answer reads. No write commits, and no handover ends, until it is removed. */
export class PendingRevocation implements Follower {
  readonly required = true;
  readonly acked = -1;
  readonly isCongested = false;

  write(): void {}

  close(): void {}
}
