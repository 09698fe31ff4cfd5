/** Maps keys to the counters of an admission policy. Keys that share a counter are treated alike. */

export const nameCounters = 65_536;

/** A number below {@link nameCounters}. */
export function nameHashOf(prefix: string, name: string): number {
  return (fnv1a(name, fnv1a(prefix, 0x811c9dc5)) >>> 0) % nameCounters;
}

function fnv1a(text: string, seed: number): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash;
}
