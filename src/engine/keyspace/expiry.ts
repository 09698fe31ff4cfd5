/**
 * How operations express an expiry. The clocks of two nodes may differ by hours, so a TTL is sent as a
 * duration and converted to a timestamp on the owner. One number encodes all cases:
 *
 *   0    never
 *   > 0  a timestamp given by the client, in milliseconds since 1970
 *   < 0  a TTL in milliseconds, counted from when the partition's owner executes the command
 */
import { expiresAtMsMax } from "./limits.ts";

/**
 * Clocks that differ by less are treated as equal: such a difference is more likely message latency than
 * clock skew.
 */
const clockOffsetMsMin = 1_000;

/** Encodes a TTL as an expiry. `ttlMs` must be a positive integer. */
export function fromNow(ttlMs: number): number {
  return -ttlMs;
}

/** Converts `expiry` to a timestamp on the partition's clock; 0 means never. */
export function expiryAt(expiry: number, nowMs: number): number {
  return expiry >= 0 ? expiry : Math.min(Math.floor(nowMs) - expiry, expiresAtMsMax);
}

/** The remaining TTL, at least 1 ms; 0 if there is no expiry. */
export function ttlMsAt(expiresAtMs: number, nowMs: number): number {
  return expiresAtMs === 0 ? 0 : Math.max(expiresAtMs - Math.floor(nowMs), 1);
}

/**
 * The offset that this node adds to its wall clock (`hereMs`) to interpret timestamps from a clock that reads
 * `thereMs`. Used until the other clock has been measured.
 */
export function clockOffsetMs(thereMs: number, hereMs: number): number {
  const offsetMs = Math.round(thereMs - hereMs);
  return Math.abs(offsetMs) < clockOffsetMsMin ? 0 : offsetMs;
}
