/** The warnings of all members and clients, as `ringcache status` and the dashboard show them. */
import { livingMembers } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";
import { nodesOf, poll, type Question } from "./poll.ts";
import type { NodeSample } from "./report.ts";

/** A node's connection to the coordination store, and its own warnings. */
export type Health = Pick<NodeSample, "coordination" | "warnings">;

export interface QueryWarningsAnswer {
  /** Absent if the process has no query cache. */
  readonly queryWarnings?: readonly string[];
}

export interface HealthAnswer extends QueryWarningsAnswer {
  /** Present if the request asks for it. */
  readonly standing?: Health;
}

/** The maximum number of node IDs in a warning's prefix. */
const namesMax = 5;

/** Never rejects. A client that doesn't answer is left out, because it holds no data and may just have exited. */
export async function collectWarnings(ring: Ring, question: Question): Promise<string[]> {
  const first = await poll<HealthAnswer>(ring, question, nodesOf(ring));
  // Ask late members again, so that a single garbage collection pause doesn't cause a warning.
  const late = livingMembers(ring.map).filter(({ id }) => first.missing.includes(id));
  const { answers: lateAnswers, missing } = await poll<HealthAnswer>(
    ring,
    question,
    late.map(({ id }) => id),
  );
  const answers = [...first.answers, ...lateAnswers];
  const silent = ring.map.members.filter(({ id, dead }) => dead !== "" || missing.includes(id));
  const reported = answers.map(([node, { standing }]) => [node, standing] as const);
  return [
    ...silent.map(({ id, dead }) => (dead === "" ? silenceWarning(id, ring.nodeId) : `${id} is down`)),
    ...mergeWarnings(new Map(reported)),
    ...mergeQueryWarnings(new Map(answers)),
  ];
}

/** A member that is paused can't report that itself. */
export function silenceWarning(member: string, asker: string): string {
  return `${member} doesn't answer ${asker}: it may be paused, overloaded or unreachable`;
}

/** Like {@link mergeWarnings}, among the processes that have a query cache. */
export function mergeQueryWarnings(answers: ReadonlyMap<string, QueryWarningsAnswer>): string[] {
  const reported = [...answers].flatMap(([node, { queryWarnings: warnings }]) =>
    warnings === undefined ? [] : [[node, { warnings }] as const],
  );
  return mergeWarnings(new Map(reported));
}

/** Lists each warning once. It is prefixed with the nodes that report it, unless all do or it names its only source. */
export function mergeWarnings(reported: ReadonlyMap<string, Partial<Health> | undefined>): string[] {
  const sources = new Map<string, string[]>();
  for (const [node, health] of [...reported].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const lost = health?.coordination === "disconnected" ? ["no connection to the coordination store"] : [];
    for (const warning of new Set([...lost, ...(health?.warnings ?? [])])) {
      if (!sources.has(warning)) sources.set(warning, []);
      sources.get(warning)!.push(node);
    }
  }
  return [...sources].map(([warning, nodes]) => {
    const namesSource = nodes.length === 1 && warning.split(/[\s:,;]+/).includes(nodes[0]!);
    if (namesSource || nodes.length === reported.size) return warning;
    const more = nodes.length > namesMax ? ` and ${nodes.length - namesMax} more` : "";
    return `${nodes.slice(0, namesMax).join(", ")}${more}: ${warning}`;
  });
}
