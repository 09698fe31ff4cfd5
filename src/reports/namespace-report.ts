/** The use of each namespace, summed over all members and clients. */

import { otherNamespaces } from "../telemetry/metrics/namespaces.ts";
import type { StatementStatus } from "../telemetry/metrics/query-metrics.ts";
import { figuresOf, type NamespaceUsage } from "./namespace-rates.ts";
import type { Poll } from "./poll.ts";
import { busiestStatements, type QueryAnswer, type QueryReport, queryReport } from "./query-report.ts";

/** Each process limits its own namespaces, but different processes may use different names. */
const listedMax = 256;

/** The body of `GET /namespaces`. */
export interface NamespaceReport {
  /** Sorted by name. */
  readonly namespaces: readonly NamespaceUsage[];
  /** Nodes that did not reply, and are excluded from the figures. */
  readonly missing_nodes: readonly string[];
  /** Always empty. */
  readonly partial_nodes: readonly string[];
  /** Absent if no query cache is attached or has a warning. */
  readonly queries?: QueryReport;
  /** The 50 busiest statements of attached query caches, most calls first. Absent if there are none. */
  readonly statements?: readonly StatementStatus[];
}

export interface UsageAnswer extends QueryAnswer {
  /** Present if the request asks for it. */
  readonly usage?: readonly NamespaceUsage[];
}

export function namespaceReport({ answers, missing }: Poll<UsageAnswer>): NamespaceReport {
  const all = [...answers.values()].flatMap(({ usage = [] }) => usage);
  const busiestFirst = summed(all).sort((a, b) => b.total.reads - a.total.reads);
  const bounded = summed(
    busiestFirst.map((usage, i) => (i < listedMax ? usage : { ...usage, namespace: otherNamespaces })),
  );
  const statements = busiestStatements([...answers.values()]);
  const queries = queryReport(answers);
  return {
    namespaces: bounded.sort((a, b) => (a.namespace < b.namespace ? -1 : 1)),
    missing_nodes: missing,
    partial_nodes: [],
    ...(queries !== undefined && { queries }),
    ...(statements.length > 0 && { statements }),
  };
}

function summed(all: readonly NamespaceUsage[]): NamespaceUsage[] {
  const sums = new Map<string, NamespaceUsage>();
  for (const usage of all) {
    const { namespace } = usage;
    const sum = sums.get(namespace);
    sums.set(namespace, {
      namespace,
      total: figuresOf((name) => (sum?.total[name] ?? 0) + usage.total[name]),
      per_second: figuresOf((name) => (sum?.per_second[name] ?? 0) + usage.per_second[name]),
    });
  }
  return [...sums.values()];
}
