/** The services that find out which peers are alive and reachable, and whether this node may serve. */
import { CrashDetector } from "../health/crash-detector.ts";
import { Fencing } from "../health/fencing.ts";
import { Isolation } from "../health/isolation.ts";
import { Pacer } from "../health/pacer.ts";
import { PeerHeartbeats } from "../health/peer-heartbeats.ts";
import { Relay } from "../health/relay.ts";
import { awaitsPeerLease, TakeoverDelay } from "../health/takeover-delay.ts";
import { memberOfRecord } from "../membership/member-record.ts";
import { isListedAlive } from "../partition-map/partition-map.ts";
import type { BaseServices, Environment } from "./base.ts";

export interface HealthServices {
  readonly heartbeats: PeerHeartbeats;
  readonly crashDetector: CrashDetector;
  readonly takeoverDelay: TakeoverDelay;
  readonly relay: Relay;
  readonly isolation: Isolation;
  readonly fencing: Fencing;
  /**
   * Rate-limits extra renewals between heartbeats. Under load, reachability may change constantly, and
   * publishing it must not add to that load.
   */
  readonly renewals: Pacer;
}

export function createHealthServices(environment: Environment, base: BaseServices): HealthServices {
  const { config, coordination, disk, held, log, peers, runtime, self } = environment;
  const { heartbeatMs, leaseMs } = config;
  const { mapStore, membership } = base;
  const heartbeats = new PeerHeartbeats({
    runtime,
    log,
    peers,
    leaseMs,
    heartbeatMs,
    mayGrant: (peer) => isListedAlive(mapStore.map, peer),
    isPolling: (peer) => membership.isPolling(peer),
    isCutReported: () => membership.isCutReported(),
  });
  const crashDetector = new CrashDetector({
    runtime,
    log,
    clusterName: config.platform,
    coordination,
    peers,
    address: self,
    isAwaited: (incarnation) => awaitsPeerLease({ runtime, mapStore, heartbeats, membership }, incarnation),
  });
  peers.onLink((peer, event) => crashDetector.linkEvent(peer, event));
  const takeoverDelay = new TakeoverDelay({
    runtime,
    mapStore,
    heartbeats,
    membership,
    crashDetector,
    mayHaveGranted: disk !== undefined,
  });
  const relay = new Relay({
    peers,
    heartbeats,
    self: () => membership.self,
    map: () => mapStore.map,
    reports: () => membership.reports(),
    client(id) {
      const record = membership.view.get(id)?.record;
      return record?.role === undefined || record.dead === true ? undefined : memberOfRecord(record);
    },
  });
  const isolation = new Isolation({
    runtime,
    log,
    heartbeatMs,
    leaseMs,
    maps: mapStore,
    membership,
    heartbeats,
    isolated: () => void membership.isolate(),
  });
  const fencing = new Fencing({
    config,
    coordination,
    runtime,
    log,
    membership,
    heartbeats,
    isolation,
    held,
  });
  const renewals = new Pacer(runtime, heartbeatMs / 2, () => void membership.renew());
  return { heartbeats, crashDetector, takeoverDelay, relay, isolation, fencing, renewals };
}
