/** `bindToProcess` for a ring without a cache. */
import type { Runtime } from "../base/runtime.ts";
import { ShutdownSignals } from "../process/shutdown-signals.ts";
import type { Log } from "../telemetry/log.ts";
import { Readiness, type ReadyRing } from "./readiness.ts";

interface BoundRing extends ReadyRing {
  readonly hasOthers: boolean;
  readonly state: string;
  inside(): { readonly isCutOff: boolean };
  ownedPartitions(): number[];
  drain(): Promise<void>;
  close(): Promise<void>;
}

/** Makes the ring follow SIGTERM and SIGINT until it has `closed`. Resolves when it is ready or closed. */
export async function bindRing(
  ring: BoundRing,
  closed: Promise<void>,
  runtime: Runtime,
  log: Log,
): Promise<void> {
  const signals = new ShutdownSignals({
    runtime,
    closed,
    close: () => ring.close(),
    // The application's listeners can still call the members that stay. If none does, the ring closes first: the
    // process may exit at any moment, and the next members would wait for it.
    async drain() {
      await ring.drain();
      if (!ring.isClient && (!ring.hasOthers || ring.ownedPartitions().length > 0)) await ring.close();
    },
    handle: {
      get isStalled() {
        return ring.state === "leaving" && ring.inside().isCutOff;
      },
    },
  });
  const readiness = new Readiness(ring, runtime, log);
  void closed.then(() => {
    signals.close();
    readiness.close();
  });
  await Promise.race([readiness.first, closed]);
}
