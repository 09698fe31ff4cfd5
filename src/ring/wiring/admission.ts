/** The services that decide who belongs to the cluster, and who coordinates it. */
import { clusterFlags as flagsOf } from "../../coordination/cluster-flags.ts";
import { MemberAdmission } from "../coordinator/admission.ts";
import { Connectivity } from "../coordinator/connectivity.ts";
import { Coordinator } from "../coordinator/coordinator.ts";
import { FailedDisk } from "../coordinator/failed-disk.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { ReplicaOffer } from "../recovery/replica-offer.ts";
import { Succession } from "../succession/succession.ts";
import type { BaseServices, Environment } from "./base.ts";
import type { HealthServices } from "./health.ts";

export interface AdmissionServices {
  readonly offer: ReplicaOffer;
  readonly newcomers: MemberAdmission;
  readonly succession: Succession;
  readonly coordinator: Coordinator;
  readonly failedDisk: FailedDisk;
}

export function createAdmissionServices(
  environment: Environment,
  { mapStore, membership, store }: BaseServices,
  { crashDetector, isolation }: HealthServices,
): AdmissionServices {
  const { bucket, config, coordination, disk, joinHistory, localData, log, peers, runtime } = environment;
  const clusterFlags = flagsOf(config.platform, coordination);
  const self = (): Member => membership.self;
  const offer = new ReplicaOffer(disk, localData, mapStore);
  const connectivity = new Connectivity({ peers, clusterFlags, self });
  const newcomers = new MemberAdmission({ runtime, log, connectivity, self });
  const succession = new Succession({
    config,
    coordination,
    runtime,
    log,
    peers,
    bucket,
    membership,
    mapStore,
    connectivity,
    crashDetector,
    isolation,
    clusterFlags,
    localData,
    offer,
    joinHistory,
  });
  const coordinator = new Coordinator({
    platform: config.platform,
    role: config.role,
    backups: config.backups,
    leaseMs: config.leaseMs,
    recoveryWaitMs: config.recoveryWaitMs,
    runtime,
    log,
    bucket,
    membership,
    mapStore,
    admission: newcomers,
    candidacy: succession.candidacy,
    crashDetector,
    stored: store.writer("coordinator"),
    missing: () => succession.missing.current,
  });
  const failedDisk = new FailedDisk({ mapStore, membership, coordinator });
  return { offer, newcomers, succession, coordinator, failedDisk };
}
