import { createInterface } from "node:readline/promises";
import { counted } from "../../base/counted.ts";
import type { StatusReport } from "../../reports/report.ts";
import { type ClientContext, printResult, requestJson } from "../client/client.ts";

/**
 * `ringcache recover [--accept-loss] [NODE...]`: lists the dead nodes that partitions are waiting for, or
 * declares them permanently lost. Exits with code 0 if no partition is waiting, or once the nodes have been
 * abandoned.
 */
export async function recover(context: ClientContext): Promise<number> {
  const { operands, values } = context;
  const { members, unowned_partitions: waiting } = await fetchStatus(context);
  const dead = members
    .filter((member) => member.dead !== "")
    .map(({ id }) => id)
    .sort();
  if (waiting === 0 && operands.length === 0) {
    await printResult(context, { waiting_partitions: 0, dead }, "No partitions are waiting for a node.\n");
    return 0;
  }
  const state = `${counted(waiting, "partition is", "partitions are")} unavailable, waiting for ${listOf(dead) || "a node that may have just died"}.`;
  if (!values["accept-loss"]) {
    await printResult(
      context,
      { waiting_partitions: waiting, dead },
      `${state}\nStart those nodes with their disks. \`ringcache recover --accept-loss [NODE...]\` abandons nodes that are permanently lost.\n`,
    );
    return 1;
  }
  const lost = operands.length > 0 ? operands : dead;
  if (!(await confirmLoss(context, state, lost))) return 1;
  for (const node of lost) {
    await requestJson(context, "POST", `/forget?node=${encodeURIComponent(node)}`).catch(async (error) => {
      // Abandoning one node can end the wait for the others, which then leave the partition map.
      if (!dead.includes(node) || (await fetchStatus(context)).members.some(({ id }) => id === node))
        throw error;
    });
    await printResult(context, { forgotten: true, node }, `The cluster no longer waits for ${node}.\n`);
  }
  return lost.length > 0 ? 0 : 1;
}

async function fetchStatus(context: ClientContext): Promise<StatusReport> {
  return (await requestJson(context, "GET", "/status")).body as unknown as StatusReport;
}

/** Asks for confirmation on a terminal. In a script, the flag alone is enough. */
async function confirmLoss(
  { terminal: { stdin, stderr } }: ClientContext,
  state: string,
  lost: readonly string[],
): Promise<boolean> {
  if (lost.length === 0 || !stdin.isTTY || !stderr.isTTY) return true;
  const terminal = createInterface({ input: stdin, output: stderr });
  try {
    // Ctrl-C and Ctrl-D close the prompt without an answer.
    const closed = new Promise<string>((resolve) => terminal.once("close", () => resolve("")));
    const answer = terminal.question(
      `${state}\nIf you give up ${listOf(lost)}, partitions with no other replica restart empty. Their entries are lost to the cluster.\nGive up ${listOf(lost)}? Type yes: `,
    );
    return (await Promise.race([closed, answer])).trim().toLowerCase() === "yes";
  } finally {
    terminal.close();
  }
}

function listOf(ids: readonly string[]): string {
  return new Intl.ListFormat("en").format(ids);
}
