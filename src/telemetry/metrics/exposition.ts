/** A node's metrics in Prometheus's text format, read off a snapshot. */
import type { HistogramReading } from "./histogram.ts";
import type { Metric, Sample } from "./metric.ts";
import { type QueryCacheStatus, queryMetrics } from "./query-metrics.ts";
import type { NodeSnapshot } from "./snapshot.ts";
import { metrics } from "./table.ts";

export function expositionOf(snapshot: NodeSnapshot): string {
  return metrics.map((metric) => textOf(metric, snapshot)).join("\n");
}

/** Continues the text of {@link expositionOf}. Empty for a process without query caches. */
export function queryExpositionOf(statuses: readonly QueryCacheStatus[]): string {
  return statuses.length === 0 ? "" : queryMetrics.map((metric) => `\n${textOf(metric, statuses)}`).join("");
}

function textOf<Snapshot>(metric: Metric<Snapshot>, snapshot: Snapshot): string {
  const { name, help, type } = metric;
  const lines =
    metric.type === "histogram"
      ? metric.read(snapshot).flatMap((sample) => bucketLines(name, sample))
      : metric.read(snapshot).map(({ labels, value }) => lineOf(name, labels, value));
  return [`# HELP ${name} ${escaped(help)}`, `# TYPE ${name} ${type}`, ...lines, ""].join("\n");
}

function bucketLines(name: string, { labels, value: { boundsMs, counts, sumMs } }: Sample<HistogramReading>) {
  let count = 0;
  const buckets = counts.map((more, i) => {
    count += more;
    const bound = boundsMs[i];
    const le = bound === undefined ? "+Inf" : String(secondsOf(bound));
    return lineOf(`${name}_bucket`, { le, ...labels }, count);
  });
  return [
    ...buckets,
    lineOf(`${name}_sum`, labels, secondsOf(sumMs)),
    lineOf(`${name}_count`, labels, count),
  ];
}

function lineOf(name: string, labels: Readonly<Record<string, string>>, value: number): string {
  const pairs = Object.entries(labels).map(
    ([label, text]) => `${label}="${escaped(text).replaceAll('"', '\\"')}"`,
  );
  return `${name}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`} ${numberOf(value)}`;
}

function escaped(text: string): string {
  return text.replaceAll("\\", "\\\\").replaceAll("\n", "\\n");
}

function numberOf(value: number): string {
  return Math.abs(value) === Number.POSITIVE_INFINITY ? (value > 0 ? "+Inf" : "-Inf") : String(value);
}

/** Rounds away floating-point noise, giving 0.0025 instead of 0.0024999999999999996. */
function secondsOf(ms: number): number {
  return Number((ms / 1_000).toPrecision(12));
}
