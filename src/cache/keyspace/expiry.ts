/**
 * When an entry is to expire, as commands and steps say it. The clocks of two nodes may differ by hours, so a time to live travels as
 * such, and becomes a time where the entry is. One number says either:
 *
 *   0    never
 *   > 0  a time that the client named: milliseconds since 1970
 *   < 0  a time to live: so many milliseconds from when the partition's owner carries the command out
 */
import { expiresAtMsMax } from "./limits.ts";

/** Clocks that differ by less are taken as equal: what lies between is more likely the message's way than the clocks. */
const clockOffsetMsMin = 1_000;

/** A time to live of `ttlMs`, a whole number above 0. */
export function fromNow(ttlMs: number): number {
  return -ttlMs;
}

/** The time that `expiry` means at `nowMs`, by the partition's clock; 0 for never. */
export function expiryAt(expiry: number, nowMs: number): number {
  return expiry >= 0 ? expiry : Math.min(Math.floor(nowMs) - expiry, expiresAtMsMax);
}

/** How long what expires at that time lives yet, at least 1 ms; 0 for ever. */
export function ttlMsAt(expiresAtMs: number, nowMs: number): number {
  return expiresAtMs === 0 ? 0 : Math.max(expiresAtMs - Math.floor(nowMs), 1);
}

/**
 * What this node adds to its own wall clock, `hereMs`, to judge entries whose times come from a clock that says `thereMs`: for as long as the
 * other clock hasn't been measured.
 */
export function clockOffsetMs(thereMs: number, hereMs: number): number {
  const offsetMs = Math.round(thereMs - hereMs);
  return Math.abs(offsetMs) < clockOffsetMsMin ? 0 : offsetMs;
}
