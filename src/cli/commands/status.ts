import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { Members } from "../client/members.ts";
import { hasColours, isTerminal } from "../terminal/progress.ts";
import { formatQueries } from "../terminal/query-view.ts";
import { asJson, formatStatus, isComplete } from "../terminal/status-view.ts";
import { StatusWatch, watchLines } from "./status-watch.ts";

/**
 * `ringcache status [--watch]` and `ringcache top`: exits with code 1 if any partition is unowned or
 * under-replicated.
 */
export async function status(context: ClientContext): Promise<number> {
  const { values, terminal } = context;
  const { stdout, env } = terminal;
  if (values.watch && !values.json && !isTerminal(stdout, env)) {
    throw new CommandError(
      "The live view needs a terminal; use --output json for one line per second instead.",
      2,
    );
  }
  const members = new Members(context);
  const shown = await members.snapshot(values.timeout);
  if (values.watch) {
    return values.json ? watchLines(context, members, shown) : new StatusWatch(context, members, shown).run();
  }
  // Lines are truncated only on a terminal of known width.
  const columns = isTerminal(stdout, env) ? stdout.columns || undefined : undefined;
  await printResult(
    context,
    asJson(shown),
    formatQueries(shown) + formatStatus(shown, { colours: hasColours(stdout, env), columns }),
  );
  return isComplete(shown.report) ? 0 : 1;
}
