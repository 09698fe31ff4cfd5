import type { Runtime } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Connectivity } from "../coordinator/connectivity.ts";
import type { CrashDetector } from "../health/crash-detector.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import type { LocalData } from "../recovery/local-data.ts";
import type { ReplicaOffer } from "../recovery/replica-offer.ts";

/** The services from which the succession checks collect the evidence for `ring/decisions/`. */
export interface Context {
  readonly config: NodeConfig;
  readonly coordination: Pick<Coordination, "endpoint" | "name" | "route" | "seek">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Peers;
  readonly membership: Membership;
  readonly mapStore: MapStore;
  readonly connectivity: Connectivity;
  readonly crashDetector: CrashDetector;
  readonly clusterFlags: string;
  readonly localData: LocalData;
  readonly offer: Pick<ReplicaOffer, "report">;
}
