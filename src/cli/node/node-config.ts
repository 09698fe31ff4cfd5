/** From the options of the command line to the configuration of one node. */

import { descriptorsMax } from "../../base/machine.ts";
import type { NodeConfig } from "../../config/config.ts";
import { defaultHttpLimits, type HttpLimits } from "../../http/connection/limits.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";
import { type Hosts, isSpecific } from "../../ring/advertise.ts";
import type { Values } from "../args/options.ts";

/** `http` and `redisCluster` are where the doors really listen, with the ports that were found; `hosts` have been chosen. */
export function nodeConfig(
  values: Values,
  http: Address,
  redisCluster: Address | undefined,
  { advertiseHost, peerHost }: Hosts,
): NodeConfig {
  return {
    node: values.node,
    role: values.role,
    platform: values.platform,
    partitions: values.partitions,
    peerHost,
    peerPort: values["peer-port"].port,
    advertiseHost,
    advertiseHttp: reachedAt(http, advertiseHost),
    advertiseRedisCluster: redisCluster === undefined ? "" : reachedAt(redisCluster, advertiseHost),
    backups: values.backups,
    zone: values.zone,
    machine: values.machine,
    maxMemoryBytes: values["max-memory"],
    maxBuffersBytes: values["max-buffers"],
    eviction: values.eviction,
    noEvict: values["no-evict"],
    requestDeadlineMs: values["request-deadline"],
    heartbeatMs: values.heartbeat,
    leaseMs: values.lease,
    startTimeoutMs: values["start-timeout"],
    drainTimeoutMs: values["drain-timeout"],
    recoveryWaitMs: values["recovery-wait"],
    readyTimeoutMs: values["ready-timeout"],
    slowLogThresholdMs: values["slow-log-threshold"],
  };
}

/** `host:port` of a door, as others reach it. */
export function reachedAt({ host, port }: Address, advertiseHost: string): string {
  return formatAddress({ host: isSpecific(host) ? host : advertiseHost, port });
}

/** Descriptors for the coordination store, the links between nodes, files, strangers, and clients that are being refused: at least so many, and a quarter of all. */
const reservedMin = 256;

/** How many clients each of `doors` front doors of this process may have at one time. */
export function clientsPerDoor(doors: number, descriptors: number = descriptorsMax()): number {
  const reserved = Math.max(descriptors / 4, Math.min(reservedMin, descriptors / 2));
  return Math.max(Math.floor((descriptors - reserved) / doors), 1);
}

/** The bounds of the HTTP door that follow from how long an operation may wait, and from how many clients it may have. */
export function httpLimits(requestDeadlineMs: number, clientsMax: number): Partial<HttpLimits> {
  return {
    connectionsMax: Math.min(defaultHttpLimits.connectionsMax, clientsMax),
    inactivityMs: Math.max(defaultHttpLimits.inactivityMs, 2 * requestDeadlineMs),
    // Whatever was accepted before the door closes is answered.
    closeTimeoutMs: requestDeadlineMs + defaultHttpLimits.closeTimeoutMs,
  };
}
