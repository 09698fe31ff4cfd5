/**
 * The 25 digits of fencing tokens and entry versions: a *token epoch*, followed by a count within it.
 *
 * Epochs restart with the coordination store. A token epoch is therefore an epoch plus the map's `tokenBase`, which sets it
 * to the time of the cluster's last start, in steps of 4 ms. Maps are published far less often than that, so the clock
 * overtakes the token epochs of an earlier cluster. With a base they have 12 digits, from 1995 to 2095. Without one they have
 * 10, of which the first is 0, as in a cluster that has run since before 0.9.0.
 */

import type { PartitionMap } from "./partition-map.ts";

const msPerEpoch = 4;
const basedEpochMin = 1e11;
/** The range of clock readings. It keeps a wrong clock from changing the number of digits. */
const [clockMin, clockMax] = [2e11, 9.9e11];
const tokenDigits = 25;
/** A count that exceeds its 13 digits carries into the token epoch. */
export const countsPerEpoch = 1e13;

export function tokenBaseOf({ tokenBase = 0 }: PartitionMap): number {
  return tokenBase;
}

/** The base of a cluster that is founded at this wall time. */
export function tokenBaseAt(wallMs: number): number {
  return Math.min(Math.max(Math.floor(wallMs / msPerEpoch), clockMin), clockMax);
}

/**
 * The time for a write of a backed cache, whose version {@link tokenAtTime} gives. If the founder's clock was ahead, the time is
 * raised above the map's token epochs, which were the versions below feature level 10.
 */
export function writeTimeMsOf(map: PartitionMap, wallMs: number): number {
  const epochMs = (tokenBaseOf(map) + map.epoch + 1) * msPerEpoch;
  // The first epochs of a cluster follow each other faster than the clock.
  const nowMs = epochMs > wallMs + 1_000 ? epochMs : Math.floor(wallMs);
  return Math.min(Math.max(nowMs, clockMin * msPerEpoch), clockMax * msPerEpoch);
}

/** A time in microseconds since 1970, on the scale of tokens. It exceeds the tokens of the clusters that were founded earlier. */
export function tokenAtTime(timeUs: number): string {
  const usPerEpoch = 1_000 * msPerEpoch;
  return tokenOf(Math.floor(timeUs / usPerEpoch), (timeUs % usPerEpoch) * (countsPerEpoch / usPerEpoch));
}

/** Raises the map's base to at least `tokenBase`. */
export function withTokenBase(map: PartitionMap, tokenBase: number): PartitionMap {
  return tokenBase > tokenBaseOf(map) ? { ...map, tokenBase } : map;
}

/** Tokens have the order of their two parts, whether they are compared as strings or as numbers. */
export function tokenOf(tokenEpoch: number, count: number): string {
  if (tokenEpoch < basedEpochMin) return `${tokenEpoch}`.padStart(10, "0") + `${count}`.padStart(15, "0");
  return `${tokenEpoch + Math.floor(count / countsPerEpoch)}${`${count % countsPerEpoch}`.padStart(13, "0")}`;
}

/** The inverse of {@link tokenOf}, except that a carry stays in the token epoch. Undefined if the text is no token. */
export function parseToken(text: string): [tokenEpoch: number, count: number] | undefined {
  if (text.length !== tokenDigits || /\D/.test(text)) return undefined;
  const epochDigits = text.startsWith("0") ? 10 : 12;
  return [Number(text.slice(0, epochDigits)), Number(text.slice(epochDigits))];
}

/** The token of an ownership epoch. It rises with each new owner of a partition, and with the map's base. */
export function ownershipTokenOf(map: PartitionMap, ownershipEpoch: number): string {
  return tokenOf(tokenBaseOf(map) + ownershipEpoch, 0);
}
