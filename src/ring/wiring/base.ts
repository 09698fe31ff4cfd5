/** The services that read and write the coordination store, on which all others are built. */
import type { Runtime } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Bucket, Coordination } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { isCertified } from "../decisions/compatibility.ts";
import { StoreHealth } from "../health/store-health.ts";
import { KnownPeers } from "../membership/known-peers.ts";
import { Membership } from "../membership/membership.ts";
import { SettingsComparison, sharedSettings } from "../membership/shared-settings.ts";
import type { HeldPartitions } from "../ownership/held-partitions.ts";
import type { RingDisk } from "../partition-map/disks.ts";
import { MapStore } from "../partition-map/map-store.ts";
import { type Member, memberOf } from "../partition-map/partition-map.ts";
import type { Settings } from "../partition-map/settings.ts";
import type { LocalData } from "../recovery/local-data.ts";
import type { JoinHistory } from "../succession/candidacy.ts";

/** What exists before the services. `RingOptions` and `RingResources` describe the fields. */
export interface Environment {
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Peers;
  readonly members: Bucket;
  readonly bucket: Bucket;
  readonly settings: Settings;
  readonly self: Member;
  readonly disk: RingDisk | undefined;
  readonly joinHistory: JoinHistory | undefined;
  readonly selfWatchingMax: number | undefined;
  readonly hasOnOwn: boolean;
  readonly localData: LocalData;
  readonly held: HeldPartitions;
}

export interface BaseServices {
  readonly store: StoreHealth;
  readonly mapStore: MapStore;
  readonly membership: Membership;
  readonly knownPeers: KnownPeers;
  readonly settingsComparison: SettingsComparison;
}

export function createBaseServices(environment: Environment): BaseServices {
  const { bucket, config, coordination, hasOnOwn, log, members, peers, runtime, self } = environment;
  const { heartbeatMs, leaseMs, partitions, role } = config;
  const isClient = role === "client";
  const settings = sharedSettings(config, coordination.applicationSchema, hasOnOwn);
  const store = new StoreHealth(coordination, log);
  const mapStore = new MapStore({
    bucket,
    runtime,
    log,
    partitions,
    writer: self.incarnation,
    history: self.incarnation,
    stored: store.writer("table"),
  });
  const membership = new Membership({
    bucket: members,
    peers,
    runtime,
    log,
    heartbeatMs,
    leaseMs,
    self,
    isClient,
    settings: isClient ? undefined : settings,
    stored: store.writer("heartbeat"),
  });
  const knownPeers = new KnownPeers({ runtime, log, membership, mapStore });
  peers.setAccess(knownPeers);
  peers.setDirectory({
    find: (id) => membership.view.get(id)?.record ?? memberOf(mapStore.map, id),
    isCertified: () => isCertified(mapStore.map, self.id),
  });
  const settingsComparison = new SettingsComparison(log, isClient ? { id: self.id, settings } : undefined);
  return { store, mapStore, membership, knownPeers, settingsComparison };
}
