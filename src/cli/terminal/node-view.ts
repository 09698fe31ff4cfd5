/** The detail view of one node in `ringcache top`. */
import { counted } from "../../base/counted.ts";
import type { NodeSample } from "../../reports/report.ts";
import { type Fact, factLine } from "./columns.ts";
import { formatDuration } from "./progress.ts";
import {
  formatBytes,
  formatCount,
  formatDisk,
  formatSeconds,
  formatShare,
  hottestKeys,
  type Member,
  type StatusSnapshot,
  stateOf,
  truncateTo,
  type View,
  type ViewOptions,
} from "./status-view.ts";

const essentialFacts: ReadonlySet<string> = new Set(["node", "load", "memory"]);

/** Includes the node's hottest keys. */
export function viewOfNode({ report, samples }: StatusSnapshot, id: string, { columns }: ViewOptions): View {
  const cut = truncateTo(columns);
  const member = report.members.find((one) => one.id === id);
  const sample = samples[id];
  const facts: Fact[] = [
    ["node", `${id} ${member === undefined ? "has left" : stateOf(member)}`.trimEnd()],
    ...(member === undefined ? [] : memberFacts(member)),
    ...(sample === undefined ? [] : sampleFacts(sample)),
  ];
  const [head = "", ...rows] = hottestKeys(sample === undefined ? {} : { [id]: sample }).map(cut);
  return {
    facts: facts.map((fact) => cut(factLine(fact))),
    brief: facts.filter(([name]) => essentialFacts.has(name)).map((fact) => cut(factLine(fact))),
    head,
    rows,
    nodes: [],
  };
}

function memberFacts(member: Member): Fact[] {
  return [
    ["release", member.release],
    ["HTTP", member.http || "-"],
    ["peer", member.peer],
    ["zone", member.zone || "-"],
    ["partitions", `${member.partitions}, and replicas of ${counted(member.backups, "other")}`],
  ];
}

function sampleFacts(sample: NodeSample): Fact[] {
  const { latency_p50_seconds: p50, latency_p99_seconds: p99 } = sample;
  return [
    [
      "load",
      `${formatCount(sample.operations_per_second)} operations/s, hits ${formatShare(sample.hit_ratio)}`,
    ],
    ["latency", `p50 ${formatSeconds(p50)}, p99 ${formatSeconds(p99)}`],
    ["event loop", `lag up to ${formatSeconds(sample.event_loop_delay_seconds)}`],
    ["entries", `${formatCount(sample.entries)}, and ${formatCount(sample.backup_entries)} in replicas`],
    ["evicted", `${formatCount(sample.evicted_per_second)} entries/s`],
    [
      "memory",
      `${formatBytes(sample.memory_bytes)} of ${formatBytes(sample.memory_max_bytes)}, process total ${formatBytes(sample.rss_bytes)}`,
    ],
    ...(sample.disk === undefined ? [] : [["disk", formatDisk(sample)] as const]),
    ["running for", formatDuration(sample.uptime_seconds * 1_000)],
    ...(sample.warnings ?? []).map((warning): Fact => ["warning", warning]),
  ];
}
