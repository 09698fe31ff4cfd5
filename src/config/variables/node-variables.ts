/** The variables that configure a node, both in the command and with `ringcache/postgres/register`. Each has its own defaults. */
import { RingcacheError } from "../../base/errors.ts";
import { bounds } from "../bounds.ts";
import {
  atticPolicies,
  evictionPolicies,
  fsyncPolicies,
  membersLostPolicies,
  peerTlsModes,
} from "../config.ts";
import {
  address,
  duration,
  file,
  folder,
  integer,
  keyPatterns,
  matching,
  memory,
  natsServers,
  oneOf,
  optionalHost,
  orUnset,
  sizeOrAuto,
  storeAddress,
  toggle,
} from "./kinds.ts";
import { type Environment, readVariable } from "./variable.ts";

export const nodeVariables = {
  node: { env: "RINGCACHE_NODE", kind: matching(bounds.names.node) },
  role: { env: "RINGCACHE_ROLE", kind: oneOf("member", "client") },
  coordination: { env: "RINGCACHE_COORDINATION", kind: storeAddress },
  nats: { env: "RINGCACHE_NATS", kind: natsServers },
  natsCreds: { env: "RINGCACHE_NATS_CREDS", kind: file },
  natsNkey: { env: "RINGCACHE_NATS_NKEY", kind: file },
  natsCa: { env: "RINGCACHE_NATS_CA", kind: file },
  natsCert: { env: "RINGCACHE_NATS_CERT", kind: file },
  natsKey: { env: "RINGCACHE_NATS_KEY", kind: file },
  natsDomain: { env: "RINGCACHE_NATS_DOMAIN", kind: matching(bounds.names.natsDomain) },
  natsInboxPrefix: { env: "RINGCACHE_NATS_INBOX_PREFIX", kind: matching(bounds.names.natsInboxPrefix) },
  natsTlsFirst: { env: "RINGCACHE_NATS_TLS_FIRST", kind: toggle },
  partitions: { env: "RINGCACHE_PARTITIONS", kind: integer(bounds.ranges.partitions) },
  platform: { env: "RINGCACHE_PLATFORM", kind: matching(bounds.names.platform) },
  backups: { env: "RINGCACHE_BACKUPS", kind: integer(bounds.ranges.backups) },
  advertise: { env: "RINGCACHE_ADVERTISE", kind: optionalHost },
  peerPort: { env: "RINGCACHE_PEER_PORT", kind: address },
  zone: { env: "RINGCACHE_ZONE", kind: matching(bounds.names.zone) },
  machine: { env: "RINGCACHE_MACHINE", kind: matching(bounds.names.machine) },
  maxMemory: { env: "RINGCACHE_MAX_MEMORY", kind: memory },
  maxBuffers: { env: "RINGCACHE_MAX_BUFFERS", kind: sizeOrAuto(bounds.bytesMin.maxBuffers) },
  eviction: { env: "RINGCACHE_EVICTION", kind: oneOf(...evictionPolicies) },
  noEvict: { env: "RINGCACHE_NO_EVICT", kind: keyPatterns },
  data: { env: "RINGCACHE_DATA", kind: folder },
  fsync: { env: "RINGCACHE_FSYNC", kind: oneOf(...fsyncPolicies) },
  recoveryWait: { env: "RINGCACHE_RECOVERY_WAIT", kind: duration(bounds.ranges.recoveryWaitMs) },
  membersLost: { env: "RINGCACHE_MEMBERS_LOST", kind: oneOf(...membersLostPolicies) },
  atticMax: { env: "RINGCACHE_ATTIC_MAX", kind: sizeOrAuto(bounds.bytesMin.atticMax) },
  atticFull: { env: "RINGCACHE_ATTIC_FULL", kind: oneOf(...atticPolicies) },
  requestDeadline: { env: "RINGCACHE_REQUEST_DEADLINE", kind: duration(bounds.ranges.requestDeadlineMs) },
  heartbeat: { env: "RINGCACHE_HEARTBEAT", kind: duration(bounds.ranges.heartbeatMs) },
  lease: { env: "RINGCACHE_LEASE", kind: duration(bounds.ranges.leaseMs) },
  startTimeout: { env: "RINGCACHE_START_TIMEOUT", kind: duration(bounds.ranges.startTimeoutMs) },
  drainTimeout: { env: "RINGCACHE_DRAIN_TIMEOUT", kind: duration(bounds.ranges.drainTimeoutMs) },
  readyTimeout: { env: "RINGCACHE_READY_TIMEOUT", kind: duration(bounds.ranges.readyTimeoutMs) },
  slowLogThreshold: { env: "RINGCACHE_SLOW_LOG_THRESHOLD", kind: duration(bounds.ranges.slowLogThresholdMs) },
  logLevel: { env: "RINGCACHE_LOG_LEVEL", kind: oneOf("debug", "info", "warn", "error", "silent") },
  tlsCert: { env: "RINGCACHE_TLS_CERT", kind: file },
  tlsKey: { env: "RINGCACHE_TLS_KEY", kind: file },
  tlsCa: { env: "RINGCACHE_TLS_CA", kind: file },
  peerTls: { env: "RINGCACHE_PEER_TLS", kind: orUnset(oneOf(...peerTlsModes)) },
  secretFile: { env: "RINGCACHE_SECRET_FILE", kind: file },
} as const;

/** The store that the variables name, as the library's `coordination`. Throws OPTION_INVALID. */
export function readCoordination(env: Environment): string | undefined {
  const coordination = readVariable(nodeVariables.coordination, env);
  const nats = readVariable(nodeVariables.nats, env);
  if (coordination && nats && coordination !== nats) {
    const message = "RINGCACHE_COORDINATION and RINGCACHE_NATS are both set: unset one of them";
    throw new RingcacheError("OPTION_INVALID", message);
  }
  // RINGCACHE_NATS may omit the scheme.
  return nats ? nats.replace(/^(?!(nats|tls):\/\/)/, "nats://") : coordination;
}
