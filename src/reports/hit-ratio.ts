/** The hit ratio of the whole cluster. One node may serve nearly all reads, so each ratio is weighted by its reads. */
import type { NodeSample, SampleHistory } from "./report.ts";

type Fields = "hit_ratio" | "reads_per_second";

const step = 0.000_1;

/** To four decimals, but 1 only without misses, and 0 only without hits. Null without reads. */
export function hitRatio(hits: number, reads: number): number | null {
  if (reads <= 0) return null;
  if (hits === 0 || hits === reads) return hits / reads;
  return Number(Math.min(Math.max(hits / reads, step), 1 - step).toFixed(4));
}

export function clusterHitRatio(samples: readonly Pick<NodeSample, Fields>[]): number | null {
  let [hits, reads] = [0, 0];
  for (const { hit_ratio: ratio, reads_per_second: weight } of samples) {
    hits += (ratio ?? 0) * weight;
    reads += weight;
  }
  return hitRatio(hits, reads);
}

/** One ratio per second, oldest first. The histories end together, but a younger process's is shorter. */
export function clusterHitRatios(histories: readonly Pick<SampleHistory, Fields>[]): (number | null)[] {
  const length = histories.reduce((most, { hit_ratio }) => Math.max(most, hit_ratio.length), 0);
  return Array.from({ length }, (_, i) =>
    clusterHitRatio(
      histories.map(({ hit_ratio, reads_per_second }) => ({
        hit_ratio: hit_ratio.at(i - length) ?? null,
        reads_per_second: reads_per_second.at(i - length) ?? 0,
      })),
    ),
  );
}
