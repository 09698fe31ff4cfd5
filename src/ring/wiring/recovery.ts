/** The services that keep the partition map available while the coordination store is unreachable, lost or replaced. */
import { pingIntervalMs } from "../health/peer-heartbeats.ts";
import { ClientRecovery } from "../recovery/client-recovery.ts";
import { MapExchange } from "../recovery/map-exchange.ts";
import { MapRestorer } from "../recovery/map-restorer.ts";
import { StoreCopyCheck } from "../recovery/store-copy.ts";
import type { AdmissionServices } from "./admission.ts";
import type { BaseServices, Environment } from "./base.ts";
import type { HealthServices } from "./health.ts";

export interface RecoveryServices {
  readonly storeCopy: StoreCopyCheck;
  readonly restorer: MapRestorer | ClientRecovery;
  readonly exchange: MapExchange;
}

export function createRecoveryServices(
  environment: Environment,
  { knownPeers, mapStore, membership }: BaseServices,
  { crashDetector, heartbeats }: HealthServices,
  { succession }: AdmissionServices,
): RecoveryServices {
  const { bucket, config, coordination, log, peers, runtime, self, settings } = environment;
  const isDisconnected = (): boolean => coordination.status === "disconnected";
  const storeCopy = new StoreCopyCheck({ config, coordination, runtime, log, peers, membership, mapStore });
  const restorer =
    config.role === "client"
      ? new ClientRecovery({ bucket, settings, runtime, log, peers, mapStore, heartbeats })
      : new MapRestorer({
          bucket,
          settings,
          runtime,
          log,
          clusterName: config.platform,
          leaseMs: config.leaseMs,
          peers,
          mapStore,
          membership,
          isCutOff: isDisconnected,
          isDead: (peer) => crashDetector.isDead(peer),
          isKnown: (peer) => knownPeers.knows(peer),
          mayRestore: () => storeCopy.hasPassed && !succession.candidacy.isOutsider,
        });
  const exchange = new MapExchange({
    log,
    peers,
    mapStore,
    selfId: self.id,
    intervalMs: pingIntervalMs(config.heartbeatMs, config.leaseMs),
    isCutOff: () => isDisconnected() || !membership.leaseHolds,
  });
  return { storeCopy, restorer, exchange };
}
