/** The definition of a metric: its name, its meaning, and how to read it from a snapshot. */
import type { HistogramReading } from "./histogram.ts";
import type { NodeSnapshot } from "./snapshot.ts";

export interface Sample<V> {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: V;
}

interface Description {
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
  /** Advice for operators, shown in the documentation. */
  readonly advice: string;
}

export interface NumberMetric<Snapshot = NodeSnapshot> extends Description {
  readonly type: "counter" | "gauge";
  read(snapshot: Snapshot): readonly Sample<number>[];
}

export interface HistogramMetric<Snapshot = NodeSnapshot> extends Description {
  readonly type: "histogram";
  read(snapshot: Snapshot): readonly Sample<HistogramReading>[];
}

export type Metric<Snapshot = NodeSnapshot> = NumberMetric<Snapshot> | HistogramMetric<Snapshot>;

/** The only sample of a metric without labels. */
export function one<V>(value: V): readonly Sample<V>[] {
  return [{ labels: {}, value }];
}

/** A sample for each field of `values`, named by `label`. */
export function each(label: string, values: Readonly<Record<string, number>>): readonly Sample<number>[] {
  return Object.entries(values).map(([name, value]) => ({ labels: { [label]: name }, value }));
}

/** 1 for true. */
export function flag(value: boolean): readonly Sample<number>[] {
  return one(value ? 1 : 0);
}

/** A sample for each peer. */
export function ofPeers(
  { peers }: NodeSnapshot,
  value: (peer: NodeSnapshot["peers"][number]) => number,
): readonly Sample<number>[] {
  return peers.map((peer) => ({ labels: { peer: peer.peer }, value: value(peer) }));
}
