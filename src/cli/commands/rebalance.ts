import { counted } from "../../base/counted.ts";
import { keepAlive, sleep } from "../../base/runtime.ts";
import type { StatusReport } from "../../reports/report.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult, requestJson } from "../client/client.ts";
import { Members } from "../client/members.ts";
import { missingCopies } from "../terminal/missing-copies.ts";
import { formatDuration, Progress } from "../terminal/progress.ts";

const pollMs = 200;
/** Minimum timeout for getting a status report from any member. */
const statusTimeoutMsMin = 2_000;
/** Consecutive polls that must show no pending work, because a new partition map takes a moment to reach every node. */
const stablePollsMin = 3;

/** `ringcache rebalance`: exit code 0 once nothing moves and every replica that can be placed is in sync. */
export async function rebalance(context: ClientContext): Promise<number> {
  const { runtime, values, terminal } = context;
  const release = keepAlive();
  const fromMs = runtime.monotonicMs();
  const progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  try {
    await requestJson(context, "POST", "/rebalance", { accepted: [202] });
    const members = new Members(context);
    let total = 0;
    let stablePolls = 0;
    for (;;) {
      const leftMs = values.timeout - (runtime.monotonicMs() - fromMs);
      const report = await members.status(Math.max(leftMs, statusTimeoutMsMin));
      const left = report.unsettled_partitions;
      total = Math.max(total, left);
      stablePolls = left === 0 ? stablePolls + 1 : 0;
      if (stablePolls >= stablePollsMin) {
        progress.clear();
        await printResult(context, report, `${describeBalanced(report)}\n`);
        return 0;
      }
      if (total > 0) progress.step({ done: total - left, total, text: "partitions settled" });
      if (leftMs <= 0) {
        throw new CommandError(
          `Not done within ${formatDuration(values.timeout)}: ${describeRemaining(report)}. Rebalancing continues in the background.`,
          1,
        );
      }
      await sleep(runtime, pollMs);
    }
  } finally {
    progress.clear();
    release();
  }
}

function describeBalanced(report: StatusReport): string {
  const { members, copies } = report;
  const partitions = Object.values(copies).reduce((sum, count) => sum + count, 0);
  const nodes = members.filter(({ dead }) => dead === "").length;
  const placed = `${counted(partitions, "partition")} on ${counted(nodes, "node")}`;
  const missing = missingCopies(report);
  if (missing !== "") return `Balanced: ${placed}. ${missing}, because there are too few nodes.`;
  return `Balanced${report.backups === 0 ? ", without replicas" : " and fully replicated"}: ${placed}.`;
}

/** Describes the remaining work. */
function describeRemaining(report: StatusReport): string {
  const parts = [
    [report.moving_partitions, "moving"],
    [report.copying_partitions, "syncing"],
    [report.under_replicated_partitions, "with too few replicas"],
    [report.unowned_partitions, "without an owner"],
  ] as const;
  const said = parts.filter(([count]) => count > 0).map(([count, what]) => `${count} ${what}`);
  const disconnected =
    report.coordination === "disconnected" ? "; this node can't reach the coordination store" : "";
  return `partitions: ${said.join(", ") || "none is left"}${disconnected}`;
}
