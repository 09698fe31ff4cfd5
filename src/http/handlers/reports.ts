/** The node's serialized reports. Building one can take milliseconds, so all requests of a tick share the result. */

import type { Runtime } from "../../base/runtime.ts";
import type { CacheService } from "../../node/cache-service.ts";

type Report = () => Promise<string>;

export class Reports {
  readonly stats: Report;
  readonly status: Report;
  readonly cluster: Report;
  readonly metrics: Report;

  /** `moreMetrics` is appended to the node's own metrics. */
  constructor(runtime: Runtime, service: CacheService, moreMetrics: Report = async () => "") {
    const shared = (make: Report): Report => sharedInTick(runtime, make);
    this.stats = shared(async () => JSON.stringify(service.stats()));
    this.status = shared(async () => JSON.stringify(service.status()));
    this.cluster = shared(async () => JSON.stringify(await service.cluster()));
    this.metrics = shared(async () => (await Promise.all([service.metrics(), moreMetrics()])).join(""));
  }
}

/** The report is built after all calls that share it, so no caller gets data older than its request. */
function sharedInTick(runtime: Runtime, make: Report): Report {
  let next: Promise<string> | undefined;
  return () => {
    next ??= new Promise<void>((resolve) => runtime.soon(resolve)).then(() => {
      next = undefined;
      return make();
    });
    return next;
  };
}
