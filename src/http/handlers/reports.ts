/** What a node tells of itself, as text. To make it may take milliseconds: so that is done once for all who ask in a turn. */

import type { Runtime } from "../../base/runtime.ts";
import type { CacheService } from "../../cache/cache-service.ts";

type Report = () => Promise<string>;

export class Reports {
  readonly stats: Report;
  readonly status: Report;
  readonly cluster: Report;
  readonly metrics: Report;

  /** `moreMetrics`: shown beside the node's own. */
  constructor(runtime: Runtime, door: CacheService, moreMetrics: Report = async () => "") {
    const shared = (make: Report): Report => sharedInTurn(runtime, make);
    this.stats = shared(async () => JSON.stringify(door.stats()));
    this.status = shared(async () => JSON.stringify(door.status()));
    this.cluster = shared(async () => JSON.stringify(await door.cluster()));
    this.metrics = shared(async () => (await Promise.all([door.metrics(), moreMetrics()])).join(""));
  }
}

/** Whoever asks is told what was so later than that. */
function sharedInTurn(runtime: Runtime, make: Report): Report {
  let next: Promise<string> | undefined;
  return () => {
    next ??= new Promise<void>((resolve) => runtime.soon(resolve)).then(() => {
      next = undefined;
      return make();
    });
    return next;
  };
}
