/** Builds a node's configuration from the command line options. */

import { descriptorsMax, machineMemoryBytes } from "../../base/machine.ts";
import type { NodeConfig } from "../../config/config.ts";
import { defaultHttpLimits, type HttpLimits } from "../../http/connection/limits.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";
import { type Hosts, isSpecific } from "../../ring/advertise.ts";
import type { Values } from "../args/options.ts";
import { defaultMaxBuffersBytes, defaultMaxMemoryBytes } from "./container.ts";
import { allowsRemoteClients } from "./protected.ts";

/**
 * `http` and `redisCluster` are the addresses that the servers have bound, with their actual ports. The hosts
 * are already resolved.
 */
export function nodeConfig(
  values: Values,
  http: Address,
  redisCluster: Address | undefined,
  { advertiseHost, peerHost, isBehindProxy }: Hosts,
): NodeConfig {
  // Protected mode would refuse local cluster clients that are sent to the machine's network address.
  const isProtected = !allowsRemoteClients(values) && values.users === "" && values["redis-password"] === "";
  const redisHost = isBehindProxy && isProtected ? "127.0.0.1" : advertiseHost;
  return {
    node: values.node,
    role: values.role,
    platform: values.platform,
    partitions: values.partitions,
    peerHost,
    peerPort: values["peer-port"].port,
    advertiseHost,
    advertiseHttp: advertisedAddress(http, advertiseHost),
    advertiseRedisCluster: redisCluster === undefined ? "" : advertisedAddress(redisCluster, redisHost),
    backups: values.backups,
    zone: values.zone,
    machine: values.machine,
    ...memoryLimits(values),
    eviction: values.eviction,
    noEvict: values["no-evict"],
    requestDeadlineMs: values["request-deadline"],
    heartbeatMs: values.heartbeat,
    leaseMs: values.lease,
    startTimeoutMs: values["start-timeout"],
    drainTimeoutMs: values["drain-timeout"],
    recoveryWaitMs: values["recovery-wait"],
    membersLost: values["members-lost"],
    readyTimeoutMs: values["ready-timeout"],
    slowLogThresholdMs: values["slow-log-threshold"],
  };
}

/** Throws a CommandError if the defaults don't fit the container. */
export function memoryLimits(values: Values): Pick<NodeConfig, "maxMemoryBytes" | "maxBuffersBytes"> {
  const availableBytes = machineMemoryBytes();
  const maxBuffersBytes = values["max-buffers"] || defaultMaxBuffersBytes(availableBytes);
  const maxMemoryBytes = values["max-memory"] || defaultMaxMemoryBytes(availableBytes, maxBuffersBytes);
  return { maxMemoryBytes, maxBuffersBytes };
}

/** The `host:port` at which others can reach a server. */
export function advertisedAddress({ host, port }: Address, advertiseHost: string): string {
  return formatAddress({ host: isSpecific(host) ? host : advertiseHost, port });
}

/**
 * File descriptors reserved for the coordination store, peer links, files, unauthenticated peers and clients
 * being rejected. The reserve is a quarter of the limit or this minimum, but never more than half.
 */
const reservedMin = 256;

/** The connection limit for each of the process's HTTP and Redis servers, given how many there are. */
export function clientsPerPort(endpoints: number, descriptors: number = descriptorsMax()): number {
  const reserved = Math.max(descriptors / 4, Math.min(reservedMin, descriptors / 2));
  return Math.max(Math.floor((descriptors - reserved) / endpoints), 1);
}

/** Derives the HTTP server's limits from the request deadline and the connection limit. */
export function httpLimits(requestDeadlineMs: number, clientsMax: number): Partial<HttpLimits> {
  return {
    connectionsMax: Math.min(defaultHttpLimits.connectionsMax, clientsMax),
    inactivityMs: Math.max(defaultHttpLimits.inactivityMs, 2 * requestDeadlineMs),
    // Long enough to answer every request accepted before the server closes.
    closeTimeoutMs: requestDeadlineMs + defaultHttpLimits.closeTimeoutMs,
  };
}
