/** The bounds of the options that the library and the command line share, by their names in the library. */
import { maxMemoryBytesMin, replicasMax } from "./config.ts";

export interface Syntax {
  readonly pattern: RegExp;
  /** Completes "the option must be …". */
  readonly bound: string;
}

const mebibyte = 1024 * 1024;

export const bounds = {
  /** Inclusive ranges of whole numbers. A lease must also last at least two heartbeats. */
  ranges: {
    partitions: { min: 1, max: 16_384 },
    backups: { min: 0, max: replicasMax },
    peerPort: { min: 0, max: 65_535 },
    requestDeadlineMs: { min: 1, max: 600_000 },
    heartbeatMs: { min: 10, max: 60_000 },
    leaseMs: { min: 20, max: 600_000 },
    startTimeoutMs: { min: 1, max: 3_600_000 },
    drainTimeoutMs: { min: 0, max: 3_600_000 },
    recoveryWaitMs: { min: 0, max: 3_600_000 },
    readyTimeoutMs: { min: 0, max: 3_600_000 },
    slowLogThresholdMs: { min: 0, max: 3_600_000 },
  },
  /** The buffers must hold the largest request and the largest reply. */
  bytesMin: { maxMemory: maxMemoryBytesMin, maxBuffers: 32 * mebibyte, atticMax: 32 * mebibyte },
  /** The patterns are stored in member records. */
  noEvict: { patternsMax: 32, patternBytesMax: 128 },
  names: {
    node: { pattern: /^[\w.-]{1,64}$/, bound: "1 to 64 letters, digits, `-`, `_` or `.`" },
    platform: { pattern: /^[\w-]{1,64}$/, bound: "1 to 64 letters, digits, `-` or `_`" },
    zone: { pattern: /^[\w.-]{0,64}$/, bound: "empty, or 1 to 64 letters, digits, `-`, `_` or `.`" },
    // As long as a DNS name, so that the name of any Kubernetes node fits.
    machine: { pattern: /^[\w.-]{0,253}$/, bound: "empty, or 1 to 253 letters, digits, `-`, `_` or `.`" },
    natsDomain: { pattern: /^[^\s.*>]*$/, bound: "a name without spaces, dots or wildcards" },
    natsInboxPrefix: {
      pattern: /^([^\s.*>]+(\.[^\s.*>]+)*)?$/,
      bound: "a NATS subject without wildcards, such as `_INBOX_cache`",
    },
  },
} as const;
