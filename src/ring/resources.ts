/**
 * The resources that a ring needs: its buckets, the cluster settings, the open peer port and this node's member entry.
 */

import type { NodeConfig } from "../config/config.ts";
import { type About, type NodeKind, thisRelease } from "../config/release.ts";
import type { Bucket, Coordination } from "../coordination/coordination.ts";
import { Peers } from "../peers/peers.ts";
import { requireReachable } from "./advertise.ts";
import { coordinatorKey } from "./coordinator/leader-election.ts";
import { pingIntervalMs } from "./health/peer-heartbeats.ts";
import { newIncarnation } from "./membership/incarnation.ts";
import { isRenewalOf } from "./membership/member-record.ts";
import type { Member } from "./partition-map/partition-map.ts";
import { agreeOnSettings, readSettings, type Settings } from "./partition-map/settings.ts";
import type { RingOptions } from "./ring-options.ts";
import { orderedKinds, transientKinds } from "./rpc/peer-kinds.ts";
import type { Startup } from "./startup.ts";

export interface RingResources {
  readonly members: Bucket;
  readonly bucket: Bucket;
  readonly settings: Settings;
  readonly peers: Peers;
  readonly self: Member;
}

export function openMembers(coordination: Coordination, { platform, leaseMs }: NodeConfig): Promise<Bucket> {
  return coordination.openBucket(`${platform}-members`, { leaseMs, isRenewal: isRenewalOf });
}

/**
 * Opens the buckets and the peer port. Throws PARTITIONS_MISMATCH, PORT_UNUSABLE, COORDINATION_REFUSED,
 * DEADLINE_EXCEEDED or CLOSED, and then leaves nothing open.
 */
export async function openResources(
  options: RingOptions,
  kind: NodeKind,
  startup: Startup,
): Promise<RingResources> {
  const { config, coordination, runtime, transport, log } = options;
  const { platform: clusterName, partitions } = config;
  const members = await startup.until(`the bucket ${clusterName}-members`, () =>
    openMembers(coordination, config),
  );
  const bucket = await startup.until(`the bucket ${clusterName}-ring`, () =>
    coordination.openBucket(`${clusterName}-ring`, {
      volatileKeys: [coordinatorKey],
      isRenewal: isRenewalOf,
    }),
  );
  const isClient = config.role === "client";
  const settings = await startup.until(isClient ? "a member" : "the settings", () =>
    isClient
      ? readSettings(bucket, clusterName, partitions)
      : agreeOnSettings(bucket, runtime, clusterName, partitions),
  );
  const disk = options.disk?.boot;
  const links = transport.protection;
  const outsider = options.joinHistory?.outsider;
  const about: About = {
    ...(options.about ?? thisRelease),
    kind,
    ...(disk !== undefined && { disk }),
    ...(config.machine && { machine: config.machine }),
    ...(config.membersLost === "wait" && { membersLost: "wait" }),
    ...(links !== undefined && { links }),
    ...(outsider !== undefined && { outsider }),
  };
  const identity = { id: config.node, incarnation: newIncarnation(runtime) };
  const quietChecksMax = Math.ceil(config.leaseMs / pingIntervalMs(config.heartbeatMs, config.leaseMs));
  const peers = new Peers({
    ...settings,
    runtime,
    transport,
    log,
    clusterName,
    self: identity,
    orderedKinds,
    transientKinds,
    quietChecksMax,
    protocols: about.protocols,
  });
  try {
    // A client accepts no connections.
    const { port } = isClient ? { port: 0 } : await peers.listen(config.peerHost, config.peerPort);
    const self: Member = {
      ...identity,
      host: isClient ? "" : config.advertiseHost,
      port,
      http: config.advertiseHttp,
      ...(config.advertiseRedisCluster && { redisCluster: config.advertiseRedisCluster }),
      zone: config.zone,
      leaving: false,
      dead: "",
      about,
    };
    if (!isClient) await startup.within("its own address", requireReachable(peers, self, log));
    return { members, bucket, settings, peers, self };
  } catch (error) {
    await peers.close();
    throw error;
  }
}
